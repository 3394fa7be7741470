// The health page, the API reference and the size of the files.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { get } from "node:http";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";

import { audit, call, click, documents, serve, texts, tick, type, visit } from "./browser.mjs";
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

/**
 * Opens an operation of the reference, fills in its parameters and sends its example. Returns the notice and all text.
 * It runs within the page: Playwright's own clicks and keys, for all operations, take minutes.
 */
async function sendExample(operation, { existingName, namespace }) {
  const toggled = new Promise((resolve) => operation.addEventListener("toggle", resolve, { once: true }));
  operation.open = true;
  await toggled;
  const inputs = Object.fromEntries(
    [...operation.querySelectorAll("label.field > input")].map((input) => [input.previousSibling.textContent, input]),
  );
  const named = inputs.id ?? inputs.name;
  if (named) named.value = inputs.id ? "1" : existingName;
  // Reads suggest the demo's namespace, which has no such document or backup.
  if (named && inputs.ns) inputs.ns.value = namespace;
  const name = operation.textContent.includes("Creates the namespace with") ? "created" : "scratch";
  for (const input of operation.querySelectorAll("input:invalid")) input.value = name;
  if (inputs.model) inputs.model.value = "e5";
  operation.querySelector("form").requestSubmit();
  const deadline = Date.now() + 120_000;
  while (!operation.querySelector(".notice") && Date.now() < deadline) {
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
  operation.open = false;
  return { notice: operation.querySelector(".notice")?.textContent ?? "no response", text: operation.textContent };
}

test("the API reference finds operations by their fields, and its examples are accepted (quick)", async (t) => {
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
  const leftOut = /^DELETE|\/bulk|\/undelete|\{token\}|stream|\}\/soft-delete/;
  const titles = await texts(page, ".operation > summary");
  const paths = await texts(page, ".operation > summary > code");
  const tried = [...titles.keys()].filter((index) => !leftOut.test(titles[index]));
  assert.ok(tried.length > 20);
  const names = { "/aliases/": "live", "/embeddings/": "second", "/iceberg/": "default" };
  for (const index of tried) {
    const operation = page.locator(".operation").nth(index);
    const path = paths[index];
    const existingName = Object.entries(names).find(([part]) => path.includes(part))?.[1] ?? "scratch";
    const { notice, text } = await operation.evaluate(sendExample, {
      existingName,
      namespace: path.includes("/embeddings/") ? "notes" : "scratch",
    });
    assert.match(notice, /^Response 20[02]/, text);
  }
});

test("all files are served, and take less than 150 kB compressed (quick)", async (t) => {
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

test("every locale message is used (quick)", () => {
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
