// Importing files, and changing documents and namespaces.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { gzipSync } from "node:zlib";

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
  serve,
  settled,
  tableRows,
  tick,
  type,
  visit,
} from "./browser.mjs";

const BOOKS = [
  { id: 1, title: "Die Blechtrommel von Günter Grass", price: 12.5 },
  { id: 2, title: "The Old Man and the Sea", price: 8.25 },
];
const ndjson = (rows) => rows.map((row) => `${JSON.stringify(row)}\n`).join("");
const PARQUET =
  "import json, sys, pyarrow as a, pyarrow.parquet as p; p.write_table(a.Table.from_pylist(json.load(sys.stdin)), sys.stdout.buffer)";

test("a dropped file gives the same documents in every format", async (t) => {
  const server = await serve(t, {}, []);
  const page = await visit(t, server);
  await audit(page, "empty");
  const csv = ["id,title,price", ...BOOKS.map((book) => Object.values(book).join(","))].join("\r\n");
  for (const [file, name, content, encoding] of [
    ["lines.ndjson", "lines", ndjson(BOOKS)],
    ["packed.jsonl.gz", "packed", gzipSync(ndjson(BOOKS))],
    ["plain.csv", "plain", csv],
    ["Bücher (2).CSV", "Bucher-2", Buffer.from(csv.replaceAll(",", ";").replaceAll(".", ","), "latin1"), "latin1"],
    ["sheet.txt", "sheet", Buffer.from(`\ufeff${csv.replaceAll(",", "\t")}`, "utf16le")],
    [
      "columns.parquet",
      "columns",
      execFileSync(process.env.ELACSYM_TEST_PYTHON, ["-c", PARQUET], { input: JSON.stringify(BOOKS) }),
    ],
  ]) {
    const dialog = await drop(page, file, content);
    if (encoding) {
      assert.match(await alerts(dialog), /line 2: the text is not valid UTF-8/);
      await click(dialog, "More options");
      await type(dialog, "Encoding", encoding);
    }
    assert.deepEqual(
      (await tableRows(dialog, "Proposed schema")).map(([, type]) => type),
      ["uint", "float", "string"],
      file,
    );
    assert.deepEqual((await tableRows(dialog, "First rows"))[0], ["1", "12.5", BOOKS[0].title]);
    assert.equal((await server.send("GET", `/v1/namespaces/${name}/schema`)).status, 404);
    await click(dialog, "Import");
    assert.deepEqual(await documents(server, name), BOOKS);
    await click(dialog, `Search ${name}`);
    await type(page, "Search", "günter");
    assert.deepEqual(await hitIds(page), ["1"]);
  }
});

test("a file without ids is numbered on request, a type is corrected, and bad rows are listed by line", async (t) => {
  const server = await serve(t, {}, []);
  const dialog = await drop(await visit(t, server), "years.csv", "name,year\na,1900\nb,about then\nc,1950\n");
  assert.match(await alerts(dialog), /\bid\b/);
  await audit(dialog.page(), "import-no-id");
  await tick(dialog, "Number rows without ids");
  await choose(dialog, "Type of year", "int");
  assert.match(String(await tableRows(dialog, "Rejected rows")), /^3,.*about then/);
  await click(dialog, "Import");
  assert.equal(await alerts(dialog), "1 row was rejected.");
  assert.match(String(await tableRows(dialog, "Rejected rows")), /^3,.*about then/);
  await audit(dialog.page(), "imported");
  assert.deepEqual(
    (await documents(server, "years")).map(({ year }) => year),
    [1900, 1950],
  );
});

test("a failed import preview shows the cause", async (t) => {
  const page = await visit(t, await serve(t, {}, []));
  for (const [name, content, cause] of [
    ["sheet.xlsx", "PK", /Spreadsheets and documents go through the command elacsym import/],
    ["empty.ndjson", "", /No importable row/],
    ["cut.parquet", "PAR1 and no more", /Parquet/],
    ["plain.csv.gz", "id,name\n1,not packed\n", /not gzip/],
  ]) {
    const dialog = await drop(page, name, content);
    assert.match(await alerts(dialog), cause);
    assert.equal(await dialog.getByRole("button", { name: "Import" }).count(), 0);
    await click(dialog, "Close");
  }
});

test("a large file is imported with a progress bar", async (t) => {
  const server = await serve(t, {}, []);
  const page = await visit(t, server, "/console#/data");
  await page.locator("[type=file]").evaluate((input) => {
    const lines = Array.from({ length: 40_000 }, (_, id) => `{"id": ${id}, "code": "${"x".repeat(1000)}"}\n`);
    const transfer = new DataTransfer();
    transfer.items.add(new File(lines, "large.ndjson"));
    input.files = transfer.files;
    input.dispatchEvent(new Event("change"));
  });
  await settled(page);
  const progress = await page.getByRole("button", { name: "Import", exact: true }).evaluateHandle((button) => {
    button.click();
    return document.querySelector("progress");
  });
  assert.equal(await page.getByText(/^Imported/).textContent(), "Imported 40,000 documents.");
  assert.equal(await progress.evaluate(({ value }) => value), 1);
});

test("a document is changed and deleted by its exact 64-bit id, keeping what others changed meanwhile", async (t) => {
  const server = await serve(t, {}, []);
  const write = (body) => call(server, "POST", "/v2/namespaces/big", body);
  const stored = async () => (await documents(server, "big")).map(({ id, ...attributes }) => attributes);
  await write(`{"distance_metric": "euclidean_squared", "upsert_rows": [
    {"id": 9007199254740992, "name": "even", "vector": [0, 1]},
    {"id": 9007199254740993, "name": "odd", "note": "x", "stock": 1, "vector": [1, 0]}]}`);
  const even = { name: "even", vector: [0, 1] };
  const page = await visit(t, server);
  await click(page.locator(".hits li").nth(1), "Open");
  await write('{"patch_rows": [{"id": 9007199254740993, "stock": 2}]}');
  for (const [text, cause] of [
    ["{", /not valid JSON/],
    ["[]", /JSON object/],
    ['{"id": 1}', /id cannot/],
    ['{"stock": "many"}', /stock.*expected int/],
  ]) {
    await type(page, "Attributes as JSON", text);
    await click(page, "Save");
    assert.match(await alerts(page), cause);
  }
  await type(page, "Attributes as JSON", '{"name": "new", "stock": 1}');
  await click(page, "Save");
  assert.deepEqual(await stored(), [even, { name: "new", stock: 2, vector: [1, 0] }]);
  await click(page, "Show vector");
  await type(page, "Attributes as JSON", (await page.locator("textarea").inputValue()).replace("[1, 0]", "[3, 4]"));
  await click(page, "Save");
  assert.deepEqual(await stored(), [even, { name: "new", stock: 2, vector: [3, 4] }]);
  await click(page, "Delete");
  await click(page, "Close");
  assert.deepEqual(await hitIds(page), ["9007199254740992"]);
});

test("a namespace is deleted and undeleted, and another is created and described", async (t) => {
  const server = await serve(t);
  const page = await visit(t, server, "/console#/data");
  await click(page, "Delete namespace");
  assert.deepEqual((await call(server, "GET", "/v1/namespaces")).namespaces, []);
  await audit(page, "deleted");
  await click(page, "Undelete");
  await click(page, "Open tate");
  const creation = page.getByRole("region", { name: "Create a namespace" });
  await type(creation, "Name", "tate");
  await click(creation, "Create");
  assert.match(await alerts(page), /tate exists/);
  await type(creation, "Name", "books");
  await click(creation, "Create");
  await click(creation, "Open books");
  assert.deepEqual(await tableRows(page, "Schema"), [
    ["id", "string", ""],
    ["title", "string", "Full text"],
    ["year", "int", "Filter"],
  ]);
  await click(page, "Search");
  assert.deepEqual([await hitCount(page), await alerts(page)], [0, ""]);
  await click(page, "Namespace: books");
  await type(page, "Name starts with", "ta");
  await click(page, "tate");
  assert.equal(await hitCount(page), 2000);
});

test("a running import outlasts Escape, Close and Back, and is not repeated after a lost response", async (t) => {
  const server = await serve(t, {}, []);
  const page = await visit(t, server, "/", { confirms: false });
  await click(page, "Data");
  const dialog = await drop(page, "books.ndjson", ndjson(BOOKS));
  await tick(dialog, "Filter by price");
  let intercept;
  const intercepted = new Promise((resolve) => {
    intercept = resolve;
  });
  await page.route(/bulk/, intercept, { times: 1 });
  await dialog.getByRole("button", { name: "Import" }).click();
  const route = await intercepted;
  await page.keyboard.press("Escape");
  await dialog.getByRole("button", { name: "Close" }).click();
  await page.goBack();
  const { seq } = await (await route.fetch({ postData: ndjson(BOOKS) })).json();
  await route.abort();
  await click(dialog, "Try again");
  assert.equal(await dialog.getByText(/^Imported/).textContent(), "Imported 2 documents.");
  assert.equal((await call(server, "GET", "/v1/namespaces/books/stats")).seq, seq);
  assert.equal((await call(server, "GET", "/v1/namespaces/books/schema")).price.filterable, false);
});
