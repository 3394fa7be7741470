// Keys, settings, awkward documents and a server that stops.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";

import { Server } from "../client/node/server.mjs";
import {
  alerts,
  audit,
  call,
  choose,
  click,
  documents,
  drop,
  hitCount,
  hitIds,
  LOCKED,
  serve,
  settled,
  signIn,
  texts,
  type,
  visit,
} from "./browser.mjs";

const MARKUP = `<img src=x onerror="document.title='run'"><script>document.title='run'</script><u>whale</u>`;

test("a wrong key is reported, and a valid one is kept only for the tab", async (t) => {
  const server = await serve(t, LOCKED);
  const page = await visit(t, server);
  await signIn(page, "wrong");
  assert.match(await alerts(page), /rejected this key/);
  await audit(page, "wrong-key");
  await signIn(page, " secret ");
  await page.reload();
  await settled(page);
  assert.equal(await hitCount(page), 2000);
  assert.doesNotMatch(
    JSON.stringify([await page.context().storageState(), page.url(), await page.content()]),
    /secret/,
  );
  await click(page, "Forget key");
  assert.deepEqual(await hitIds(page), []);
  assert.equal((await server.send("GET", "/console/v1/namespaces")).status, 401, "read as a region prefix");
});

test("markup is escaped, Arabic runs right to left, and a huge value is cut to its match", async (t) => {
  const server = await serve(t, {}, []);
  const megabyte = `${"🌊 lorem ipsum ".repeat(62_000)}whale ${"x".repeat(5000)}`;
  const upsert_rows = [
    { id: "<u>1</u>", title: MARKUP, "<u>name</u>": MARKUP, image: "javascript:document.title='run'", vector: [1, 0] },
    { id: "2", title: "الحوت الأبيض (whale) في البحر", tags: ["לוויתן", "a whale"], constructor: "c", vector: [0, 1] },
    { id: "3", title: megabyte, body: "y".repeat(1 << 20), ["__proto__"]: "p", vector: [1, 1] },
  ];
  const text = { type: "string", full_text_search: true };
  const schema = { title: text, body: text, tags: { ...text, type: "[]string" } };
  await call(server, "POST", "/v2/namespaces/odd", { upsert_rows, schema, distance_metric: "cosine_distance" });
  const page = await visit(t, server);
  async function assertInert(name) {
    assert.equal(await page.locator("u, body script, main img, dialog img, [role=alert]").count(), 0, name);
    assert.ok((await page.content()).length < 50_000, name);
    await audit(page, `awkward-${name}`);
  }
  await type(page, "Search", "whale");
  await choose(page, "Sort", "id, ascending");
  assert.deepEqual(await texts(page, "mark"), Array(4).fill("whale"));
  assert.equal((await texts(page, ".hits h3"))[2], MARKUP);
  assert.deepEqual(await texts(page, ".hits h3:dir(rtl)"), [upsert_rows[1].title]);
  assert.deepEqual(await texts(page, ".hits dt"), ["tags", "constructor", "body", "__proto__", "<u>name</u>", "image"]);
  await assertInert("cards");
  await choose(page, "View", "Table");
  await assertInert("table");
  for (const at of [1, 2]) {
    for (const action of ["Why?", "Open"]) {
      await click(page.locator("tbody tr").nth(at), action);
      await assertInert(`${action[0]}${at}`);
      if (action === "Open") await click(page, "Save");
      await click(page, "Close");
    }
  }
  assert.ok((await documents(server, "odd"))[1].title === megabyte, "saving keeps a value that is not shown");
  await click(page, "Map");
  await page.getByRole("application").click();
  await settled(page);
  await assertInert("map");
  await click(page, "Data");
  await drop(page, "<u>.ndjson", `${JSON.stringify(upsert_rows[0])}\n${MARKUP}\n`);
  await assertInert("import");
});

test("a picture on another host loads after consent, without the key or a referrer", async (t) => {
  const seen = [];
  const svg =
    '<svg xmlns="http://www.w3.org/2000/svg" width="40" height="30"><circle cx="20" cy="15" r="12" fill="teal"/></svg>';
  const host = createServer((request, response) => {
    seen.push([request.url, request.headers.authorization, request.headers.referer]);
    response.writeHead(200, { "content-type": "image/svg+xml", connection: "close" }).end(svg);
  }).listen(0, "127.0.0.1");
  t.after(() => host.close());
  await once(host, "listening");
  const address = `127.0.0.1:${host.address().port}`;
  const server = await serve(t, LOCKED, []);
  const upsert_rows = [
    { id: 1, link: `http://${address}/a.SVG?w=1` },
    { id: 2, link: `data:image/svg+xml;base64,${btoa(svg)}` },
  ];
  await call(server, "POST", "/v2/namespaces/shop", { upsert_rows });
  const page = await visit(t, server, "/", { hosts: [`http://${address}`] });
  await signIn(page, "secret");
  const widths = () =>
    page
      .locator(".hits img")
      .evaluateAll((all) => Promise.all(all.map((image) => image.decode().then(() => image.naturalWidth))));
  assert.deepEqual([await widths(), seen], [[40], []]);
  await click(page, `Load pictures from ${address}`);
  assert.deepEqual([await widths(), seen], [[40, 40], [["/a.SVG?w=1", undefined, undefined]]]);
  await audit(page, "pictures");
});

test("a stopped server is reported, and the page recovers after a restart", async (t) => {
  const server = await serve(t);
  const page = await visit(t, server);
  const dialog = await drop(page, "late.csv", "id,name\n1,a\n");
  async function restart() {
    const again = await Server.start({}, server.folder, ["--listen", new URL(server.url).host]);
    t.after(() => again.remove());
    return again;
  }
  await server.kill();
  await click(dialog, "Import");
  assert.match(await alerts(dialog), /may or may not have been made/);
  const second = await restart();
  await click(dialog, "Try again");
  assert.deepEqual(await documents(second, "late"), [{ id: 1, name: "a" }]);
  await click(dialog, "Close");
  await second.kill();
  await type(page, "Search", "castle");
  const results = page.getByRole("region", { name: "Results" });
  assert.match(await alerts(results), /does not answer/);
  assert.deepEqual(await hitIds(page), []);
  await page.getByText("Unreachable").waitFor();
  await audit(page, "stopped");
  const third = await restart();
  await click(results, "Try again");
  assert.deepEqual([(await texts(page, "mark"))[0], await alerts(page)], ["Castle", ""]);
  await page.getByText("Healthy").waitFor();
  await third.kill();
});

test("a read-only console offers no change", async (t) => {
  const page = await visit(t, await serve(t, { ELACSYM_SERVER__CONSOLE: "read_only" }));
  const changes = () =>
    page.getByRole("button", { name: /^(Save|Delete|Create|Undelete|Import|Drop|Flush|Compact|Send)/ }).count();
  for (const step of ["Open", "Close", "Data", "Health", "API", "DELETE"]) {
    await click(page, step);
    assert.equal(await changes(), 0, step);
  }
  assert.match(await alerts(await drop(page, "a.csv", "id\n1\n")), /read-only/);
});

test("a disabled console is a 404 that names its setting", async (t) => {
  const server = await serve(t, { ELACSYM_SERVER__CONSOLE: "off" }, []);
  for (const path of ["/console", "/docs", "/console/app.js"]) {
    const { status, text } = await server.send("GET", path);
    assert.equal(status, 404);
    assert.match(text, /server\.console/);
  }
  assert.equal(JSON.parse((await server.send("GET", "/", undefined, { accept: "text/html" })).text).console, null);
});
