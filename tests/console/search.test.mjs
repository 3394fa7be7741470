// Searching the demo: words, filters, order, vectors and explanations.

import assert from "node:assert/strict";
import { test } from "node:test";

import {
  alerts,
  audit,
  call,
  choose,
  click,
  documents,
  hitCount,
  hitIds,
  serve,
  settled,
  tableRows,
  texts,
  tick,
  type,
  visit,
} from "./browser.mjs";
import { startModel } from "./model.mjs";

const values = (scope, name) =>
  scope
    .getByRole("list", { name })
    .locator("li:not(.muted) data")
    .evaluateAll((all) => all.map(({ value }) => Number(value)));

async function assertPartsAddUp(page, name) {
  const [score] = await values(page, /^Rank \d/);
  const parts = await values(page, name);
  assert.ok(Math.abs(parts.reduce((a, b) => a + b) / score - 1) < 1e-3, `${parts} against ${score}`);
}

test("search as you type shows the same demo results before and after flush and compaction", async (t) => {
  const server = await serve(t);
  const page = await visit(t, server);
  assert.equal(await hitCount(page), 2000);
  await page.keyboard.type("fishing boa");
  await settled(page);
  assert.deepEqual(await texts(page, ".hits li:first-child mark"), ["Fishing", "Boats"]);
  const shown = async () => [await hitCount(page), await texts(page, ".hits li, mark, .facets label")];
  const inLog = await shown();
  const [row] = await documents(server, "tate");
  for (const job of ["flush", "compact"]) {
    await call(server, "POST", "/v2/namespaces/tate", { upsert_rows: [row] });
    await call(server, "POST", `/v1/namespaces/tate/${job}`);
    await page.reload();
    await settled(page);
    assert.deepEqual(await shown(), inLog, job);
  }
});

test("typos are corrected and named, and synonyms apply once they are saved", async (t) => {
  const server = await serve(t);
  const page = await visit(t, server);
  await type(page, "Search", "landscpe with rivr");
  assert.match((await texts(page, ".hits h3"))[0], /Landscape.*River|River.*Landscape/);
  assert.match(String(await texts(page, ".notice")), /landscpe.*landscape.*rivr.*river/);
  await audit(page, "corrections");
  await click(page, "Data");
  await type(page, "One rule on each line", "# Boats\nskiff");
  await click(page, "Save synonyms");
  assert.match(await alerts(page), /^Line 2: expected/);
  const rules = "zzyzx, 1\\,000 => fishing boats\nsofa, couch";
  await type(page, "One rule on each line", `# Boats\n\n${rules}`);
  await click(page, "Save synonyms");
  assert.deepEqual((await call(server, "GET", "/v1/namespaces/tate/config/synonyms")).synonyms, [
    { from: ["zzyzx", "1,000"], to: ["fishing boats"] },
    ["sofa", "couch"],
  ]);
  await page.reload();
  assert.equal(await page.getByLabel("One rule on each line").inputValue(), rules);
  await click(page, "Search");
  await type(page, "Search", "zzyzx");
  assert.deepEqual(await texts(page, ".hits li:first-child h3 mark"), ["Fishing", "Boats"]);
});

test("no search input causes an error", async (t) => {
  const page = await visit(t, await serve(t));
  for (const sort of ["Best match", "id, descending"]) {
    await choose(page, "Sort", sort);
    for (const text of [" ", "the", '"(*[{\\', "#?&=%", "北京 🌊", "sea ".repeat(200)]) {
      await type(page, "Search", text);
      assert.equal(await alerts(page), "", text);
    }
  }
});

test("facets, sliders, sorting and pages match a full scan", async (t) => {
  const server = await serve(t);
  const page = await visit(t, server);
  await tick(page, /^painting/);
  await tick(page, /^sculpture/);
  await tick(page, /^people/);
  await type(page, "year_start up to", "1950");
  await choose(page, "Sort", "year_start, descending");
  const candidates = (await documents(server, "tate")).filter(
    (row) => row.subject_groups?.includes("people") && row.year_start <= 1950,
  );
  const expected = candidates
    .filter((row) => ["painting", "sculpture"].includes(row.classification))
    .sort((a, b) => b.year_start - a.year_start)
    .map(({ id }) => id);
  assert.equal(await hitCount(page), expected.length);
  assert.deepEqual(await hitIds(page), expected.slice(0, 12));
  const prints = candidates.filter((row) => row.classification === "on paper, print");
  assert.ok((await texts(page, ".facets label")).includes(`on paper, print ${prints.length}`));
  await click(page, "Next");
  await choose(page, "View", "Table");
  await page.reload();
  await settled(page);
  assert.deepEqual(
    (await tableRows(page, "Table")).map(([id]) => id),
    expected.slice(12, 24),
  );
  await click(page, "Clear filters");
  assert.equal(await hitCount(page), 2000);
  await type(page, "Find a value of subject_groups", "RELIG");
  assert.deepEqual(await texts(page, '[aria-label="subject_groups"] bdi'), ["religion and belief"]);
});

test("More like this finds neighbours, typing makes it hybrid, and explanations sum to the scores", async (t) => {
  const server = await serve(t);
  const page = await visit(t, server);
  await type(page, "Search", "turner fishing boat");
  await click(page, "Why?");
  assert.match(await page.getByRole("dialog").textContent(), /“fishing” in title.*“turner” in artist/);
  await assertPartsAddUp(page, "Matched words");
  await click(page, "Close");
  const [id] = await hitIds(page);
  await click(page, "More like this");
  const { vector } = (await documents(server, "tate")).find((row) => row.id === id);
  const { rows } = await server
    .namespace("tate")
    .query({ rank_by: ["vector", "ANN", vector], filters: ["id", "NotEq", id], limit: 12 });
  assert.deepEqual(
    await hitIds(page),
    rows.map((row) => row.id),
  );
  await type(page, "Search", "boat");
  await click(page, "Why?");
  assert.match(await page.getByRole("dialog").textContent(), /by words.*by vector/);
  await assertPartsAddUp(page, "Rank fusion");
  await page.goBack();
  await settled(page);
  assert.equal((await hitIds(page))[0], id);
});

test("a namespace without a text index is searched by substrings, and filtered by dates and flags", async (t) => {
  const server = await serve(t, {}, []);
  const upsert_rows = [
    { id: 1, path: "/api/Users", at: "2024-01-01", ok: true },
    { id: 2, path: "/api/users[*]", at: "2024-12-01", ok: false },
    { id: 3, path: "/login", at: "2024-12-31", ok: true },
  ];
  await call(server, "POST", "/v2/namespaces/logs", { upsert_rows, schema: { at: "datetime" } });
  const page = await visit(t, server);
  await type(page, "Search", "users");
  assert.deepEqual(await texts(page, "mark"), ["Users", "users"]);
  await type(page, "Search", "[*");
  assert.deepEqual(await hitIds(page), ["2"]);
  await type(page, "Search", "");
  await type(page, "at from", String(Date.parse("2024-06-01")));
  await tick(page, /^true/);
  assert.deepEqual(await hitIds(page), ["3"]);
});

const IDS = {
  uint: (n) => n,
  string: (n) => `doc-${String(n).padStart(4, "0")}`,
  uuid: (n) => `${String(n).padStart(8, "0")}-0000-0000-0000-000000000000`,
};

for (const [idType, id] of Object.entries(IDS)) {
  test(`the map samples all of a namespace with ${idType} ids, keeps topics apart, and searches from a click`, async (t) => {
    const server = await serve(t, {}, []);
    const upsert_rows = Array.from({ length: 6000 }, (_, n) => {
      const topic = Math.floor(n / 2000);
      // The topics differ in length alone, so the map has to use the metric.
      const vector = Array.from({ length: 8 }, (_, at) => 3 ** topic * (1 + 0.1 * Math.sin(n * n * (at + 1.5))));
      return { id: id(n), name: `topic ${topic}`, vector };
    });
    await call(server, "POST", "/v2/namespaces/topics", {
      upsert_rows,
      schema: { id: idType },
      distance_metric: "euclidean_squared",
    });
    const page = await visit(t, server, "/console#/map");
    const legend = await texts(page, ".legend li");
    assert.deepEqual(legend.toSorted(), ["topic 0", "topic 1", "topic 2"]);
    for (const [at, topic] of legend.entries()) {
      const { x, y, width, height } = await page
        .locator(".plot g path")
        .nth(at)
        .evaluate((path) => path.getBoundingClientRect().toJSON());
      await page.mouse.click(x + width / 2, y + height / 2);
      await settled(page);
      assert.deepEqual(
        (await tableRows(page, "Nearest documents")).map(([name]) => name),
        Array(10).fill(topic),
      );
    }
  });
}

test("search of an embedded text finds documents that have none of its words", async (t) => {
  const server = await serve(t, await startModel(t, "topics"), []);
  await call(server, "POST", "/v2/namespaces/notes", {
    schema: { text: { type: "string", full_text_search: true, embed: "topics" } },
    upsert_rows: ["green hills", "fishing boats", "tall ships"].map((text, id) => ({ id, text })),
  });
  const page = await visit(t, server);
  await type(page, "Search", "ships");
  assert.deepEqual(await hitIds(page), ["2", "1", "0"]);
  assert.deepEqual(await texts(page, ".hits mark"), ["ships"]);
  assert.equal(await alerts(page), "");
});

test("hits are limited to one for each value, or made varied, also after a reload", async (t) => {
  const server = await serve(t, {}, []);
  const upsert_rows = [
    { id: 1, file: "a", text: "sea", vector: [1, 0] },
    { id: 2, file: "a", text: "sea wall", vector: [1, 0] },
    { id: 3, file: "b", text: "sea wall there", vector: [0, 1] },
  ];
  const schema = { text: { type: "string", full_text_search: true } };
  await call(server, "POST", "/v2/namespaces/notes", { upsert_rows, schema, distance_metric: "cosine_distance" });
  const page = await visit(t, server);
  await type(page, "Search", "sea");
  assert.deepEqual(await hitIds(page), ["1", "2", "3"]);
  await tick(page, "Varied");
  assert.deepEqual(await hitIds(page), ["1", "3", "2"]);
  await choose(page, "One hit per", "file");
  await page.reload();
  await settled(page);
  assert.deepEqual(await hitIds(page), ["1", "3"]);
  await audit(page, "ranking");
});

test("chunks are listed under their files, three of each, with their places and matches", async (t) => {
  const server = await serve(t, {}, []);
  const chunk = (id, source, place, text) => ({
    id,
    source,
    title: "Guide",
    headings: "Tides",
    chunk: id,
    text,
    ...place,
  });
  const upsert_rows = [
    ...[1, 2, 3, 4].map((page) => chunk(page, "a.pdf", { page }, `sea${" wall".repeat(page)}`)),
    chunk(5, "<b>.md", { line: 7 }, "the sea is calm tonight, and the tide is full"),
  ];
  const searched = { type: "string", full_text_search: true, filterable: true };
  const schema = { text: searched, source: searched, title: searched, headings: searched };
  await call(server, "POST", "/v2/namespaces/notes", { upsert_rows, schema });
  const page = await visit(t, server);
  await type(page, "Search", "sea");
  assert.deepEqual(await texts(page, ".files > li > .id"), ["a.pdf", "<b>.md"]);
  assert.deepEqual(await texts(page, ".chunk strong"), ["Page 1", "Page 2", "Page 3", "Line 7"]);
  assert.deepEqual(await texts(page, ".chunk mark"), ["sea", "sea", "sea", "sea"]);
  await audit(page, "chunks");
});

test("the words of JSON are searched if no text is", async (t) => {
  const server = await serve(t);
  const rows = ["A calm sea", "A storm at sea", "The desert"].map((text, id) => ({ id, payload: { page: { text } } }));
  await call(server, "POST", "/v2/namespaces/points", { schema: { payload: "json" }, upsert_rows: rows });
  const page = await visit(t, server, "/console#/search?ns=points");
  await page.keyboard.type("sea stor");
  await settled(page);
  assert.deepEqual(await hitIds(page), ["1", "0"]);
  assert.equal(await alerts(page), "");
});

test("filters with few values come before sliders, ids and the title", async (t) => {
  const server = await serve(t);
  const patch_rows = (await documents(server, "tate")).map(({ id }, at) => ({ id, artist_id: at % 3 }));
  await call(server, "POST", "/v2/namespaces/tate", { patch_rows });
  const names = await texts(await visit(t, server), ".facets details > summary:not(:has(*))");
  const place = (name) => names.indexOf(name);
  assert.equal(place("classification"), 0, names.join());
  assert.ok(place("subject_groups") < place("acquisition_year"), names.join());
  assert.ok(place("acquisition_year") < place("artist") && place("artist") < place("artist_id"), names.join());
});
