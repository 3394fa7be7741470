"""A proxy that passes so many requests a second and answers the rest with `SlowDown`.

It parses no more of HTTP than the lengths, since it must be much faster than its limit.
"""

import asyncio
import bisect
import re
import threading
import time

REFUSAL_BODY = b"<Error><Code>SlowDown</Code></Error>"
REFUSAL = b"HTTP/1.1 503 Slow Down\r\ncontent-length: %d\r\n\r\n%s" % (len(REFUSAL_BODY), REFUSAL_BODY)
CONTENT_LENGTH = re.compile(rb"\r\ncontent-length: *(\d+)", re.IGNORECASE)


def most_within(times, seconds):
    """The largest number of these ascending times in any span of that length."""
    return max(bisect.bisect_left(times, start + seconds) - index for index, start in enumerate(times))


async def copy_answers(store_reader, client_writer):
    try:
        while data := await store_reader.read(1 << 18):
            client_writer.write(data)
            await client_writer.drain()
    except ConnectionError:
        pass  # A client may give up a read.
    finally:
        client_writer.close()


class Limiter:
    """A token bucket. The burst is part of the limit, so that no span of a second has more than `per_second`."""

    def __init__(self, upstream, per_second, burst):
        self.upstream = upstream
        self.refill_per_second = per_second - burst
        self.burst = burst
        self.tokens = burst
        self.refilled_at = time.monotonic()
        self.passed = []
        self.refused = []

    def __enter__(self):
        is_listening = threading.Event()
        self.thread = threading.Thread(target=asyncio.run, args=(self.listen(is_listening),))
        self.thread.start()
        assert is_listening.wait(30)
        return self

    def __exit__(self, *_):
        self.loop.call_soon_threadsafe(self.is_over.set)
        self.thread.join()

    async def listen(self, is_listening):
        self.loop = asyncio.get_running_loop()
        self.is_over = asyncio.Event()
        listener = await asyncio.start_server(self.serve_connection, "127.0.0.1", 0, backlog=1_024)
        self.address = f"127.0.0.1:{listener.sockets[0].getsockname()[1]}"
        is_listening.set()
        await self.is_over.wait()
        listener.close()

    def admits(self):
        now = time.monotonic()
        self.tokens = min(self.burst, self.tokens + (now - self.refilled_at) * self.refill_per_second)
        self.refilled_at = now
        if self.tokens < 1:
            self.refused.append(now)
            return False
        self.tokens -= 1
        self.passed.append(now)
        return True

    async def serve_connection(self, client_reader, client_writer):
        """A client sends its next request only after an answer, so refusals and the store's answers never mix."""
        store_reader, store_writer = await asyncio.open_connection(*self.upstream.split(":"))
        answers = asyncio.create_task(copy_answers(store_reader, client_writer))
        try:
            while True:
                head = await client_reader.readuntil(b"\r\n\r\n")
                length = CONTENT_LENGTH.search(head)
                body = await client_reader.readexactly(int(length[1]) if length else 0)
                if self.admits():
                    store_writer.write(head + body)
                else:
                    client_writer.write(REFUSAL)
        except (asyncio.IncompleteReadError, asyncio.CancelledError, ConnectionError):
            pass  # The client has closed the connection, or the proxy ends.
        finally:
            answers.cancel()
            store_writer.close()
            client_writer.close()
