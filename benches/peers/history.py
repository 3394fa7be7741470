"""Does the recall of a search wear off? Documents change for some rounds, and are then loaded afresh.

    PYTHONPATH=benches python benches/peers/history.py SERVER FOLDER

SERVER is the release binary; a FOLDER has `base.npy` and `queries.npy`. Each round replaces a tenth of the documents by
others of the same kind and deletes a fiftieth. Then the ten and the hundred nearest that ANN finds are compared with
those of kNN: as the rounds have left the segments (nothing is merged meanwhile), merged, and in a namespace that gets
the same documents at once, again as they come and merged.
"""

import argparse
import json
import pathlib
import tempfile

import numpy as np
from vectors.datasets import load
from vectors.loading import BATCH
from vectors.server import Client, Server, encoded

ROUNDS = 10
QUERIES = 300
# kNN wants a filter.
ALL = ["id", "Gte", 0]


def write(client, namespace, ids, vectors):
    for start in range(0, len(ids), BATCH):
        rows = slice(start, start + BATCH)
        columns = {"id": ids[rows].tolist(), "vector": [encoded(vector) for vector in vectors[rows]]}
        body = {"upsert_columns": columns, "distance_metric": "euclidean_squared"}
        body["schema"] = {"vector": {"type": f"[{vectors.shape[1]}]f32", "ann": True}}
        client.ask("POST", f"/v2/namespaces/{namespace}", json.dumps(body))


def told(client, namespace, queries, when):
    recalls = {}
    for k in (10, 100):
        recalls[k] = []
        for query in queries:
            found = []
            for how in ("ANN", "kNN"):
                body = {"rank_by": ["vector", how, encoded(query)], "limit": k, "filters": ALL}
                rows = client.ask("POST", f"/v2/namespaces/{namespace}/query", json.dumps(body))["rows"]
                found.append({row["id"] for row in rows})
            recalls[k].append(len(found[0] & found[1]) / k)
    stats = client.ask("GET", f"/v1/namespaces/{namespace}/stats")["segments"]
    figures = ", ".join(
        f"recall@{k} {np.mean(recall):.4f}, worst hundredth {np.quantile(recall, 0.01):.2f}"
        for k, recall in recalls.items()
    )
    print(f"  {when}: {figures} ({stats['rows']} documents, {stats['count']} segments)", flush=True)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("server")
    parser.add_argument("folder", type=pathlib.Path)
    arguments = parser.parse_args()
    base = load(arguments.folder, "base.npy").astype(np.float32)
    queries = load(arguments.folder, "queries.npy").astype(np.float32)[:QUERIES]
    random = np.random.default_rng(1)
    with tempfile.TemporaryDirectory() as bucket:
        server = Server(arguments.server, bucket)
        client = Client(server.port)
        try:
            vectors, live = base.copy(), np.ones(len(base), bool)
            write(client, "old", np.arange(len(base)), vectors)
            for _ in range(ROUNDS):
                changed = random.choice(len(base), len(base) // 10, replace=False)
                # Between two rows: of the same kind as both, and never there twice.
                others = random.choice(len(base), (2, len(changed)))
                share = random.random((len(changed), 1), np.float32) / 4
                vectors[changed] = base[others[0]] * (1 - share) + base[others[1]] * share
                live[changed] = True
                write(client, "old", changed, vectors[changed])
                gone = random.choice(len(base), len(base) // 50, replace=False)
                live[gone] = False
                client.ask("POST", "/v2/namespaces/old", json.dumps({"deletes": gone.tolist()}))
            write(client, "new", np.flatnonzero(live), vectors[live])
            print(f"{arguments.folder.name}: {len(base)} x {base.shape[1]}", flush=True)
            for namespace, how in (("old", "changed"), ("new", "loaded afresh")):
                unmerged = json.dumps({"enabled": False})
                client.ask("PUT", f"/v1/namespaces/{namespace}/config/compaction", unmerged)
                client.ask("POST", f"/v1/namespaces/{namespace}/flush")
                told(client, namespace, queries, how)
                client.ask("POST", f"/v1/namespaces/{namespace}/compact")
                told(client, namespace, queries, f"{how}, merged")
        finally:
            server.stop()


if __name__ == "__main__":
    main()
