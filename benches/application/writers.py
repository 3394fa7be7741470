"""Clients that upsert blocks of rows as fast as the server takes them."""

import threading
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor

from vectors.server import NAMESPACE, Client

from .rows import BLOCK_ROWS, Rows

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
