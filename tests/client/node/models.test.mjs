// Embedding and reranking, against a provider on a loopback port.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { after, before, test } from "node:test";

import { Server } from "./server.mjs";
import { byId, everything, ids } from "./suite.mjs";

const vectorOf = (text) => [/boat|ship/.test(text) ? 1 : 0, /hill/.test(text) ? 1 : 0, 0.25];

const provider = createServer(async (request, response) => {
  const { input, documents, query } = await json(request);
  const data = input?.map((text, index) => ({ index, embedding: vectorOf(text) }));
  const results = documents?.map((text, index) => ({ index, relevance_score: text.includes(query) ? 0.9 : 0.1 }));
  response.end(JSON.stringify({ data, results, usage: { prompt_tokens: input?.length } }));
});
let server;

before(async () => {
  await once(provider.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${provider.address().port}`;
  server = await Server.start({
    ELACSYM_MODELS__0__NAME: "topics",
    ELACSYM_MODELS__0__URL: url,
    ELACSYM_MODELS__0__DIMS: "3",
    ELACSYM_MODELS__1__NAME: "ranker",
    ELACSYM_MODELS__1__URL: url,
    ELACSYM_MODELS__1__API: "cohere",
  });
});

after(async () => {
  await server?.remove();
  provider.close();
});

test("texts are embedded, found by meaning and reranked", async () => {
  const ns = server.namespace("notes");
  const written = await ns.write({
    upsert_rows: [
      { id: 1, text: "fishing boats" },
      { id: 2, text: "bread" },
    ],
    schema: { text: { type: "string", embed: { model: "topics", attribute: "meaning", dims: 3 } } },
    distance_metric: "cosine_distance",
  });
  assert.equal(written.performance.embedding_tokens, 2);
  const { fingerprint, ...embed } = (await ns.schema()).text.embed;
  assert.deepEqual(embed, { model: "topics", attribute: "meaning", dims: 3 });
  assert.match(fingerprint, /^[0-9a-f]{16}$/);
  await ns.write({ patch_rows: [{ id: 2, text: "green hills" }] });
  for (const row of await everything(ns)) assert.deepEqual(row.meaning, vectorOf(row.text));

  const nearest = { rank_by: ["text", "ANN", ["Embed", "ships"]], limit: 1, include_attributes: ["text"] };
  const found = await ns.query(nearest);
  assert.deepEqual([ids(found), found.performance.embedding_tokens], [[1], 1]);
  const { results } = await ns.multiQuery({
    queries: [nearest, { ...nearest, rank_by: byId, limit: 2 }],
    rerank_by: { model: "ranker", attribute: "text", query: "green" },
  });
  assert.deepEqual(ids(results[0]), [2, 1]);
});
