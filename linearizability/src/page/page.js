"use strict";
// The timeline: one canvas over the visible part. The horizontal axis counts the distinct times of the
// chosen key, so that short operations stay legible. Each lane is sorted and entered by binary search,
// and only the lanes that have something in view are shown.
(function () {
  const byId = (id) => document.getElementById(id);
  const data = JSON.parse(byId("data").textContent);
  const view = byId("view"), canvas = byId("lanes"), overlay = byId("overlay"), tip = byId("tip");
  const orderChoice = byId("order"), keyChoice = byId("key");
  const LANE = 24, HEAD = 110, TOP = 20, AROUND_FAILING = 22, CROSSES_MAX = 12;
  const [PROCESS, INVOKED, RETURNED, LABEL, KEY, LINE] = [0, 1, 2, 3, 4, 5];
  const bars = data.bars, marked = new Set(data.marked), failing = data.failing;

  // For the chosen key: its times, its lanes, and where each bar starts and ends on the axis.
  let times = [], lanes = [];
  const starts = new Float64Array(bars.length), ends = new Float64Array(bars.length);
  // The chosen order, as far as it is on the chosen key: bar, state after it, number, place on the axis.
  let steps = [];
  // What is in view: a range of the axis, and for each lane there its top.
  let from = 0, to = 1, rows = new Map();

  // The first index below count at which a test, false at first and then true, holds.
  function search(count, test) {
    let low = 0, high = count;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (test(middle)) { high = middle; } else { low = middle + 1; }
    }
    return low;
  }
  const rank = (time) => search(times.length, (at) => times[at] >= time);
  const x = (place) => HEAD + (place - from) / (to - from) * (view.clientWidth - HEAD);
  const placeAt = (px) => from + (px - HEAD) / (view.clientWidth - HEAD) * (to - from);
  const isShown = (at) => keyChoice.value === "-1" || bars[at][KEY] === Number(keyChoice.value);
  const firstInView = (lane) => search(lane.length, (at) => ends[lane[at]] >= from);

  function chooseKey() {
    lanes = data.lanes.map((lane) => lane.filter(isShown));
    const all = lanes.flat().flatMap((at) => [bars[at][INVOKED], bars[at][RETURNED] ?? bars[at][INVOKED]]);
    times = Float64Array.from(new Set(all)).sort();
    for (const lane of lanes) {
      lane.forEach((at) => { starts[at] = rank(bars[at][INVOKED]) - 0.3; });
      // A bar of unknown outcome runs to the next one of its lane, or past the end.
      lane.forEach((at, index) => {
        const next = index + 1 < lane.length ? starts[lane[index + 1]] - 0.1 : times.length;
        ends[at] = bars[at][RETURNED] === null ? Math.max(next, starts[at]) : rank(bars[at][RETURNED]) + 0.3;
      });
    }
    chooseOrder();
  }

  // Each operation takes effect after it was invoked, and after those before it in the order.
  function chooseOrder() {
    const order = data.orders[Number(orderChoice.value)];
    let place = -Infinity;
    steps = [];
    (order ? order.steps : []).forEach((at, number) => {
      if (!isShown(at)) { return; }
      place = Math.max(place + 0.01, starts[at] + 0.2);
      steps.push({ at, state: order.states[number], number, place });
    });
  }

  function layOut() {
    let y = TOP;
    rows = new Map();
    lanes.forEach((lane, number) => {
      const first = lane[firstInView(lane)];
      if (first === undefined || starts[first] > to) { return; }
      const room = failing !== null && bars[failing][PROCESS] === number ? AROUND_FAILING : 0;
      rows.set(number, y + room);
      y += LANE + 2 * room;
    });
    const height = Math.min(y + 10, Math.floor(window.innerHeight * 0.6)), ratio = window.devicePixelRatio || 1;
    byId("spacer").style.height = y + 10 - height + "px";
    canvas.style.height = height + "px";
    canvas.style.width = "100%";
    canvas.width = view.clientWidth * ratio;
    canvas.height = height * ratio;
    const pen = canvas.getContext("2d");
    pen.scale(ratio, ratio);
    pen.font = "12px sans-serif";
    pen.textBaseline = "middle";
    return pen;
  }

  function draw() {
    const pen = layOut(), width = view.clientWidth, height = view.clientHeight;
    for (const [start, end, label] of data.faults) {
      const left = Math.max(HEAD, x(rank(start) - 0.5)), right = end === null ? width : x(rank(end) - 0.5);
      if (right < HEAD || left > width) { continue; }
      pen.fillStyle = "rgba(255, 170, 0, 0.18)";
      pen.fillRect(left, 0, Math.max(1, right - left), height);
      pen.fillStyle = "#850";
      pen.fillText(label, left + 3, 9);
    }
    for (const [number, top] of rows) {
      const y = top - view.scrollTop;
      if (y > -LANE && y < height) { drawLane(pen, number, y, width); }
    }
    drawOrder(pen, width, height);
    markFailing(width);
    const time = (place) => times[Math.max(0, Math.min(times.length - 1, Math.round(place)))] ?? 0;
    byId("where").textContent = "time " + time(from) + " to " + time(to);
  }

  function drawLane(pen, number, y, width) {
    pen.fillStyle = "#555";
    pen.fillText("process " + data.processes[number], 4, y + LANE / 2, HEAD - 8);
    const lane = lanes[number];
    let painted = -1; // bars that share a pixel are drawn once, unless one is marked
    for (let index = firstInView(lane); index < lane.length && starts[lane[index]] <= to; index++) {
      const at = lane[index], left = Math.max(HEAD, x(starts[at])), right = Math.min(width, x(ends[at]));
      if (!marked.has(at) && right - left < 1 && Math.floor(left) === painted) { continue; }
      painted = Math.floor(left);
      const isUnknown = bars[at][RETURNED] === null;
      pen.fillStyle = at === failing ? "#b00" : marked.has(at) ? "#f6b9b0" : isUnknown ? "#e6e6e6" : "#bcd4ee";
      pen.fillRect(left, y + 2, Math.max(marked.has(at) ? 3 : 1, right - left), LANE - 4);
      if (right - left > 24) {
        pen.save();
        pen.beginPath();
        pen.rect(left, y, right - left - 2, LANE);
        pen.clip();
        pen.fillStyle = at === failing ? "#fff" : "#123";
        pen.fillText(bars[at][LABEL] + (isUnknown ? " ..?" : ""), left + 3, y + LANE / 2);
        pen.restore();
      }
    }
  }

  function drawOrder(pen, width, height) {
    const first = search(steps.length, (at) => steps[at].place >= from);
    const points = steps.slice(first, first + 5000)
      .filter((step) => step.place <= to && rows.has(bars[step.at][PROCESS]))
      .map((step) => [x(step.place), rows.get(bars[step.at][PROCESS]) + LANE - 3 - view.scrollTop]);
    pen.save();
    pen.beginPath();
    pen.rect(HEAD, 0, width, height);
    pen.clip();
    pen.strokeStyle = pen.fillStyle = "#284";
    pen.beginPath();
    points.forEach(([px, py]) => pen.lineTo(px, py));
    pen.stroke();
    points.forEach(([px, py]) => pen.fillRect(px - 2.5, py - 2.5, 5, 5));
    pen.restore();
  }

  function put(text, left, top) {
    const element = overlay.appendChild(document.createElement("div"));
    element.textContent = text;
    element.style.left = left + "px";
    element.style.top = top + "px";
    return element;
  }

  // Labels the failing operation, and under it crosses out each state that the order passes meanwhile.
  function markFailing(width) {
    overlay.replaceChildren();
    if (failing === null || !isShown(failing) || ends[failing] < from || starts[failing] > to) { return; }
    const y = rows.get(bars[failing][PROCESS]) - view.scrollTop;
    const label = put("line " + bars[failing][LINE] + " fails: " + bars[failing][LABEL], 0, y - AROUND_FAILING + 2);
    label.id = "failing";
    label.style.left = Math.max(0, Math.min(Math.max(HEAD, x(starts[failing])), width - label.offsetWidth - 4)) + "px";
    if (orderChoice.value === "-1") { return; }
    const stretches = [{ place: starts[failing], state: "initial state" }];
    for (const step of steps) {
      if (step.place >= ends[failing]) { break; }
      if (bars[step.at][KEY] !== bars[failing][KEY]) { continue; }
      if (step.place <= starts[failing]) { stretches[0].state = step.state; }
      else if (step.state !== stretches[stretches.length - 1].state) { stretches.push({ ...step }); }
    }
    stretches.slice(0, CROSSES_MAX).forEach((stretch, index) => {
      const next = stretches[index + 1], left = Math.max(HEAD, x(stretch.place));
      const right = Math.min(width, x(next ? next.place : ends[failing]));
      if (right <= left) { return; }
      const cross = put("\u2717 " + stretch.state, left, y + LANE + 1);
      cross.className = "cross";
      cross.style.width = Math.max(next ? 1 : 40, right - left - 3) + "px";
    });
  }

  function under(event) {
    const box = canvas.getBoundingClientRect();
    const px = event.clientX - box.left, y = event.clientY - box.top + view.scrollTop;
    const row = [...rows].find(([, top]) => top <= y && y < top + LANE);
    if (!row || px < HEAD) { return undefined; }
    const lane = lanes[row[0]], at = lane[search(lane.length, (index) => x(ends[lane[index]]) + 2 >= px)];
    return at !== undefined && x(starts[at]) - 2 <= px ? at : undefined;
  }

  function hover(event) {
    const at = under(event);
    tip.style.display = at === undefined ? "none" : "block";
    if (at === undefined) { return; }
    const bar = bars[at], key = data.keys[bar[KEY]], step = steps.find((step) => step.at === at);
    tip.textContent = [
      bar[LABEL],
      "process " + data.processes[bar[PROCESS]] + ", line " + bar[LINE] + (key ? ", key " + key : ""),
      bar[INVOKED] + " .. " + (bar[RETURNED] ?? "no known outcome"),
      ...(step ? ["number " + (step.number + 1) + " in the order; state after it: " + step.state] : []),
    ].join("\n");
    tip.style.left = Math.max(0, Math.min(event.pageX + 12, document.documentElement.clientWidth - 340)) + "px";
    tip.style.top = event.pageY + 14 + "px";
  }

  function show(start, end) {
    const margin = Math.max(0.5, (end - start) * 0.04);
    [from, to] = [start - margin, end + margin];
    draw();
  }

  function showCounterexample() {
    const keys = new Set(data.marked.map((at) => bars[at][KEY]));
    const [key] = keys;
    keyChoice.value = keys.size === 1 && data.keys[key] ? String(key) : "-1";
    chooseKey();
    const end = (at) => bars[at][RETURNED] === null ? starts[at] + 1 : ends[at];
    show(data.marked.reduce((least, at) => Math.min(least, starts[at]), Infinity),
      data.marked.reduce((most, at) => Math.max(most, end(at)), 0));
    view.scrollTop = Math.max(0, rows.get(bars[failing][PROCESS]) - view.clientHeight / 2);
    draw();
  }

  data.orders.forEach((order, number) => orderChoice.add(new Option(order.name, number)));
  data.keys.forEach((key, number) => key && keyChoice.add(new Option(key, number)));
  const showWhole = () => show(0, times.length - 1);
  orderChoice.onchange = () => { chooseOrder(); draw(); };
  keyChoice.onchange = () => { chooseKey(); showWhole(); };
  byId("whole").onclick = showWhole;
  byId("marks").onclick = showCounterexample;
  byId("marks").hidden = failing === null;
  let held = null;
  canvas.onmousedown = (event) => { held = { x: event.clientX, from, to }; };
  window.addEventListener("mouseup", () => { held = null; });
  canvas.onmouseleave = () => { tip.style.display = "none"; };
  canvas.onmousemove = (event) => {
    if (!held) { hover(event); return; }
    const moved = (held.x - event.clientX) / (view.clientWidth - HEAD) * (held.to - held.from);
    [from, to] = [held.from + moved, held.to + moved];
    draw();
  };
  canvas.addEventListener("wheel", (event) => {
    event.preventDefault();
    if (event.shiftKey) { view.scrollTop += event.deltaY || event.deltaX; return; }
    const at = placeAt(Math.max(HEAD, event.clientX - canvas.getBoundingClientRect().left));
    const by = Math.exp(event.deltaY * 0.0015);
    [from, to] = [at - (at - from) * by, at + (to - at) * by];
    draw();
  }, { passive: false });
  view.addEventListener("scroll", draw);
  window.addEventListener("resize", draw);
  if (data.orders.length > 0 && (failing !== null || bars.length <= 200)) { orderChoice.value = "0"; }
  if (failing !== null) { showCounterexample(); } else { chooseKey(); showWhole(); }
})();
