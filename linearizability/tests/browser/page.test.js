"use strict";
// lincheck's pages in a real browser. `.ci/browser` runs this, and sets LINCHECK, CHROMIUM and PAGES.
const assert = require("node:assert/strict");
const { spawnSync } = require("node:child_process");
const path = require("node:path");
const { test, before, after } = require("node:test");
const { pathToFileURL } = require("node:url");
const { chromium } = require("playwright-core");

const { LINCHECK, CHROMIUM, PAGES } = process.env;
const data = (file) => path.join(__dirname, "..", "data", file);
const lincheck = (args, input) => spawnSync(LINCHECK, args, { input, encoding: "utf8", maxBuffer: 1 << 28 });
let browser;

before(async () => {
  browser = await chromium.launch({
    executablePath: CHROMIUM,
    args: ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
      "--disable-component-update", "--disable-sync"],
  });
});
after(() => browser.close());

// Checks a history, opens its page, and runs `look`. No page may have an error, load anything, or
// scroll sideways.
async function onPage(name, { args, input, code, width = 1200 }, look) {
  const file = path.join(PAGES, name + ".html"), url = pathToFileURL(file).href;
  const checked = lincheck(["check", "--html", file, ...args], input);
  assert.equal(checked.status, code, checked.stderr);
  const page = await browser.newPage({ viewport: { width, height: 900 } }), problems = [];
  page.on("pageerror", (error) => problems.push(error.message));
  page.on("request", (request) => request.url() === url || problems.push(request.url()));
  await page.goto(url);
  await page.screenshot({ path: path.join(PAGES, name + ".png"), fullPage: true });
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= window.innerWidth));
  await look(page);
  assert.deepEqual(problems, []);
  await page.close();
}

const text = (page, selector) => page.locator(selector).first().innerText();

// The failing operation is labelled inside the timeline, and its red bar is under the label.
async function pointAtFailing(page) {
  const label = await page.locator("#failing").boundingBox(), frame = await page.locator("#frame").boundingBox();
  assert.ok(label.x >= frame.x && label.x + label.width <= frame.x + frame.width + 1);
  assert.ok(label.y >= frame.y && label.y + label.height <= frame.y + frame.height);
  const y = label.y + 24;
  const x = await page.evaluate((y) => {
    const canvas = document.getElementById("lanes"), box = canvas.getBoundingClientRect();
    const row = canvas.getContext("2d").getImageData(0, y - box.top, canvas.width, 1).data;
    const red = row.findIndex((value, at) => at % 4 === 0 && value === 0xbb && row[at + 1] === 0);
    return red < 0 ? null : box.left + red / 4;
  }, y);
  assert.notEqual(x, null, "a red bar");
  await page.mouse.move(x + 1, y);
  return text(page, "#tip");
}

test("an illegal history opens on its failing key and operation", async () => {
  const shape = ["--model", "register", "--operations", "20000", "--keys", "50", "--clients", "40", "--unknown", "0.01"];
  const input = lincheck(["generate", ...shape, "--violation", "stale-read", "-"]).stdout;
  const found = JSON.parse(lincheck(["check", "--json", "-"], input).stdout).histories[0].counterexample;
  await onPage("stale", { args: ["-"], input, code: 1 }, async (page) => {
    assert.match(await text(page, ".verdict"), /^not linearizable/);
    assert.equal(await page.locator("#key option:checked").textContent(), found.key);
    assert.match(await text(page, "#failing"), new RegExp(`^line ${found.first_line} fails: read -> `));
    assert.match(await pointAtFailing(page), new RegExp(`line ${found.first_line}, key ${found.key}`));
    const opened = await text(page, "#where");
    await page.mouse.wheel(0, 600);
    await page.waitForFunction((opened) => document.getElementById("where").textContent !== opened, opened);
    await page.selectOption("#key", "-1");
    await page.click("#marks");
    assert.equal(await text(page, "#where"), opened);
  });
});

test("it shows where the operation cannot be placed, with a legend and wrapped prose", async () => {
  await onPage("narrow", { args: [data("cases/explanation-repeats.edn")], code: 1, width: 480 }, async (page) => {
    assert.deepEqual(await page.locator(".cross").allInnerTexts(), ["\u2717 7"]);
    assert.match(await text(page, "#legend"), /failing operation[^]*cannot be placed/);
    assert.ok(await page.locator(".story").evaluate((it) => it.scrollWidth <= it.clientWidth));
  });
  await onPage("etcd", { args: [data("histories/jepsen-etcd/etcd_001.log")], code: 1 }, pointAtFailing);
});

test("a cycle of transactions is a graph", async () => {
  await onPage("cycle", { args: [data("cases/write-skew-under-si.edn")], code: 1 }, async (page) => {
    assert.match(await text(page, ".verdict"), /^not strict-serializable/);
    assert.deepEqual((await page.locator("svg .edge text").allTextContents()).sort(), ["rw :a", "rw :b"]);
    const [one, other] = await Promise.all((await page.locator("svg .node").all()).map((it) => it.boundingBox()));
    assert.ok(one.x + one.width < other.x);
  });
  const input = `{:value [[:w :x 1]] :process 0} {:value [[:w :y 1]] :process 1}
    {:value [[:r :x 1] [:r :y nil]] :process 2} {:value [[:r :y 1] [:r :x nil]] :process 3}`;
  await onPage("long-fork", { args: ["--level", "snapshot-isolation", "-"], input, code: 1 }, async (page) => {
    assert.match(await text(page, ".verdict"), /^violates snapshot-isolation/);
    assert.equal(await page.locator("svg .node").count(), 4);
  });
});

test("a legal history has its order and no failing operation", async () => {
  await onPage("legal", { args: [data("cases/history.txt")], code: 0 }, async (page) => {
    assert.match(await text(page, ".verdict"), /^linearizable/);
    assert.equal(await page.locator("#order option:checked").textContent(), "linearization");
    assert.equal(await page.locator("#failing, .cross").count(), 0);
  });
});

test("the text of a history stays text", async () => {
  const key = '"</script></title><img src=x>"';
  const input = `{:value [[:append ${key} 1]] :process 0} {:value [[:r ${key} []]] :process 0}`;
  await onPage("markup", { args: ["-"], input, code: 1 }, async (page) => {
    assert.equal(await page.locator("img").count(), 0);
    assert.match(await text(page, "#failing"), /<img src=x>/);
  });
});
