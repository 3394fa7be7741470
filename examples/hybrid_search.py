"""Hybrid search over paintings of the Tate, with the official turbopuffer client and a local embedding model."""

import gzip
import json
import os
import sys
from pathlib import Path

# Both libraries read these when they are imported.
os.environ["HF_HUB_DISABLE_TELEMETRY"] = "1"
os.environ["ORT_DISABLE_TELEMETRY"] = "1"

import numpy
from huggingface_hub import hf_hub_download
from onnxruntime import InferenceSession  # type: ignore[import-untyped]
from tokenizers import Tokenizer
from turbopuffer import Turbopuffer
from turbopuffer.types import Row
from turbopuffer.types.namespace_multi_query_params import Query

SAMPLE = Path(__file__).parent / "../src/server/cli/demo/tate.ndjson.gz"
MODEL = "Xenova/all-MiniLM-L6-v2"  # 23 MB, 384 dimensions
REVISION = "751bff37182d3f1213fa05d7196b954e230abad9"
EXIT_NO_MODEL = 77

try:
    tokenizer_path = hf_hub_download(MODEL, "tokenizer.json", revision=REVISION)
    model_path = hf_hub_download(MODEL, "onnx/model_quantized.onnx", revision=REVISION)
except Exception as error:
    print(f"cannot download {MODEL}: {error}", file=sys.stderr)
    sys.exit(EXIT_NO_MODEL)
tokenizer = Tokenizer.from_file(tokenizer_path).compile()
model = InferenceSession(model_path, providers=["CPUExecutionProvider"])


def embed(text: str) -> list[float]:
    """Returns the mean of the model's vectors for the tokens of a text."""
    ids = numpy.array([tokenizer.encode(text, padding=None).ids], dtype=numpy.int64)
    inputs = {"input_ids": ids, "attention_mask": numpy.ones_like(ids), "token_type_ids": numpy.zeros_like(ids)}
    token_vectors = model.run(None, inputs)[0][0]
    return [float(component) for component in token_vectors.mean(axis=0)]


client = Turbopuffer(base_url=os.environ["ELACSYM_URL"], api_key=os.environ.get("ELACSYM_API_KEY", "none"))
paintings = client.namespace("example-paintings")

with gzip.open(SAMPLE) as lines:
    works = [json.loads(line) for line in lines]
paintings.write(
    upsert_rows=[work | {"vector": embed(work["title"])} for work in works if work.get("classification") == "painting"],
    distance_metric="cosine_distance",
    schema={
        "title": {"type": "string", "full_text_search": True},
        "artist": {"type": "string", "full_text_search": True},
    },
)


def show(label: str, rows: list[Row] | None) -> list[str]:
    """Prints and returns the best three of a ranking."""
    lines = [f"{row['title']} ({row['artist']})" for row in rows or []][:3]
    print(f"  {label}:", *lines or ["nothing"], sep="\n    ")
    return lines


def search(text: str) -> tuple[list[str], list[str], list[str]]:
    """Ranks by keywords, by meaning, and by the reciprocal rank fusion of both."""
    print(text)
    attributes = ["title", "artist"]
    queries: list[Query] = [
        {
            "rank_by": ("Sum", [(name, "BM25", text) for name in attributes]),
            "limit": 10,
            "include_attributes": attributes,
        },
        {"rank_by": ("vector", "ANN", embed(text)), "limit": 10, "include_attributes": attributes},
    ]
    keywords, meaning = paintings.multi_query(queries=queries).results
    (fusion,) = paintings.multi_query(queries=queries, rerank_by=("RRF",)).results
    return show("keywords", keywords.rows), show("meaning", meaning.rows), show("fusion", fusion.rows)


# No title has this word, so only the embedding finds the dog.
keywords, meaning, fusion = search("puppy")
assert keywords == []
assert meaning[0] == fusion[0] == "Feeding Dog (Karl Weschke)"

# The keywords match the painter, and the embedding matches the subject. The fusion prefers what both found.
keywords, meaning, fusion = search("Morland farm animals")
assert fusion[0] == "Cowherd and Milkmaid (George Morland)"
assert fusion[0] not in (keywords[0], meaning[0])
