"""A loopback proxy that delays requests and counts them, whatever the server reports of itself.

It relays bytes, and parses only the first line of a request. An HTTP/1.1 client waits for one answer before it asks
again on a connection, so a request begins with the first bytes that it sends after an answer.
"""

import asyncio
import contextlib
import math
import threading
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Literal

CHUNK = 1 << 20

# As a store bills them: a HEAD is a GET, and each step of a multipart upload a PUT.
Kind = Literal["GET", "LIST", "PUT", "DELETE"]


@dataclass(frozen=True)
class Reads:
    """What a query asked of the store."""

    round_trips: float
    requests: float
    size: float


@dataclass
class Exchange:
    kind: Kind
    began: float
    # When the latest bytes of the answer came.
    ended: float = math.inf
    size: int = 0
    request_size: int = 0


def kind_of(request: bytes) -> Kind:
    method, _, target = request[: request.find(b"\r")].partition(b" ")
    if method == b"DELETE" or b"?delete" in target:
        return "DELETE"
    if method in (b"PUT", b"POST"):
        return "PUT"
    return "LIST" if b"list-type=" in target else "GET"


def longest_chain(exchanges: Iterable[Exchange]) -> int:
    """Counts the most exchanges that each began after the one before had ended."""
    count, end = 0, -math.inf
    for exchange in sorted(exchanges, key=lambda exchange: exchange.ended):
        if exchange.size and exchange.began >= end:
            count, end = count + 1, exchange.ended
    return count


class Proxy:
    def __init__(self, store_port: int, delay_seconds: float) -> None:
        self.store_port, self.delay_seconds = store_port, delay_seconds
        self.write_delay_seconds = delay_seconds
        self.exchanges: list[Exchange] = []
        self.loop = asyncio.new_event_loop()
        # A cold query opens hundreds of connections at once, and one that is dropped waits for a second.
        listening = asyncio.start_server(self.relay, "127.0.0.1", 0, backlog=4096)
        self.listener = self.loop.run_until_complete(listening)
        self.port: int = self.listener.sockets[0].getsockname()[1]
        self.thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self.thread.start()

    async def delay(self, request: bytes) -> None:
        await asyncio.sleep(self.write_delay_seconds if request.startswith(b"PUT") else self.delay_seconds)

    async def relay(self, from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        try:
            from_store, to_store = await asyncio.open_connection("127.0.0.1", self.store_port, limit=CHUNK)
        except ConnectionError:
            to_client.close()
            return
        current: Exchange | None = None

        async def requests() -> None:
            nonlocal current
            with contextlib.closing(to_store), contextlib.suppress(ConnectionError):
                while chunk := await from_client.read(CHUNK):
                    if current is None or current.size:
                        current = Exchange(kind_of(chunk), time.monotonic())
                        self.exchanges.append(current)
                        await self.delay(chunk)
                    current.request_size += len(chunk)
                    to_store.write(chunk)
                    await to_store.drain()

        async def answers() -> None:
            with contextlib.closing(to_client), contextlib.suppress(ConnectionError):
                while chunk := await from_store.read(CHUNK):
                    if current:
                        current.ended, current.size = time.monotonic(), current.size + len(chunk)
                    to_client.write(chunk)
                    await to_client.drain()

        await asyncio.gather(requests(), answers())

    @contextlib.contextmanager
    def without_delay(self) -> Iterator[None]:
        delays = self.delay_seconds, self.write_delay_seconds
        self.delay_seconds = self.write_delay_seconds = 0
        try:
            yield
        finally:
            self.delay_seconds, self.write_delay_seconds = delays

    def reset(self) -> None:
        """Waits for a gap in the requests, such as after a server's start, and counts from there."""
        for _ in range(100):
            self.exchanges = []
            time.sleep(0.1 + 2 * self.delay_seconds)
            if not self.exchanges:
                return
        raise TimeoutError("proxy: expected a gap in the requests of an idle server, found none")

    def reads(self) -> Reads:
        """Sums up the requests since the reset. Bytes are those of the answers so far, with their headers."""
        exchanges = list(self.exchanges)
        return Reads(longest_chain(exchanges), len(exchanges), sum(exchange.size for exchange in exchanges))

    def close(self) -> None:
        async def drain() -> None:
            self.listener.close()
            if relays := asyncio.all_tasks() - {asyncio.current_task()}:
                await asyncio.wait(relays, timeout=5)

        asyncio.run_coroutine_threadsafe(drain(), self.loop).result()
        self.loop.call_soon_threadsafe(self.loop.stop)
        self.thread.join()
        self.loop.close()
