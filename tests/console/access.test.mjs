// Accessibility: every page in both themes and on small screens, and the keyboard alone.

import assert from "node:assert/strict";
import { test } from "node:test";

import {
  alerts,
  audit,
  call,
  choose,
  click,
  documents,
  drop,
  hitCount,
  serve,
  settled,
  texts,
  tick,
  type,
  visit,
} from "./browser.mjs";

const SCREENS = {
  light: {},
  dark: { colorScheme: "dark" },
  phone: { viewport: { width: 320, height: 700 }, hasTouch: true },
  // A window of 1280 by 800 at 200 %.
  zoom: { viewport: { width: 640, height: 400 }, deviceScaleFactor: 2 },
};

for (const [screen, options] of Object.entries(SCREENS)) {
  const mark = screen === "light" ? " (quick)" : "";
  test(`every page and dialog passes the accessibility audit: ${screen}${mark}`, async (t) => {
    const server = await serve(t);
    const [{ id }] = await documents(server, "tate");
    const page = await visit(t, server, "/", options);
    const audited = new Set();
    async function check(name, ...steps) {
      for (const step of steps) await click(page, step);
      audited.add(await page.title());
      assert.equal(await alerts(page), "", name);
      await audit(page, `${screen}-${name}`);
    }
    await type(page, "Search", "fishing boats");
    await check("search");
    await click(page, "More like this");
    await type(page, "Search", "harbour");
    await check("why", "Why?");
    await check("document", "Close", "Open");
    await check("namespaces", "Close", "Namespace: tate");
    await click(page, "Close");
    await choose(page, "View", "Table");
    await check("table", "Filters");
    await click(page, "Map");
    await page.getByRole("application").click();
    await settled(page);
    await check("map");
    await check("data", "Data");
    await drop(page, "books.csv", "id,title,year\n1,The Old Man and the Sea,1952\n2,To the Lighthouse,1927\n");
    await check("import", "More options");
    await click(page, "Close");
    const card = (name) => page.getByRole("region", { name, exact: true });
    await click(page, "History");
    await type(card("Snapshots"), "Name", "monday");
    await click(page, "Take snapshot");
    await click(page, "Create branch");
    await call(server, "POST", "/v2/namespaces/tate.draft", { patch_rows: [{ id, title: "Retitled" }] });
    await check("restore", "Restore");
    await click(page, "Close");
    await click(page, "Open tate.draft");
    await type(page, "Document id", id);
    await check("history", "Show versions", "Preview merge");
    await check("changes", "Changes");
    await click(page, "Close");
    await click(page, "Access");
    await type(page, "Name", "reader");
    await check("access", "Row-level security", "Create key");
    await check("servers", "Servers");
    await click(page, "Health");
    await tick(page, "Live");
    await check("health", "Measure recall");
    await check("reference", "API", "/v2/namespaces/{ns}/query", "Send", "Request body", "consistency");
    const pages = await texts(page, "header nav a");
    assert.deepEqual(audited, new Set(pages.map((title) => `${title} · Elacsym`)));
  });
}

test("the chosen theme overrides the system's and outlasts a reload", async (t) => {
  const page = await visit(t, await serve(t, {}, []));
  const red = () => page.evaluate(() => Number(/\d+/.exec(getComputedStyle(document.documentElement).backgroundColor)));
  assert.ok((await red()) > 200);
  await choose(page, "Theme", "Dark");
  await page.reload();
  assert.ok((await red()) < 50);
});

test("the keyboard alone filters, explains and searches from the map, and the focus is never lost", async (t) => {
  const page = await visit(t, await serve(t));
  const focused = () =>
    page.evaluate(() => {
      const element = document.activeElement;
      return element.ariaLabel ?? (element.labels?.[0] ?? element).textContent.slice(0, 40);
    });
  async function press(key) {
    await page.keyboard.press(key);
    await settled(page);
  }
  async function tabTo(name) {
    for (let tabs = 0; !name.test(await focused()); tabs++) {
      assert.ok(tabs < 120, `${name} is out of reach`);
      await page.keyboard.press("Tab");
    }
  }
  await tabTo(/^painting/);
  await press("Space");
  assert.equal(await focused(), `painting ${await hitCount(page)}`);
  await tabTo(/^Why/);
  await press("Enter");
  assert.match(await page.getByRole("dialog").textContent(), /Filters passed/);
  await press("Escape");
  assert.equal(await focused(), "Why?");
  await tabTo(/^Vector map/);
  await press("ArrowRight");
  const title = await page.locator(".caption").textContent();
  await press("Enter");
  assert.ok((await page.getByText(/^Similar to/).textContent()).includes(title));
  assert.equal(await focused(), "Search");
});
