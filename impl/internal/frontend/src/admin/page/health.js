// Draws /ringleader/health, with the helpers of page.js. It works while the control plane is down.
"use strict";

function drawVerdict(status, problems) {
  byId("health").className = status;
  const verdict = status === "unknown" ? "The health of the cluster is unknown" : `The cluster is ${status}`;
  if (byId("verdict").textContent !== verdict) byId("verdict").textContent = verdict;
  document.title = status === "healthy" ? "Ringleader" : `Ringleader: ${status}`;
  byId("findings").replaceChildren(
    ...problems.map((it) => element("li", it.severity, element("strong", "", `${it.severity}: `), `${it.message}. Remedy: ${it.remedy}`)),
  );
}

function drawHealth({ status, problems, nodes, groups, ring, control_plane }) {
  drawVerdict(status, problems);
  probed = new Map(nodes.map((it) => [it.id, it]));
  const has = (prefix) => problems.some((it) => it.kind.startsWith(prefix));
  const down = nodes.filter((it) => it.health !== "live").length;
  const free = nodes.filter((it) => it.disk).map((it) => it.disk.free_bytes);
  const ringState = `${ring.nodes - ring.nodes_down} of ${ring.nodes} up${ring.transferring ? ", changing" : ""}`;
  const figures = [
    ["Nodes down", `${down} of ${nodes.length}`, down],
    ["Groups without a leader", `${groups.without_leader} of ${groups.total}`, groups.without_leader],
    ["Groups short of copies", `${groups.short_of_copies} of ${groups.total}`, groups.short_of_copies],
    ["Control plane", control_plane, control_plane === "down"],
    ["Dynamo ring", ring.tables ? ringState : "not in use", has("ring_short")],
    ["Hints", size(ring.hint_bytes), false],
    ["Least free space", free.length ? size(Math.min(...free)) : "unknown", has("disk_")],
  ];
  byId("figures").replaceChildren(
    ...figures.map(([name, value, isBad]) =>
      element("div", "", element("dt", "faint", name), element("dd", isBad ? "warning" : "", value)),
    ),
  );
}

async function refreshHealth() {
  try {
    const response = await fetch("health", { cache: "no-store", signal: AbortSignal.timeout(2 * TIMEOUT_MS) });
    drawHealth(await response.json());
  } catch {
    // page.js reports a node that does not answer.
    drawVerdict("unknown", []);
    byId("figures").replaceChildren();
  }
  if (lastCluster) draw(lastCluster);
}

async function pollHealth() {
  if (!document.hidden && !byId("paused").checked) await refreshHealth();
  setTimeout(pollHealth, 2 * INTERVAL_MS);
}

refreshHealth().then(() => setTimeout(pollHealth, INTERVAL_MS));
