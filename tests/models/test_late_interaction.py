"""Lists of vectors from ColBERT."""

import numpy as np
from processes import eventually
from references import data_file, records, token_vectors

NAMESPACE = "/v2/namespaces/paragraphs"


def test_approximate_search_finds_95_percent_of_the_exact_top_10(request, processes):
    paragraphs = records(data_file(request.node.name, "ELACSYM_DATA_PARAGRAPHS", "paragraphs.ndjson.gz"))
    texts = [paragraph["text"] for paragraph in paragraphs]
    documents = token_vectors("paragraphs", texts[:4_000], is_query=False)
    queries = token_vectors("queries", [" ".join(text.split()[:8]) for text in texts[-100:]], is_query=True)

    server = processes.serve({})
    schema = {"tokens": {"type": "[][128]f32", "ann": {"late_interaction": True}}}
    for start in range(0, len(documents), 200):
        rows = [{"id": id, "tokens": documents[id].tolist()} for id in range(start, start + 200)]
        server.post(NAMESPACE, {"schema": schema, "distance_metric": "cosine_distance", "upsert_rows": rows})
    eventually(lambda: server.post("/v1/namespaces/paragraphs/compact", {}), 300)

    tokens, starts = np.concatenate(documents), np.cumsum([0] + [len(document) for document in documents[:-1]])
    recalls = []
    for query in queries:
        distances = np.minimum.reduceat(1 - query @ tokens.T, starts, axis=1).sum(axis=0)
        rows = server.post(f"{NAMESPACE}/query", {"rank_by": ["tokens", "ANN", query.tolist()], "limit": 10})["rows"]
        found = distances[[row["id"] for row in rows]]
        assert np.allclose([row["$dist"] for row in rows], found, atol=1e-3)
        recalls.append(np.sum(found <= np.sort(distances)[9] + 1e-6) / 10)
    print(f"\nrecall@10 {np.mean(recalls):.3f}")
    assert np.mean(recalls) >= 0.95
