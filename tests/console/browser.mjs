// A browser for each test file, and a server and a tab for each test.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { join } from "node:path";
import { after } from "node:test";

import { Server } from "../client/node/server.mjs";

// The packages lie in the cache of the suites.
export const load = createRequire(join(process.env.ELACSYM_TEST_NODE, "package.json"));

const browser = await load("playwright-core").chromium.launch({
  executablePath: process.env.ELACSYM_TEST_CHROMIUM,
  args: [
    "--disable-background-networking",
    "--disable-gpu",
    "--disable-quic",
    "--no-proxy-server",
    "--host-resolver-rules=MAP rebound.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
  ],
});
after(() => browser.close());

/** The settings of a server whose key is `secret`. */
export const LOCKED = { ELACSYM_AUTH__KEY_DIGESTS: "2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b" };

export async function serve(t, settings = {}, flags = ["--demo"]) {
  const server = await Server.start(settings, undefined, [...flags, "--listen", "127.0.0.1:0"]);
  t.after(() => server.remove());
  return server;
}

export async function call(server, method, path, body) {
  const { status, text } = await server.send(method, path, body, { authorization: "Bearer secret" });
  assert.equal(status, 200, text);
  return JSON.parse(text);
}

export async function documents(server, name) {
  const all = { rank_by: ["id", "asc"], limit: 10_000, include_attributes: true };
  return (await call(server, "POST", `/v2/namespaces/${name}/query`, all)).rows;
}

/** Opens a tab. Script errors, policy violations and requests to hosts other than `hosts` fail the test. */
export async function visit(t, server, path = "/", { hosts = [], confirms = true, ...options } = {}) {
  const context = await browser.newContext({
    viewport: { width: 1440, height: 900 },
    permissions: ["clipboard-read", "clipboard-write"],
    ...options,
  });
  context.setDefaultTimeout(60_000);
  const page = await context.newPage();
  const faults = [];
  page.on("pageerror", (error) => faults.push(error.stack));
  page.on(
    "console",
    (message) => /Content Security|Trusted|Pattern attribute/.test(message.text()) && faults.push(message.text()),
  );
  page.on(
    "request",
    (request) => [server.url, ...hosts].includes(new URL(request.url()).origin) || faults.push(request.url()),
  );
  page.on("dialog", (dialog) => (confirms ? dialog.accept() : dialog.dismiss()));
  t.after(async () => {
    await context.close();
    assert.deepEqual(faults, []);
  });
  await page.goto(server.url + path);
  await settled(page);
  return page;
}

/** Waits until nothing has been loading for a few frames, in which events such as `toggle` and `hashchange` arrive. */
export function settled(page) {
  return page.evaluate(async () => {
    const deadline = Date.now() + 120_000;
    for (let idle = 0; idle < 4;) {
      await new Promise((resolve) => requestAnimationFrame(() => setTimeout(resolve)));
      idle = document.querySelector("main") && !document.querySelector('[aria-busy="true"]') ? idle + 1 : 0;
      if (Date.now() > deadline) throw new Error("the page is still loading");
    }
  });
}

const pageOf = (scope) => scope.page?.() ?? scope;

/** Clicks the first button, link or disclosure of a name. */
export async function click(scope, name) {
  const [button, link] = ["button", "link"].map((role) => scope.getByRole(role, { name, exact: true }));
  await button
    .or(link)
    .or(scope.locator("summary").getByText(name, { exact: true }))
    .filter({ visible: true })
    .first()
    .click();
  await settled(pageOf(scope));
}

export async function type(scope, name, text) {
  const [box, search, slider, number] = ["textbox", "searchbox", "slider", "spinbutton"].map((role) =>
    scope.getByRole(role, { name, exact: true }),
  );
  await box.or(search).or(slider).or(number).fill(text);
  await settled(pageOf(scope));
}

export async function choose(scope, name, label) {
  await scope.getByRole("combobox", { name, exact: true }).selectOption({ label });
  await settled(pageOf(scope));
}

export async function tick(scope, name) {
  await scope.getByRole("checkbox", { name }).click();
  await settled(pageOf(scope));
}

export async function signIn(page, key) {
  await page.getByLabel("API key").fill(key);
  await click(page, "Continue");
}

export async function drop(page, name, content) {
  const dataTransfer = await page.evaluateHandle(
    ([name, base64]) => {
      const transfer = new DataTransfer();
      transfer.items.add(new File([Uint8Array.from(atob(base64), (byte) => byte.charCodeAt(0))], name));
      return transfer;
    },
    [name, Buffer.from(content).toString("base64")],
  );
  await page.dispatchEvent("main", "drop", { dataTransfer });
  await settled(page);
  return page.getByRole("dialog");
}

export const texts = (scope, selector) => scope.locator(selector).allTextContents();
export const hitIds = (page) => texts(page, ".id");
export const alerts = async (scope) => (await scope.getByRole("alert").allTextContents()).join("\n");

export async function hitCount(page) {
  return Number(/[\d,]+/.exec(await page.locator(".summary").textContent())[0].replaceAll(",", ""));
}

export function tableRows(scope, name) {
  return scope
    .getByRole("group", { name, exact: true })
    .locator("tbody tr")
    .evaluateAll((rows) =>
      rows.map((row) => [...row.cells].map((cell) => cell.querySelector("select")?.value ?? cell.textContent)),
    );
}

/** Requires that axe-core finds nothing and that nothing overflows sideways. */
export async function audit(page, name) {
  if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(load("axe-core").source);
  const folder = process.env.ELACSYM_TEST_SCREENSHOTS;
  if (folder) await page.screenshot({ path: join(folder, `${name}.png`), caret: "initial" });
  const found = await page.evaluate(async () => {
    const { violations } = await window.axe.run({
      resultTypes: ["violations"],
      rules: { "target-size": { enabled: true } },
    });
    const wide = [...document.querySelectorAll("html, dialog")].filter(
      (element) => element.scrollWidth > element.clientWidth,
    );
    return [
      ...violations.map(({ id, nodes }) => `${id}: ${nodes[0].html} ${nodes[0].failureSummary}`),
      ...wide.map(({ tagName }) => `${tagName} overflows`),
    ];
  });
  assert.deepEqual(found, [], `${name}: ${found.join("\n")}`);
}
