// Draws /ringleader/cluster every second. Names from the cluster enter the page only as text.
"use strict";

const INTERVAL_MS = 1000;
const TIMEOUT_MS = 8000;
// Beyond these numbers a table has no rows for nodes, and its list is cut short.
const NODE_ROWS_MAX = 24;
const LIST_ROWS_MAX = 500;
const TABLES_PER_PAGE = 10;

const byId = (id) => document.getElementById(id);
const sum = (all, of) => all.reduce((total, it) => total + of(it), 0);
const count = (n, noun) => `${n.toLocaleString("en")} ${noun}${n === 1 ? "" : "s"}`;
const rate = (partition) => partition.reads_per_second + partition.writes_per_second;
const fraction = (token) => parseInt(token.slice(0, 12), 16) / 2 ** 48;
const sections = new Map();
const matchesFilter = (name) => name.toLowerCase().includes(byId("filter").value.trim().toLowerCase());
let lastCluster = null;
let pageNumber = 0;
// The nodes of the last health report, by id. health.js sets it.
let probed = new Map();
const healthOf = (node) => probed.get(node.id)?.health ?? node.health;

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
  const [health, { disk, hint_bytes, not_ready } = {}] = [healthOf(node), probed.get(node.id)];
  const state = node.state === "active" ? health : `${node.state}, ${health}`;
  const facts = [node.api_address, disk && `${size(disk.free_bytes)} free`, hint_bytes && `${size(hint_bytes)} of hints`];
  const roles = cluster.control.includes(node.id) ? ", control plane" : "";
  const load = node.load_percent ? `, load ${node.load_percent} %` : "";
  const card = element(
    "div",
    `node ${node.state === "removed" ? "removed" : health}`,
    element("p", "", element("strong", "", `Node ${node.id}`), ` ${state}${roles}`),
    element("p", "", `${count(node.replicas, "replica")}, ${count(node.leaders, "leader")}${load}`),
    element("p", "faint", facts.filter(Boolean).join(" · ")),
  );
  if (not_ready) card.append(element("p", "warning", `Not ready: ${not_ready}`));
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
function drawTable({ name, partitions, leaderless, short }, nodes, peak) {
  if (!sections.has(name)) {
    const details = element("details", "", element("summary", "", "List of partitions"), element("div"));
    details.addEventListener("toggle", () => draw(lastCluster));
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
  const holders = nodes.filter(({ id }) => partitions.some((it) => role(it, id)));
  const rows = (holders.length <= NODE_ROWS_MAX ? holders : []).map((node) => {
    const held = partitions.filter((it) => role(it, node.id));
    return row(`Node ${node.id}`, "", held.map((it) => span(healthOf(node) === "live" ? role(it, node.id) : "down", it)));
  });
  const problems = [
    leaderless && `${count(leaderless, "partition")} without a leader`,
    short && `${count(short, "partition")} with a replica down`,
  ];
  const refusals = partitions.filter((it) => it.not_split).slice(0, 5);
  section.children[1].replaceChildren(
    element("p", "faint", facts.join(" · ")),
    ...problems.filter(Boolean).map((it) => element("p", "warning", it)),
    row("Heat", "heat", heat),
    ...rows,
    ...refusals.map((it) => element("p", "warning", `Partition ${it.id} is not split: ${it.not_split}`)),
  );
  if (section.children[2].open) section.children[2].lastChild.replaceChildren(list(partitions));
  return section;
}

// The tables of the present page. Only these are drawn, so the page stays small however many there are.
function selectTables(tables, live) {
  const all = [...tables].filter(([name]) => matchesFilter(name)).map(([name, partitions]) => ({
    name,
    partitions,
    leaderless: partitions.filter((it) => !live.has(it.leader)).length,
    short: partitions.filter((it) => it.replicas.some(({ node }) => !live.has(node))).length,
    bytes: sum(partitions, (it) => it.bytes),
    requests: sum(partitions, rate),
  }));
  const order = byId("order").value;
  all.sort((a, b) => (order === "problems" ? b.leaderless - a.leaderless || b.short - a.short : b[order] - a[order]));
  const lastPage = Math.max(Math.ceil(all.length / TABLES_PER_PAGE) - 1, 0);
  pageNumber = Math.max(Math.min(pageNumber, lastPage), 0);
  const first = pageNumber * TABLES_PER_PAGE;
  const selected = all.slice(first, first + TABLES_PER_PAGE);
  byId("previous").disabled = pageNumber === 0;
  byId("next").disabled = pageNumber === lastPage;
  byId("range").textContent = all.length ? `${first + 1}–${first + selected.length} of ${all.length}` : "";
  return selected;
}

function turnTo(number) {
  pageNumber = number;
  if (lastCluster) draw(lastCluster);
}

function draw(cluster) {
  lastCluster = cluster;
  const matters = (node) => node.health === "live" || node.replicas > 0 || probed.has(node.id);
  const nodes = cluster.nodes.filter((it) => it.state !== "removed" && matters(it));
  const live = new Set(nodes.filter((it) => healthOf(it) === "live").map((it) => it.id));
  const tables = Map.groupBy(cluster.partitions, (it) => (it.index ? `${it.table} / ${it.index}` : it.table));
  const peak = cluster.partitions.reduce((most, it) => Math.max(most, rate(it)), 0);
  byId("summary").textContent =
    `${live.size} of ${count(nodes.length, "node")} live · ${count(cluster.partitions.length, "partition")} · ` +
    size(sum(cluster.partitions, (it) => it.bytes));
  byId("peak").textContent = `0 to ${peak.toLocaleString("en")} a second`;
  drawZones(cluster);
  const selected = selectTables(tables, live);
  for (const name of sections.keys()) if (!selected.some((it) => it.name === name)) sections.delete(name);
  const drawn = selected.map((it) => drawTable(it, nodes, peak));
  if (!drawn.length) drawn.push(element("p", "faint", tables.size ? "No table matches." : "There are no tables yet."));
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

for (const id of ["filter", "order"]) byId(id).addEventListener("input", () => turnTo(0));
byId("previous").addEventListener("click", () => turnTo(pageNumber - 1));
byId("next").addEventListener("click", () => turnTo(pageNumber + 1));
refresh().then(() => setTimeout(poll, INTERVAL_MS));
