// Draws /ringleader/regions, with the helpers of page.js.
"use strict";

function drawRegions({ region, cut, evacuated, silent_nodes, regions }) {
  const others = Object.entries(regions);
  byId("regions-section").hidden = !(others.length || cut || evacuated);
  const notes = [
    cut && "It is cut off from the others.",
    evacuated && "It is evacuated, and refuses clients.",
    silent_nodes && `The figures leave out ${count(silent_nodes, "silent node")}.`,
  ];
  byId("region").replaceChildren(`This is ${region}. `, element("span", "warning", notes.filter(Boolean).join(" ")));
  const line = (tag, className, cells) => element("tr", className, ...cells.map((it) => element(tag, "", String(it))));
  const head = line("th", "", ["To region", "Tables", "Lag", "Backlog", "Groups seeding", "Error"]);
  const rows = others.map(([name, it]) => {
    const lag = `${it.lag_ms.toLocaleString("en")} ms`;
    const cells = [name, it.tables.length, lag, size(it.backlog_bytes), it.seeding, it.error ?? ""];
    return line("td", it.error ? "warning" : "", cells);
  });
  byId("regions").replaceChildren(element("table", "", head, ...rows));
}

async function pollRegions() {
  if (!document.hidden && !byId("paused").checked) {
    try {
      const response = await fetch("regions", { cache: "no-store", signal: AbortSignal.timeout(TIMEOUT_MS) });
      drawRegions(await response.json());
    } catch {
      // page.js reports a node that does not answer.
    }
  }
  setTimeout(pollRegions, 2 * INTERVAL_MS);
}

pollRegions();
