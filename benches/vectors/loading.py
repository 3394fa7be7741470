"""The ways to give rows to a server, from the same batches that peers get."""

import binascii
import importlib
import itertools
import json
from collections.abc import Iterator, Mapping
from typing import Any

import numpy as np
from numpy.typing import NDArray

from .datasets import Integers, Vectors
from .server import ADMIN, Client

BATCH = 10_000

Batch = dict[str, NDArray[Any]]


def batches(base: Vectors, attributes: Mapping[str, Integers]) -> Iterator[Batch]:
    for start in range(0, len(base), BATCH):
        yield batch_of(base, attributes, start, min(start + BATCH, len(base)))


def batch_of(base: Vectors, attributes: Mapping[str, Integers], start: int, end: int) -> Batch:
    columns = {name: values[start:end] for name, values in attributes.items()}
    return {"id": np.arange(start, end), "vector": base[start:end], **columns}


def written(batch: Batch, metric: str, schema: Mapping[str, object] | None = None) -> bytes:
    """Encodes the body of an ordinary write."""
    body = {
        "distance_metric": metric,
        "schema": {"vector": {"type": f"[{batch['vector'].shape[1]}]f32", "ann": True}, **(schema or {})},
        "upsert_columns": {name: values.tolist() for name, values in batch.items() if name != "vector"},
    }
    # Base64 needs no escapes: to have them looked for takes longer than to encode.
    vectors = np.ascontiguousarray(batch["vector"], np.float32)
    texts = b'","'.join(binascii.b2a_base64(vector.data, newline=False) for vector in vectors)
    return b'%s,"vector":["%s"]}}' % (json.dumps(body).encode().removesuffix(b"}}"), texts)


def arrow(batch: Batch) -> Any:
    pyarrow = importlib.import_module("pyarrow")
    vectors = pyarrow.FixedSizeListArray.from_arrays(batch["vector"].reshape(-1), batch["vector"].shape[1])
    return pyarrow.record_batch({**batch, "vector": vectors})


def load_in_bulk(client: Client, base: Vectors, attributes: Mapping[str, Integers], metric: str) -> None:
    stream_in_bulk(client, batches(base, attributes), len(base), metric)


def stream_in_bulk(client: Client, rows: Iterator[Batch], count: int, metric: str) -> None:
    """Sends all rows as one Arrow stream."""
    first = next(rows)
    schema = arrow(first).schema
    path = f"{ADMIN}/bulk?format=arrow&distance_metric={metric}"
    client.socket.sendall(f"POST {path} HTTP/1.1\r\nhost: localhost\r\ntransfer-encoding: chunked\r\n\r\n".encode())
    with importlib.import_module("pyarrow").ipc.new_stream(client, schema) as stream:
        for batch in itertools.chain([first], rows):
            stream.write_batch(arrow(batch))
    client.socket.sendall(b"0\r\n\r\n")
    status, text = client.receive()
    assert status == 200 and json.loads(text)["rows_upserted"] == count, text
