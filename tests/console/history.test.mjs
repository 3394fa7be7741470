// The history page: snapshots, branches, versions, undo and backups.

import assert from "node:assert/strict";
import { test } from "node:test";

import {
  alerts,
  audit,
  call,
  choose,
  click,
  documents,
  LOCKED,
  serve,
  settled,
  signIn,
  tableRows,
  texts,
  type,
  visit,
} from "./browser.mjs";

const ROWS = [
  { id: 1, name: "Kettle", price: 10 },
  { id: 2, name: "Teapot", price: 20 },
];

const card = (page, name) => page.getByRole("region", { name, exact: true });
const notice = async (scope) => (await texts(scope, ".notice")).join("\n");
const write = (server, name, body) => call(server, "POST", `/v2/namespaces/${name}`, body);

async function shop(t, settings = {}, options = {}) {
  const server = await serve(t, settings, []);
  await write(server, "shop", { upsert_rows: ROWS });
  return [server, await visit(t, server, "/console#/history", options)];
}

test("a snapshot shows what changed since, and is restored beside the namespace or in its place", async (t) => {
  const [server, page] = await shop(t);
  const snapshots = card(page, "Snapshots");
  await type(snapshots, "Name", "monday");
  await click(page, "Take snapshot");
  await click(page, "Take snapshot");
  assert.match(await alerts(snapshots), /monday/);
  const added = Array.from({ length: 20 }, (_, n) => ({ id: n + 3, name: `<u>Cup</u> ${n}` }));
  await write(server, "shop", { upsert_rows: [{ ...ROWS[0], price: 12 }, ...added], deletes: [2] });
  await click(snapshots, "Changes");
  const dialog = page.getByRole("dialog");
  assert.deepEqual((await tableRows(dialog, "Changes")).slice(0, 3), [
    ["1", "changed", "price10 → 12"],
    ["2", "removed", "Teapot"],
    ["3", "added", "<u>Cup</u> 0"],
  ]);
  await audit(page, "changes");
  await click(dialog, "Next");
  assert.deepEqual(
    (await tableRows(dialog, "Changes")).map(([id]) => id),
    ["21", "22"],
  );
  await click(dialog, "Close");
  await click(snapshots, "Restore");
  await click(dialog, "Restore as new namespace");
  assert.deepEqual(await documents(server, "shop.monday"), ROWS);
  assert.equal((await documents(server, "shop")).length, 21);
  await click(dialog, "Replace shop with it");
  assert.deepEqual(await documents(server, "shop"), ROWS);
  await click(dialog, "Close");
  await click(snapshots, "Delete");
  assert.deepEqual(await tableRows(page, "Snapshots"), []);
  assert.equal(await page.evaluate(() => document.activeElement.textContent), "Deleted monday.");
});

test("a branch is created, compared and merged, and a conflict needs a decision", async (t) => {
  const [server, page] = await shop(t);
  await click(page, "Create branch");
  await write(server, "shop.draft", { patch_rows: ROWS.map(({ id, price }) => ({ id, price: price / 2 })) });
  await write(server, "shop", { patch_rows: [{ id: 2, price: 25 }] });
  await write(server, "shop.unrelated", { upsert_rows: ROWS });
  await page.reload();
  await settled(page);
  assert.deepEqual(await texts(card(page, "Branches"), "li"), ["Open shop.draft"]);
  await click(page, "Open shop.draft");
  assert.deepEqual(await tableRows(page, "Changes"), [
    ["1", "changed", "price10 → 5"],
    ["2", "changed", "price20 → 10"],
  ]);
  await click(page, "Preview merge");
  assert.match(await notice(page), /1 conflict: 2\./);
  await audit(page, "branch");
  await click(page, "Merge");
  assert.match(await alerts(page), /conflict/);
  await choose(page, "If both changed a document", "Keep that of shop");
  await click(page, "Merge");
  assert.deepEqual(
    (await documents(server, "shop")).map(({ price }) => price),
    [5, 25],
  );
  assert.deepEqual(await tableRows(page, "Changes"), []);
});

test("a document's versions name the key that broke it, and an undo takes back only the previewed writes", async (t) => {
  const [server, page] = await shop(t, LOCKED);
  const { key } = await call(server, "POST", "/v1/admin/keys", { name: "robot", role: "write", namespaces: ["shop"] });
  const zero = (id) =>
    server.send("POST", "/v2/namespaces/shop", { patch_rows: [{ id, price: 0 }] }, { authorization: `Bearer ${key}` });
  await zero(1);
  await write(server, "shop", { patch_rows: [{ id: 1, name: "Red kettle" }] });
  await signIn(page, "secret");
  for (const step of ["Search", "Open", "Versions of a document"]) await click(page, step);
  const versions = await tableRows(page, "Versions of a document");
  assert.deepEqual(
    versions.map((cells) => cells.slice(3)),
    [
      ["changed", "nameKettle → Red kettle"],
      ["changed", "price10 → 0"],
      ["added", "Kettle"],
    ],
  );
  await page.getByLabel("Time", { exact: true }).fill("2020-01-01T00:00:01");
  await choose(page, "Writes after", "The start of the log");
  await type(page, "Only those of key", versions[1][2]);
  await click(page, "Preview undo");
  assert.match(await notice(page), /write back 1 and delete 0/);
  await card(page, "Undo").scrollIntoViewIfNeeded();
  await audit(page, "undo");
  await zero(2);
  await click(page, "Undo these writes");
  assert.deepEqual(await documents(server, "shop"), [
    { ...ROWS[0], name: "Red kettle" },
    { ...ROWS[1], price: 0 },
  ]);
  await type(page, "Document id", "kettle");
  await click(page, "Show versions");
  assert.match(await alerts(page), /kettle/);
});

test("an undo by time reads the time in the browser's zone", async (t) => {
  const [server, page] = await shop(t, {}, { timezoneId: "Asia/Tokyo" });
  const boundary = Math.ceil(Date.now() / 1000) * 1000;
  await new Promise((resolve) => setTimeout(resolve, boundary + 50 - Date.now()));
  await write(server, "shop", { deletes: [1] });
  const inTokyo = new Date(boundary + 9 * 3_600_000).toISOString().slice(0, 19).replace(/:00$/, "");
  await page.getByLabel("Time", { exact: true }).fill(inTokyo);
  await click(page, "Preview undo");
  await click(page, "Undo these writes");
  assert.deepEqual(await documents(server, "shop"), ROWS);
});

test("a backup is taken, verified, restored and deleted, also when the server answers before the end", async (t) => {
  const [server, page] = await shop(t, {}, { extraHTTPHeaders: { prefer: "wait=0" } });
  const statuses = new Set();
  page.on("response", (response) => statuses.add(response.status()));
  const backups = card(page, "Backups");
  await type(backups, "Name", "nightly");
  await click(page, "Back up");
  assert.match(await notice(backups), /^Backed up 2 documents/);
  await click(backups, "Verify");
  assert.match(await notice(backups), /intact/);
  await write(server, "shop", { deletes: [1, 2] });
  for (const step of ["Restore", "Restore as new namespace", "Replace shop with it", "Close"]) await click(page, step);
  for (const name of ["shop", "shop.nightly"]) assert.deepEqual(await documents(server, name), ROWS);
  await click(backups, "Delete");
  assert.deepEqual((await call(server, "GET", "/v1/namespaces/shop/backups")).backups, []);
  assert.ok(statuses.has(202));
});

test("declining the question leaves the snapshot and the documents", async (t) => {
  const [server, page] = await shop(t, {}, { confirms: false });
  await type(card(page, "Snapshots"), "Name", "monday");
  await click(page, "Take snapshot");
  await write(server, "shop", { deletes: [1] });
  for (const step of ["Delete", "Restore", "Replace shop with it"]) await click(page, step);
  assert.equal((await documents(server, "shop")).length, 1);
  assert.equal((await call(server, "GET", "/v1/namespaces/shop/snapshots")).snapshots.length, 1);
});

test("a read-only console shows history and access without any control that changes them", async (t) => {
  const [server, page] = await shop(t, { ELACSYM_SERVER__CONSOLE: "read_only" });
  for (const kind of ["snapshots", "backups"]) await call(server, "POST", `/v1/namespaces/shop/${kind}`, { name: "a" });
  await call(server, "POST", "/v1/admin/keys", { name: "reader", role: "read", namespaces: ["shop"] });
  await page.reload();
  await settled(page);
  assert.deepEqual(await texts(page, "section button"), ["Changes", "Show versions", "Verify"]);
  await click(page, "Access");
  assert.equal((await tableRows(page, "Keys")).length, 1);
  assert.deepEqual([await texts(page, "section button"), await alerts(page)], [[], ""]);
});

test("an alias is created, switched from another namespace's page, and deleted", async (t) => {
  const [server, page] = await shop(t, { ELACSYM_AUTH__REFRESH_MS: "100" });
  await write(server, "shop2", { upsert_rows: ROWS.slice(1) });
  await type(card(page, "Aliases"), "Alias", "live");
  await click(card(page, "Aliases"), "Point here");
  assert.deepEqual(await tableRows(page, "Aliases"), [["live", "Open shop", "Delete alias"]]);
  await audit(page, "aliases");
  const other = await visit(t, server, "/console#/history?ns=shop2");
  await click(card(other, "Aliases"), "Point here");
  assert.deepEqual(await documents(server, "live"), ROWS.slice(1));
  await click(card(other, "Aliases"), "Delete alias");
  assert.deepEqual(await call(server, "GET", "/v1/aliases"), { aliases: [] });
});
