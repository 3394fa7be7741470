// Copied requests, run unchanged in every language, return what the page shows.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";

import {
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
  tableRows,
  texts,
  tick,
  type,
  visit,
} from "./browser.mjs";

const folder = mkdtempSync(join(tmpdir(), "elacsym-console-"));
symlinkSync(join(process.env.ELACSYM_TEST_NODE, "node_modules"), join(folder, "node_modules"));
after(() => rmSync(folder, { recursive: true }));

const INTERPRETERS = {
  curl: ["sh"],
  Python: [process.env.ELACSYM_TEST_PYTHON],
  TypeScript: [process.execPath, "--input-type=module"],
};
/** Text that would end a string or run a command in one of the languages. */
const QUOTES = `'"\\ $(exit 1) \`exit 1\` \${x} true null é 🌊`;

async function copy(scope, language) {
  await scope.getByRole("combobox", { name: "Language" }).selectOption(language);
  await scope.getByRole("button", { name: "Copy" }).click();
  return scope.getByText("Copied.").evaluate(() => navigator.clipboard.readText());
}

/** Copies a request in each language, runs it, and passes the output to `check`. */
async function runCopies(scope, label, check, parse = JSON.parse) {
  await choose(scope, "Request", label);
  for (const [language, [program, ...flags]] of Object.entries(INTERPRETERS)) {
    const env = { PATH: process.env.PATH, ELACSYM_API_KEY: "secret", PYTHONUTF8: "1" };
    await check(
      parse(
        execFileSync(program, flags, {
          input: await copy(scope, language),
          cwd: folder,
          env,
          encoding: "utf8",
          maxBuffer: 64 << 20,
        }),
      ),
    );
  }
}

const rowsOf = (reply) => reply.rows ?? reply.results[0].rows;

test("copied requests reproduce searches, counts, facets, explanations and the map", async (t) => {
  const server = await serve(t, LOCKED);
  await call(server, "POST", "/v1/namespaces/tate/flush");
  const page = await visit(t, server);
  await signIn(page, "secret");
  async function checkResults() {
    const shown = await hitIds(page);
    assert.ok(shown.length > 0);
    const check = (reply) =>
      assert.deepEqual(
        rowsOf(reply).map(({ id }) => id),
        shown,
      );
    await runCopies(page, "Results", check);
    check(await call(server, "POST", "/v2/namespaces/tate/query", await copy(page, "JSON")));
  }
  await checkResults();
  await type(page, "Search", `castle ${QUOTES} riv`);
  await tick(page, /^nature/);
  await type(page, "acquisition_year up to", "1990");
  await click(page, "Next");
  await checkResults();
  await choose(page, "Sort", "width_mm, descending");
  await checkResults();
  await runCopies(page, "Results", async (reply) => assert.equal(reply.total, await hitCount(page)));
  for (const name of ["classification", "subject_groups"]) {
    const shown = await texts(page, `[aria-label="${name}"] label`);
    await runCopies(page, `Filter ${name}`, (reply) =>
      assert.deepEqual(
        reply.facets[name].values.slice(0, 7).map(({ value, count }) => `${value} ${count}`),
        shown,
      ),
    );
  }
  const earliest = await page.getByLabel("acquisition_year from").inputValue();
  await runCopies(page, "Filter acquisition_year", (reply) => assert.equal(String(reply.aggregations.min), earliest));
  await click(page, "More like this");
  await checkResults();
  await type(page, "Search", "castle");
  await click(page, "Next");
  await checkResults();
  await click(page, "Why?");
  const score = await page.getByRole("list", { name: "Rank 13" }).locator("data").first().getAttribute("value");
  await runCopies(page.getByRole("dialog"), "Explanation", (reply) =>
    assert.equal(rowsOf(reply)[0].$dist, Number(score)),
  );
  await click(page, "Close");
  await click(page, "Map");
  await runCopies(page, "Map sample", (reply) => assert.equal(rowsOf(reply).length, 2000));
  await page.getByRole("application").click();
  await settled(page);
  const titles = (await tableRows(page, "Nearest documents")).map(([title]) => title.slice(0, 50));
  await runCopies(page, "Nearest documents", (reply) =>
    assert.deepEqual(
      rowsOf(reply).map(({ title }) => title.slice(0, 50)),
      titles,
    ),
  );
});

test("copied requests reproduce imports and changes to documents and namespaces", async (t) => {
  const server = await serve(t, {}, []);
  const page = await visit(t, server);
  const [name, content] = ["-it's [1] $HOME.csv", "id,name\n18446744073709551615,a\n"];
  writeFileSync(join(folder, name), content);
  const dialog = await drop(page, name, content);
  await type(dialog, "Namespace", "n");
  await runCopies(dialog, "Preview", (reply) => assert.equal(reply.rows[0].name, "a"));
  await click(dialog, "Import");
  await runCopies(dialog, "Import", (reply) => assert.equal(reply.rows_upserted, 1));
  await click(dialog, "Search n");
  await runCopies(page, "Results", (output) => assert.match(output, /"id": ?18446744073709551615/), String);
  await click(page, "Open");
  await runCopies(dialog, "Open", (output) => assert.match(output, /"id": ?18446744073709551615/), String);
  const value = `${QUOTES}\nJSON\n`;
  await type(dialog, "Attributes as JSON", JSON.stringify({ name: value, sold: false }));
  await click(dialog, "Save");
  await runCopies(dialog, "Save", async (reply) =>
    assert.deepEqual([reply.rows_patched, (await documents(server, "n"))[0].name], [1, value]),
  );
  await click(dialog, "Delete");
  async function restoreDeleted() {
    assert.deepEqual(await documents(server, "n"), []);
    await call(server, "POST", "/v1/namespaces/n/bulk?format=csv", content);
  }
  await restoreDeleted();
  await runCopies(dialog, "Delete", restoreDeleted);
  await click(dialog, "Close");
  await click(page, "Data");
  const attributes = (await tableRows(page, "Schema")).map(([name]) => name);
  await runCopies(page, "Schema", (reply) => assert.deepEqual(Object.keys(reply), attributes));
  await runCopies(page, "Delete namespace", () => call(server, "POST", "/v1/namespaces/n/undelete"));
  const remove = () => call(server, "DELETE", "/v2/namespaces/n");
  for (const action of ["Undelete", "Create"]) {
    if (action === "Undelete") await remove();
    await type(page.getByRole("region", { name: `${action} a namespace` }), "Name", "n");
    await click(page, action);
    await remove();
    await runCopies(page, action, remove);
  }
});

test("copied requests reproduce the lists, previews and changes of history and access", async (t) => {
  const server = await serve(t, LOCKED, []);
  const write = (name, body) => call(server, "POST", `/v2/namespaces/${name}`, body);
  await write("shop", { upsert_rows: [{ id: QUOTES, price: 1 }] });
  await write("sale", { branch_from_namespace: "shop" });
  await write("sale", { patch_rows: [{ id: QUOTES, price: 2 }] });
  const page = await visit(t, server, `/console#/history?${new URLSearchParams({ ns: "sale", id: QUOTES })}`);
  await signIn(page, "secret");
  await runCopies(page, "Snapshots", (reply) => assert.equal(reply.snapshots[0].name, "merge-base"));
  await runCopies(page, "Backups", (reply) => assert.deepEqual(reply.backups, []));
  await runCopies(page, "Source of the branch", (reply) => assert.equal(reply.source, "shop"));
  await runCopies(page, "Changes", (reply) => assert.equal(reply.rows[0].price, 2));
  await runCopies(page, "Earlier values", (reply) => assert.equal(reply.rows[0].price, 1));
  await runCopies(page, "Versions of a document", (reply) => assert.equal(reply.versions[0].document.price, 2));
  await choose(page, "Writes after", "merge-base");
  for (const action of ["Preview merge", "Preview undo"]) {
    await click(page, action);
    await runCopies(page, action, (reply) => assert.equal(reply.rows_upserted, 1));
  }
  await click(page, "Access");
  await type(page, "Name", "reader");
  await click(page, "Create key");
  const revoke = () => call(server, "DELETE", "/v1/admin/keys/reader");
  await runCopies(page, "Keys", (reply) => assert.deepEqual(reply.keys[0].namespaces, ["sale"]));
  await runCopies(page, "Audit log", (reply) => assert.equal(reply.entries[0].target, "reader"));
  await runCopies(page, "Usage", (reply) => assert.equal(reply.active_count, 1));
  await revoke();
  await runCopies(page, "Create key", revoke);
  await type(page, "Documents", "5");
  await click(page, "Save quotas");
  for (const label of ["Quotas", "Save quotas"])
    await runCopies(page, label, (reply) => assert.equal(reply.quotas.max_vectors, 5));
});

test("copied requests reproduce health, maintenance and API reference calls", async (t) => {
  const page = await visit(t, await serve(t), "/console#/health");
  await runCopies(
    page,
    "Metrics",
    (output) => assert.match(output, /^elacsym_written_rows_total\{operation="upsert"\} 2000$/m),
    String,
  );
  await runCopies(page, "Health", async (reply) => assert.equal(await page.getByText(reply.store.url).count(), 1));
  await runCopies(page, "Storage", (reply) => assert.equal(reply.rows, 2000));
  for (const [action, field, value] of [
    ["Measure recall", "avg_exhaustive_count", 10],
    ["Flush", "status", "OK"],
    ["Compact", "segments_after", 1],
  ]) {
    await click(page, action);
    await runCopies(page, action, (reply) => assert.equal(reply[field], value));
  }
  for (const step of ["API", "/v2/namespaces/{ns}/query", "Send"]) await click(page, step);
  const { rows } = JSON.parse(await page.locator("pre").first().textContent());
  await runCopies(page, "query", (reply) => assert.deepEqual(reply.rows, rows));
});
