// Draws /ringleader/capacity every second, with the helpers of page.js. Names and keys enter the page only as text.
"use strict";

const CAPACITY_ROWS_MAX = 20;

let lastCapacity = { at: 0, totals: new Map() };

function drawCapacity(report) {
  byId("capacity-section").hidden = report.mode === "off";
  byId("admission").textContent = report.mode;
  const [at, totals] = [performance.now(), new Map()];
  const number = (value) => value.toLocaleString("en", { maximumFractionDigits: 1 });
  const lines = report.tables.flatMap((source) =>
    ["read", "write"].map((access) => {
      const name = source.index ? `${source.table} / ${source.index}` : source.table;
      const [now, before] = [source[access], lastCapacity.totals.get(`${name} ${access}`)];
      totals.set(`${name} ${access}`, now);
      // Totals fall when a node restarts.
      const perSecond = (part) => (before ? (1000 * Math.max(now[part] - before[part], 0)) / (at - lastCapacity.at) : 0);
      const meter = element("meter");
      Object.assign(meter, { max: now.limit, value: perSecond("consumed"), ariaLabel: "Utilization" });
      const hottest = now.hottest_keys[0];
      const cells = [
        name,
        `${access}s`,
        number(now.limit) + (source.on_demand ? " (on demand)" : ""),
        meter,
        ...[perSecond("consumed"), perSecond("throttled"), now.consumed, now.throttled].map(number),
        hottest ? `${hottest.key ?? "hidden"} (${Math.round(100 * hottest.share)} %)` : "",
      ];
      return { name, cells, throttled: perSecond("throttled"), consumed: perSecond("consumed") };
    }),
  );
  const head = ["Table", "Access", "Limit/s", "Used", "Consumed/s", "Throttled/s", "Consumed", "Throttled", "Hottest key"];
  const header = element("tr", "", ...head.map((it) => element("th", "", it)));
  const matching = lines.filter((it) => matchesFilter(it.name));
  const isCut = matching.length > CAPACITY_ROWS_MAX;
  if (isCut) matching.sort((a, b) => b.throttled - a.throttled || b.consumed - a.consumed);
  byId("capacity-cut").textContent = isCut ? `These are the ${CAPACITY_ROWS_MAX} busiest of ${matching.length} rows.` : "";
  const rows = matching.slice(0, CAPACITY_ROWS_MAX).map(({ cells, throttled }) =>
    element("tr", throttled ? "warning" : "", ...cells.map((it) => element("td", "", it))),
  );
  byId("capacity").replaceChildren(element("table", "", header, ...rows));
  lastCapacity = { at, totals };
}

async function pollCapacity() {
  if (!document.hidden && !byId("paused").checked) {
    try {
      const response = await fetch("capacity", { cache: "no-store", signal: AbortSignal.timeout(TIMEOUT_MS) });
      drawCapacity(await response.json());
    } catch {
      // page.js reports a node that does not answer.
    }
  }
  setTimeout(pollCapacity, INTERVAL_MS);
}

pollCapacity();
