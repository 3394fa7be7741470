// Search of text through the official TypeScript client.

import assert from "node:assert/strict";
import { test } from "node:test";

import { sdk } from "./server.mjs";
import { byId, ids, refused, shared } from "./suite.mjs";

const context = shared(async (server) => {
  await server.namespace("t").write({
    upsert_rows: [
      { id: 1, title: "The quick brown fox", vector: [1, 0] },
      { id: 2, title: "🐡 Foxes. And hens.", vector: [0, 1] },
      { id: 3, title: "The sea", vector: [0.9, 0.2] },
    ],
    distance_metric: "cosine_distance",
    schema: { title: { type: "string", full_text_search: { language: "english", stemming: true } } },
  });
});

function ask(query) {
  return context.server.namespace("t").query(query);
}

test("BM25 ranks, phrases filter, and highlights have UTF-16 offsets", async () => {
  assert.deepEqual(ids(await ask({ rank_by: ["title", "BM25", "fox hen"], limit: 5 })), [2, 1]);
  const filters = ["title", "ContainsTokenSequence", "brown foxes"];
  assert.deepEqual(ids(await ask({ rank_by: byId, filters, limit: 5 })), [1]);
  const highlight = ["Highlight", "title", { include_offsets: "utf-16", fragment_limit: 1 }];
  const answer = await ask({ rank_by: ["title", "BM25", "hens"], limit: 1, compute_attributes: { h: highlight } });
  const [{ text, match_ranges: [[start, end]] }] = answer.rows[0].h;
  assert.equal(text, "And hens.");
  assert.equal("🐡 Foxes. And hens.".slice(start, end), "hens", "places are those of JavaScript");
});

test("hybrid search fuses vector and BM25 rankings", async () => {
  const queries = [
    { rank_by: ["vector", "ANN", [1, 0]], limit: 2 },
    { rank_by: ["title", "BM25", "hens"], limit: 2 },
  ];
  const fused = await context.server.namespace("t").multiQuery({ queries, rerank_by: ["RRF"], limit: 3 });
  assert.deepEqual(ids(fused.results[0]), [1, 2, 3]);
  await refused(ask({ rank_by: ["vector", "BM25", "x"], limit: 1 }), sdk.BadRequestError, "full_text_search");
});
