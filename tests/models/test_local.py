"""The default model in the server, beside sentence-transformers and ONNX Runtime."""

import json
import os
import time
from pathlib import Path

import numpy as np
import onnxruntime
from huggingface_hub import hf_hub_download
from processes import BINARY, Server, eventually
from references import EMBEDDER, EMBEDDER_ONNX, data_file, records
from sentence_transformers import SentenceTransformer

MODEL = "local/all-MiniLM-L6-v2"
NAMESPACE = "/v2/namespaces/texts"


def serve(processes, environment, *flags):
    return Server(processes.start([BINARY, "serve", "--listen=127.0.0.1:0", "--embed", *flags], environment))


def cpu_seconds(process):
    fields = Path(f"/proc/{process.pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def onnx_runtime_seconds(tokenizer, texts):
    """The lesser CPU time of single texts and of batches of similar length."""
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    session = onnxruntime.InferenceSession(hf_hub_download(EMBEDDER_ONNX, "onnx/model.onnx"), options)
    texts, times = sorted(texts, key=lambda text: len(tokenizer.tokenize(text))), []
    for size in [1, 16]:
        began = time.process_time()
        for start in range(0, len(texts), size):
            batch = texts[start : start + size]
            session.run(
                None, dict(tokenizer(batch, padding=True, truncation=True, max_length=256, return_tensors="np"))
            )
        times.append(time.process_time() - began)
    return min(times)


def test_vectors_agree_with_sentence_transformers_within_twice_the_cpu_of_onnx_runtime(request, processes, hub_access):
    sentences = records(data_file(request.node.name, "ELACSYM_DATA_SENTENCES", "sentences.ndjson.gz"))
    abstracts = records(data_file(request.node.name, "ELACSYM_DATA_CRANFIELD", "corpus.ndjson.gz"))
    texts = [row["text"] for row in sentences[:: len(sentences) // 900][:900]]
    texts += [f"{one['text']} {other['text']}" for one, other in zip(abstracts[:100], abstracts[100:], strict=False)]
    reference = SentenceTransformer(EMBEDDER)
    n_long = sum(len(reference.tokenizer.tokenize(text)) > 256 for text in texts)
    assert len(texts) == 1_000 and n_long > 50

    server = serve(processes, hub_access)
    schema = {"text": {"type": "string", "embed": MODEL}}
    server.post(NAMESPACE, {"schema": schema, "upsert_rows": [{"id": 0, "text": "loads the model"}]})
    rows, began = [{"id": id, "text": text} for id, text in enumerate(texts)], cpu_seconds(server.process)
    for start in range(0, len(rows), 100):
        server.post(NAMESPACE, {"upsert_rows": rows[start : start + 100]})
    seconds, peer_seconds = cpu_seconds(server.process) - began, onnx_runtime_seconds(reference.tokenizer, texts)

    query = {"rank_by": ["id", "asc"], "limit": 1_000, "include_attributes": ["embed_text"]}
    found = np.array([row["embed_text"] for row in server.post(f"{NAMESPACE}/query", query)["rows"]])
    cosines = (found * reference.encode(texts, normalize_embeddings=True)).sum(axis=1) / np.linalg.norm(found, axis=1)
    print(f"\nlowest cosine {cosines.min():.6f}, with {n_long} texts cut")
    print(f"CPU {seconds:.1f} s, ONNX Runtime {peer_seconds:.1f} s")
    assert cosines.min() >= 0.999, texts[cosines.argmin()]
    assert seconds <= 2 * peer_seconds


def test_question_of_the_demo_is_answered_by_meaning_alone(processes, hub_access):
    server = serve(processes, hub_access, "--demo")
    eventually(lambda: "in a browser" in server.log())
    query = json.loads(next(line for line in server.log().splitlines() if '"semantic"' in line).split("'")[-2])

    def titles(options):
        body = query | {"search": query["search"] | options}
        return [row["title"] for row in server.post("/v2/namespaces/tate/query", body)["rows"]]

    # Only the stop word of the question occurs in the demo.
    content_words = query["search"]["query"].replace(" and ", " ")
    assert titles({"query": content_words, "semantic": 0, "typos": False}) == []
    assert "Melancholy" not in titles({"semantic": 0})
    assert "Melancholy" in titles({})
