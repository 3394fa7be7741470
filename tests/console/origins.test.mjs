// Pages of other origins: refused by a server without keys, and served with a token if their origin is allowed.

import assert from "node:assert/strict";
import { generateKeyPairSync, sign } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

import { call, documents, LOCKED, serve, visit } from "./browser.mjs";

const NAMESPACE = "/v2/namespaces/notes";
const SOCKET = "/v1/namespaces/notes/query/stream";
const ROWS = [
  { id: 1, team: "sales" },
  { id: 2, team: "board" },
];
const ALL = { rank_by: ["id", "asc"], limit: 10, include_attributes: true };

/** Serves an empty page at an origin of its own. */
async function site(t) {
  const server = createServer((_, response) => response.setHeader("content-type", "text/html").end("<main></main>"));
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return { url: `http://127.0.0.1:${server.address().port}` };
}

async function serveNotes(t, settings) {
  const server = await serve(t, settings, []);
  await call(server, "POST", NAMESPACE, { upsert_rows: ROWS });
  return server;
}

/** The settings that trust a new issuer, and a function that signs its tokens. */
function issuer(t) {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  const folder = mkdtempSync(join(tmpdir(), "elacsym-issuer-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const file = join(folder, "keys.json");
  writeFileSync(file, JSON.stringify({ keys: [publicKey.export({ format: "jwk" })] }));
  const encode = (json) => Buffer.from(JSON.stringify(json)).toString("base64url");
  function token(claims) {
    const fixed = { iss: "issuer", aud: "search", sub: "ada", exp: Date.now() / 1000 + 3600 };
    const message = `${encode({ alg: "Ed25519" })}.${encode({ ...fixed, ...claims })}`;
    return `${message}.${sign(null, Buffer.from(message), privateKey).toString("base64url")}`;
  }
  return [{ ELACSYM_JWT__JWKS: file, ELACSYM_JWT__ISSUER: "issuer", ELACSYM_JWT__AUDIENCE: "search" }, token];
}

/** Posts JSON from a page. Returns what the page can read, or "blocked". */
function post(page, url, body, options = {}) {
  return page.evaluate(
    async ([url, options]) => {
      const reply = await fetch(url, options).catch(() => null);
      if (!reply || reply.type === "opaque") return "blocked";
      return { status: reply.status, id: reply.headers.get("x-request-id"), json: await reply.json() };
    },
    [url, { method: "POST", body: JSON.stringify(body), ...options }],
  );
}

/** Sends a query over a WebSocket from a page. Returns its rows, or "blocked". */
function stream(page, url, protocols = []) {
  return page.evaluate(
    ([url, protocols, query]) =>
      new Promise((resolve) => {
        const [socket, rows] = [new WebSocket(url, protocols), []];
        socket.onopen = () => socket.send(query);
        socket.onmessage = ({ data }) => ("id" in JSON.parse(data) ? rows.push(JSON.parse(data)) : resolve(rows));
        socket.onclose = () => resolve("blocked");
      }),
    [url.replace("http", "ws") + SOCKET, protocols, JSON.stringify(ALL)],
  );
}

const bearer = (token) => ({ headers: { authorization: `Bearer ${token}`, "content-type": "application/json" } });

test("a page of another origin can neither write to nor read from a server without keys", async (t) => {
  const server = await serveNotes(t, {});
  const page = await visit(t, await site(t), "/", { hosts: [server.url] });
  // The first two need no preflight, so they reach the server.
  for (const options of [{}, { mode: "no-cors", referrerPolicy: "no-referrer" }, bearer("any")]) {
    assert.equal(await post(page, server.url + NAMESPACE, { delete_by_filter: ["id", "Gt", 0] }, options), "blocked");
    assert.equal(await post(page, `${server.url}${NAMESPACE}/query`, ALL, options), "blocked");
  }
  assert.equal(await stream(page, server.url), "blocked");
  assert.deepEqual(await documents(server, "notes"), ROWS);

  const own = await visit(t, server, "/console");
  assert.equal((await post(own, NAMESPACE, { deletes: [2] })).status, 200);
  assert.deepEqual(await stream(own, server.url), [ROWS[0]]);
});

test("a page whose name resolves to a server without keys is refused unless that host is allowed", async (t) => {
  for (const isAllowed of [false, true]) {
    const server = await serveNotes(t, isAllowed ? { ELACSYM_SERVER__ALLOWED_HOSTS: "rebound.test" } : {});
    const rebound = server.url.replace("127.0.0.1", "rebound.test");
    const page = await visit(t, await site(t), "/", { hosts: [rebound] });
    await page.goto(`${rebound}/v1/namespaces`);
    const { status, json } = await post(page, `${NAMESPACE}/query`, ALL);
    assert.deepEqual([status, json.rows], isAllowed ? [200, ROWS] : [403, undefined]);
    assert.equal(/server\.allowed_hosts/.test(json.error), !isAllowed);
    assert.deepEqual(await stream(page, rebound), isAllowed ? ROWS : "blocked");
  }
});

test("a page of an allowed origin writes and reads with its token, by fetch and by WebSocket", async (t) => {
  const [[settings, token], app] = [issuer(t), await site(t)];
  const server = await serveNotes(t, { ...LOCKED, ...settings, ELACSYM_SERVER__ALLOWED_ORIGINS: app.url });
  const [write, query] = [server.url + NAMESPACE, `${server.url}${NAMESPACE}/query`];
  const writer = token({ scope: "write:notes" });
  const reader = token({ scope: "read:notes", "https://example.org/elacsym:filter": "team = 'sales'" });
  const added = { id: 3, team: "sales" };

  const page = await visit(t, app, "/", { hosts: [server.url] });
  assert.equal((await post(page, write, { upsert_rows: [added] }, bearer(writer))).status, 200);
  assert.deepEqual((await post(page, query, ALL, bearer(reader))).json.rows, [ROWS[0], added]);
  assert.deepEqual(await stream(page, server.url, ["elacsym", `bearer.${reader}`]), [ROWS[0], added]);
  const refused = await post(page, query, ALL);
  assert.deepEqual([refused.status, refused.id], [401, refused.json.request_id]);
  assert.equal(await stream(page, server.url), "blocked");

  const other = await visit(t, await site(t), "/", { hosts: [server.url] });
  assert.equal(await post(other, write, { deletes: [1] }, bearer(writer)), "blocked");
  assert.equal(await stream(other, server.url, ["elacsym", `bearer.${reader}`]), "blocked");
  assert.deepEqual(await documents(server, "notes"), [...ROWS, added]);
});
