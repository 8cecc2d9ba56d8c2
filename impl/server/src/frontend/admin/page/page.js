// Draws /ringleader/cluster every second. Names from the cluster enter the page only as text.
"use strict";

const INTERVAL_MS = 1000;
const TIMEOUT_MS = 8000;
// Beyond these numbers a table has no rows for nodes, and its list is cut short.
const NODE_ROWS_MAX = 24;
const LIST_ROWS_MAX = 500;

const byId = (id) => document.getElementById(id);
const sum = (all, of) => all.reduce((total, it) => total + of(it), 0);
const count = (n, noun) => `${n.toLocaleString("en")} ${noun}${n === 1 ? "" : "s"}`;
const rate = (partition) => partition.reads_per_second + partition.writes_per_second;
const fraction = (token) => parseInt(token.slice(0, 12), 16) / 2 ** 48;
const sections = new Map();

function element(tag, className, ...children) {
  const made = document.createElement(tag);
  if (className) made.className = className;
  for (const child of children) made.append(child);
  return made;
}

function size(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), units.length - 1);
  return `${(bytes / 1024 ** power).toFixed(power ? 1 : 0)} ${units[power]}`;
}

function drawNode(node, cluster) {
  const state = node.state === "active" ? node.health : `${node.state}, ${node.health}`;
  const roles = cluster.control.includes(node.id) ? ", control plane" : "";
  const load = node.load_percent ? `, load ${node.load_percent} %` : "";
  const card = element(
    "div",
    `node ${node.state === "removed" ? "removed" : node.health}`,
    element("p", "", element("strong", "", `Node ${node.id}`), ` ${state}${roles}`),
    element("p", "", `${count(node.replicas, "replica")}, ${count(node.leaders, "leader")}${load}`),
    element("p", "faint", node.api_address),
  );
  card.dataset.node = node.id;
  return card;
}

function drawZones(cluster) {
  const zones = [...Map.groupBy(cluster.nodes, (node) => node.zone)];
  zones.sort(([a], [b]) => a.localeCompare(b));
  const drawn = zones.map(([zone, nodes]) =>
    element("div", "zone", element("h3", "", zone || "No zone"), ...nodes.map((it) => drawNode(it, cluster))),
  );
  byId("zones").replaceChildren(...drawn);
}

function span(className, partition) {
  const [start, end] = [fraction(partition.start), fraction(partition.end)];
  const drawn = element("div", className);
  drawn.style.left = `${start * 100}%`;
  drawn.style.width = `${(end - start) * 100}%`;
  drawn.title = `Partition ${partition.id}: ${size(partition.bytes)}, ${rate(partition)} requests/s`;
  return drawn;
}

function row(label, className, spans) {
  const track = element("div", `track ${className}`);
  for (const it of spans) track.append(it);
  return element("div", "row", element("span", "faint", label), track);
}

function role(partition, node) {
  if (partition.leader === node) return "leader";
  if (partition.joining?.node === node) return "joining";
  return partition.replicas.find((it) => it.node === node)?.kind;
}

function list(partitions) {
  const line = (tag, cells) => element("tr", "", ...cells.map((it) => element(tag, "", String(it))));
  const head = ["Partition", "Tokens", "Epoch", "Size", "Items", "Reads/s", "Writes/s", "Leader", "Replicas", "Task"];
  const lines = partitions.slice(0, LIST_ROWS_MAX).map((it) =>
    line("td", [
      it.id,
      `${it.start.slice(0, 8)}–${it.end.slice(0, 8)}`,
      it.epoch,
      size(it.bytes),
      it.items,
      it.reads_per_second,
      it.writes_per_second,
      it.leader ?? "none",
      it.replicas.map((replica) => replica.node + (replica.kind === "log" ? " (log)" : "")).join(", "),
      it.task,
    ]),
  );
  return element("table", "", line("th", head), ...lines);
}

// A table keeps its section between drawings, so that an open list stays open and keeps the focus.
function drawTable(name, partitions, nodes, peak) {
  if (!sections.has(name)) {
    const details = element("details", "", element("summary", "", "List of partitions"), element("div"));
    sections.set(name, element("div", "table", element("h3", "", name), element("div"), details));
  }
  const section = sections.get(name);
  const facts = [
    count(partitions.length, "partition"),
    size(sum(partitions, (it) => it.bytes)),
    count(sum(partitions, (it) => it.items), "item"),
    `${sum(partitions, rate).toLocaleString("en")} requests/s`,
  ];
  const heat = partitions.map((it) => {
    const drawn = span("partition", it);
    drawn.style.setProperty("--heat", `${Math.round((100 * rate(it)) / Math.max(peak, 1))}%`);
    return drawn;
  });
  const rows = (nodes.length <= NODE_ROWS_MAX ? nodes : []).map(({ id }) =>
    row(`Node ${id}`, "", partitions.filter((it) => role(it, id)).map((it) => span(role(it, id), it))),
  );
  const refusals = partitions.filter((it) => it.not_split).slice(0, 5);
  section.children[1].replaceChildren(
    element("p", "faint", facts.join(" · ")),
    row("Heat", "heat", heat),
    ...rows,
    ...refusals.map((it) => element("p", "warning", `Partition ${it.id} is not split: ${it.not_split}`)),
  );
  section.children[2].lastChild.replaceChildren(list(partitions));
  return section;
}

function draw(cluster) {
  const nodes = cluster.nodes.filter((it) => it.state !== "removed");
  const live = nodes.filter((it) => it.health === "live").length;
  const tables = Map.groupBy(cluster.partitions, (it) => (it.index ? `${it.table} / ${it.index}` : it.table));
  const peak = cluster.partitions.reduce((most, it) => Math.max(most, rate(it)), 0);
  byId("summary").textContent =
    `${live} of ${count(nodes.length, "node")} live · ${count(cluster.partitions.length, "partition")} · ` +
    size(sum(cluster.partitions, (it) => it.bytes));
  byId("peak").textContent = `0 to ${peak.toLocaleString("en")} a second`;
  drawZones(cluster);
  for (const name of sections.keys()) if (!tables.has(name)) sections.delete(name);
  const drawn = [...tables].map(([name, partitions]) => drawTable(name, partitions, nodes, peak));
  if (!drawn.length) drawn.push(element("p", "faint", "There are no tables yet."));
  const shown = byId("tables").children;
  if (drawn.length !== shown.length || drawn.some((it, at) => it !== shown[at])) {
    byId("tables").replaceChildren(...drawn);
  }
}

async function refresh() {
  let problem = "";
  try {
    const response = await fetch("cluster", { cache: "no-store", signal: AbortSignal.timeout(TIMEOUT_MS) });
    const answer = await response.json();
    if (response.ok) draw(answer);
    else problem = `Not up to date: ${answer.reason}.`;
  } catch (error) {
    problem = `Not up to date: this node does not answer (${error.message}).`;
  }
  byId("problem").hidden = !problem;
  if (byId("problem").textContent !== problem) byId("problem").textContent = problem;
  document.body.classList.toggle("stale", Boolean(problem));
}

async function poll() {
  if (!document.hidden && !byId("paused").checked) await refresh();
  setTimeout(poll, INTERVAL_MS);
}

refresh().then(() => setTimeout(poll, INTERVAL_MS));
