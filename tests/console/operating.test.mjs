// The health page, the API reference and the size of the files.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { get } from "node:http";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";

import { audit, call, click, documents, serve, settled, texts, tick, type, visit } from "./browser.mjs";
import { startModel } from "./model.mjs";

const WEB = new URL("../../src/server/http/console/web/", import.meta.url);
const FILES = readdirSync(WEB, { recursive: true }).filter((path) => /\.(js|css|svg)$/.test(path));

test("the health page follows the metrics, and draws the log, a flush and a compaction", async (t) => {
  const server = await serve(t);
  await call(server, "POST", "/v1/namespaces/tate/flush", {});
  const page = await visit(t, server, "/console#/health");
  const tile = (name) => page.locator(".tiles li").filter({ has: page.getByRole("heading", { name, exact: true }) });
  const [row] = await documents(server, "tate");
  await server.send("GET", "/nowhere");
  await tile("Queries")
    .getByText(/^Since start: 1$/)
    .waitFor();
  await tile("Rejected requests (4xx)")
    .getByText(/^Since start: 1$/)
    .waitFor();
  assert.match(await tile("Query latency, p99").textContent(), /Since start: [\d.,]+ ms/);
  assert.match(await tile("Queries").locator("path").getAttribute("d"), /^M/);
  await page.getByText("1 segment, 2,000 rows").waitFor();
  // The page polls the metadata, and a poll that finds rows in the log has them flushed.
  const metadata = await call(server, "GET", "/v1/namespaces/tate/metadata");
  await page.route("**/tate/metadata", (route) => route.fulfill({ json: metadata }));
  await call(server, "POST", "/v2/namespaces/tate", { upsert_rows: [{ ...row, id: "new" }] });
  await page.locator(".log").getByText("1 row,").waitFor();
  await click(page, "Flush");
  await page.getByText("1 segment, 1 row,").waitFor();
  await click(page, "Compact");
  await page.getByText("1 segment, 2,001 rows").waitFor();
  await click(page, "Measure recall");
  assert.match(await page.getByText(/^Recall is/).textContent(), /(9\d(\.\d)?|100)%/);
  await tick(page, "Live");
  await audit(page, "health");
});

test("the health page shows a followed table, and its texts as text", async (t) => {
  const server = await serve(t);
  const cursor = JSON.stringify({
    table: "public.items",
    state: "following",
    lag_ms: 12,
    retained_wal_bytes: 2048,
    rows_set_aside: 1,
    last_set_aside: "(<b>7</b>): too long",
    committed_at: "2027-01-01T00:00:00.000Z",
  });
  await call(server, "POST", "/v2/namespaces/tate", { position: { source: "postgres", from: {}, to: { cursor } } });
  const page = await visit(t, server, "/console#/health");
  await page.getByText("The last commit was 12 ms behind").waitFor();
  await page.getByText("The last one: (<b>7</b>): too long").waitFor();
  await audit(page, "followed table");
});

test("the servers page lists this server as connected", async (t) => {
  const page = await visit(t, await serve(t), "/console#/servers");
  await page.getByRole("row", { name: /127\.0\.0\.1:\d+ all Connected/ }).waitFor();
  await audit(page, "servers");
});

test("quantiles are interpolated, and counter increases allow for resets", async (t) => {
  const page = await visit(t, await serve(t, {}, []));
  const found = await page.evaluate(async () => {
    const { increase, parseScrape, quantile, sum } = await import("/console/health/metrics.js");
    const histogram = parseScrape(
      ['bucket{le="1"} 2', 'bucket{le="3"} 8', 'bucket{le="+Inf"} 10', "count 10"]
        .map((line) => `elacsym_x_${line}`)
        .join("\n"),
    );
    const growth = (...counts) =>
      sum(
        increase(...counts.map((n) => parseScrape(`elacsym_http_requests_total{route="/{ns}"} ${n}`))),
        "http_requests_total",
      );
    return [
      [0.1, 0.5, 0.99].map((share) => quantile(histogram, "x", share)),
      quantile(histogram, "y", 0.5),
      growth(5, 9),
      growth(9, 2),
    ];
  });
  assert.deepEqual(found, [[0.5, 2, 3], Number.NaN, 4, 2]);
});

test("the API reference finds operations by their fields, and its examples are accepted", async (t) => {
  const server = await serve(t, await startModel(t, "e5"));
  const page = await visit(t, server, "/docs");
  await call(server, "POST", "/v2/namespaces/scratch", { upsert_rows: [{ id: 1, title: "Moby-Dick" }] });
  await call(server, "POST", "/v2/namespaces/draft", { branch_from_namespace: "scratch" });
  for (const kind of ["snapshots", "backups"])
    await call(server, "POST", `/v1/namespaces/scratch/${kind}`, { name: "scratch" });
  await call(server, "POST", "/v1/admin/keys", { name: "scratch", role: "read", namespaces: ["scratch"] });
  await call(server, "PUT", "/v1/aliases/live", { namespace: "tate" });
  await call(server, "POST", "/v2/namespaces/notes", {
    schema: { text: { type: "string", embed: "e5" } },
    upsert_rows: [{ id: 1, text: "tall ships" }],
  });
  await call(server, "PUT", "/v1/namespaces/notes/embeddings/second", { source: "text", model: "e5" });
  await type(page, "Search operations and fields", "UPSERT_ROWS");
  assert.deepEqual(await texts(page, ".operation:visible > summary > code"), [
    "/v2/namespaces/{ns}",
    "/v1/namespaces/{ns}",
  ]);
  await type(page, "Search operations and fields", "");
  // These need a file, a token, a deleted namespace or a WebSocket, or take away the document that others need.
  const operations = await page
    .locator(".operation")
    .filter({
      hasNot: page.locator("summary", { hasText: /^DELETE|\/bulk|\/undelete|\{token\}|stream|\}\/soft-delete/ }),
    })
    .all();
  assert.ok(operations.length > 20);
  const names = { "/aliases/": "live", "/embeddings/": "second", "/iceberg/": "default" };
  for (const operation of operations) {
    await operation.locator("summary").first().click();
    await settled(page);
    const path = await operation.locator("summary > code").first().textContent();
    const existingName = Object.entries(names).find(([part]) => path.includes(part))?.[1] ?? "scratch";
    for (const input of await operation.getByLabel(/^(id|name)$/).all()) {
      await input.fill((await operation.getByLabel("id", { exact: true }).count()) ? "1" : existingName);
      // Reads suggest the demo's namespace, which has no such document or backup.
      for (const ns of await operation.getByLabel("ns", { exact: true }).all())
        await ns.fill(path.includes("/embeddings/") ? "notes" : "scratch");
    }
    const name = (await operation.innerText()).includes("Creates the namespace with") ? "created" : "scratch";
    for (const input of await operation.locator("input:invalid").all()) await input.fill(name);
    for (const input of await operation.getByLabel("model", { exact: true }).all()) await input.fill("e5");
    await click(operation, "Send");
    assert.match(await operation.locator(".notice").textContent(), /^Response 20[02]/, await operation.innerText());
  }
});

test("all files are served, and take less than 150 kB compressed", async (t) => {
  const server = await serve(t, {}, []);
  let bytes = 0;
  for (const path of ["", ...FILES.map((path) => `/${path}`)]) {
    const [response] = await once(
      get(`${server.url}/console${path}`, { headers: { "accept-encoding": "gzip" } }),
      "response",
    );
    assert.equal(response.statusCode, 200, `${path} is missing from files.rs`);
    bytes += (await buffer(response)).length;
  }
  t.diagnostic(`${bytes} bytes`);
  assert.ok(bytes < 150_000);
});

test("every locale message is used", () => {
  const read = (path) => readFileSync(new URL(path, WEB), "utf8");
  const code = FILES.filter((path) => !path.startsWith("locales"))
    .map(read)
    .join("");
  const keys = [...read("locales/en.js").matchAll(/^ {2}"?([\w.]+)"?:/gm)].map(([, key]) => key);
  assert.ok(keys.includes("search.like"));
  assert.deepEqual(
    keys.filter((key) => !code.includes(`"${key}"`)),
    [],
  );
});
