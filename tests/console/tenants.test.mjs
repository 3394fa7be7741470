// The access page: keys, quotas, statuses, usage and the audit log.

import assert from "node:assert/strict";
import { test } from "node:test";

import {
  alerts,
  audit,
  call,
  choose,
  click,
  LOCKED,
  serve,
  settled,
  signIn,
  tableRows,
  type,
  visit,
} from "./browser.mjs";

const ROWS = [
  { id: 1, team: "sales", salary: 1 },
  { id: 2, team: "legal", salary: 2 },
];
const ALL = { rank_by: ["id", "asc"], limit: 10, include_attributes: true };

async function wiki(t) {
  const server = await serve(t, LOCKED, []);
  await call(server, "POST", "/v2/namespaces/wiki", { upsert_rows: ROWS });
  const page = await visit(t, server, "/console#/access");
  await signIn(page, "secret");
  return [server, page];
}

const readWith = (server, key) =>
  server.send("POST", "/v2/namespaces/wiki/query", ALL, { authorization: `Bearer ${key}` });

test("a filtered key is created, rotated and revoked, and the audit log has each step", async (t) => {
  const [server, page] = await wiki(t);
  await type(page, "Name", "sales");
  await type(page, "Valid for days", "30");
  await click(page, "Row-level security");
  await type(page, "Only documents that match", '["team", "Eq"');
  await click(page, "Create key");
  assert.match(await alerts(page), /not valid JSON/);
  await type(page, "Only documents that match", "team = 'sales'");
  await type(page, "Hidden attributes", " salary, ");
  await click(page, "Create key");
  const secret = () => page.getByLabel("Secret").inputValue();
  const first = await secret();
  assert.deepEqual(JSON.parse((await readWith(server, first)).text).rows, [{ id: 1, team: "sales" }]);
  const [{ created_at, expires_at }] = (await call(server, "GET", "/v1/admin/keys")).keys;
  assert.equal(expires_at - created_at, 30 * 86_400);
  assert.match(String((await tableRows(page, "Keys"))[0]), /^sales,read,wiki,.*team.*without salary/);
  await audit(page, "keys");
  await click(page, "Rotate");
  const second = await secret();
  assert.notEqual(second, first);
  assert.equal((await readWith(server, second)).status, 200);
  await click(page, "Revoke");
  for (const key of [first, second]) assert.equal((await readWith(server, key)).status, 401);
  assert.ok(!(await page.content()).includes(second));
  assert.deepEqual(
    (await tableRows(page, "Audit log")).map((cells) => cells.slice(2).join(" ")),
    ["revoke_key sales", "rotate_key sales", "create_key sales"],
  );
});

test("quotas start from a tier and take effect, and a suspended namespace can be activated again", async (t) => {
  const [server, page] = await wiki(t);
  await choose(page, "Fill in from tier", "pro");
  await type(page, "Documents", "2");
  await type(page, "Requests a second", "");
  await click(page, "Save quotas");
  const { quotas } = await call(server, "GET", "/v1/admin/namespaces/wiki");
  assert.deepEqual([quotas.max_vectors, quotas.max_batch_size, quotas.max_requests_per_second], [2, 1000, null]);
  assert.match(await page.getByRole("region", { name: "Usage of wiki" }).textContent(), /Documents2.*quota100%/);
  await page.getByRole("button", { name: "Set status" }).scrollIntoViewIfNeeded();
  await audit(page, "quotas");
  await type(page, "Documents", "1.5");
  await click(page, "Save quotas");
  assert.match(await alerts(page), /max_vectors/);
  for (const [label, status] of [
    ["Suspended", 403],
    ["Active", 200],
  ]) {
    await page.reload();
    await settled(page);
    await choose(page, "Status", label);
    await click(page, "Set status");
    assert.equal((await readWith(server, "secret")).status, status);
  }
});

test("long lists come in pages, and a tenant's admin sees its usage but no keys", async (t) => {
  const [server, page] = await wiki(t);
  let key;
  for (let n = 10; n < 35; n++)
    ({ key } = await call(server, "POST", "/v1/admin/keys", { name: `k${n}`, role: "admin", namespaces: ["wiki"] }));
  await page.reload();
  await settled(page);
  for (const name of ["Keys", "Audit log"]) {
    assert.equal((await tableRows(page, name)).length, 20);
    await click(page.getByRole("region", { name, exact: true }), "Next");
    assert.equal((await tableRows(page, name)).length, 5);
  }
  await click(page, "Forget key");
  await signIn(page, key);
  assert.match(await page.getByRole("region", { name: "Usage of wiki" }).textContent(), /Documents2/);
  assert.match(await alerts(page.getByRole("region", { name: "Keys", exact: true })), /needs the role/);
});
