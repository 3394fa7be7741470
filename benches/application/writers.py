"""Clients that upsert blocks of rows as fast as the server takes them."""

import contextlib
import itertools
import threading
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from multiprocessing.connection import Connection
from typing import Any

from vectors.processes import started
from vectors.server import NAMESPACE, Client

from .rows import BLOCK_ROWS, Rows, Shape

CLIENTS = 4


def write(port: int, rows: Rows, blocks: Iterable[int]) -> int:
    """Returns the number of rows written."""
    remaining, lock = iter(blocks), threading.Lock()

    def next_block() -> int | None:
        with lock:
            return next(remaining, None)

    def one_client(_: int) -> int:
        client, count = Client(port), 0
        with client.socket:
            while (number := next_block()) is not None:
                client.exchange("POST", NAMESPACE, rows.upsert(rows.block(number)))
                count += BLOCK_ROWS
        return count

    with ThreadPoolExecutor(CLIENTS) as pool:
        return sum(pool.map(one_client, range(CLIENTS)))


def blocks_of(start: int, count: int) -> range:
    return range(start // BLOCK_ROWS, (start + count) // BLOCK_ROWS)


def write_until_told(pipe: "Connection[Any, Any]", port: int, shape: Shape, start: int) -> None:
    rows = Rows(shape)
    pipe.send("ready")
    pipe.send(write(port, rows, itertools.takewhile(lambda _: not pipe.poll(), itertools.count(start // BLOCK_ROWS))))


@contextlib.contextmanager
def writing(port: int, shape: Shape, start: int) -> Iterator[Callable[[], int]]:
    """Writes new rows from another process, since threads of this one would delay its queries.

    Yields a function that ends the writes and returns the number of rows.
    """
    process, pipe = started(write_until_told, port, shape, start)

    def finish() -> int:
        pipe.send("stop")
        return int(pipe.recv())

    try:
        pipe.recv()
        yield finish
    finally:
        process.terminate()
        process.join()
