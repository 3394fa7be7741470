"""The same calls for asyncio. Each waits on a thread without the GIL, and cancelling its task ends it."""

import functools
import os
import threading
from collections.abc import AsyncIterator, Callable, Coroutine, Generator
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Concatenate, ParamSpec, Self, TypeVar

from . import _native
from ._database import Database, Location, Settings, to_url
from ._errors import ClosedError, ForkError
from ._namespace import Namespace
from .results import NamespacePage
from .types import NamespaceSummary

P = ParamSpec("P")
T = TypeVar("T")

# Calls in flight. Far more than the cores, since concurrent writes share commits and cold queries mostly wait.
THREADS_MAX = 256


async def run(threads: ThreadPoolExecutor, function: Callable[[], T]) -> T:
    import asyncio

    cancellation = _native.Cancellation()
    try:
        return await asyncio.get_running_loop().run_in_executor(threads, cancellation.run, function)
    except asyncio.CancelledError:
        cancellation.cancel()
        raise


def awaitable(
    method: Callable[Concatenate[Namespace, P], T],
) -> Callable[Concatenate["AsyncNamespace", P], Coroutine[Any, Any, T]]:
    @functools.wraps(method)
    async def call(self: "AsyncNamespace", /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await self._database._run(lambda database: method(database.namespace(self.id), *args, **kwargs))

    return call


class AsyncNamespace:
    """A `Namespace` whose calls are awaited."""

    def __init__(self, database: "AsyncDatabase", name: str) -> None:
        self._database = database
        self.id = name

    def __repr__(self) -> str:
        return f"AsyncNamespace({self.id!r})"

    write = awaitable(Namespace.write)
    load = awaitable(Namespace.load)
    query = awaitable(Namespace.query)
    multi_query = awaitable(Namespace.multi_query)
    query_many = awaitable(Namespace.query_many)
    explain_query = awaitable(Namespace.explain_query)
    recall = awaitable(Namespace.recall)
    schema = awaitable(Namespace.schema)
    update_schema = awaitable(Namespace.update_schema)
    metadata = awaitable(Namespace.metadata)
    update_metadata = awaitable(Namespace.update_metadata)
    exists = awaitable(Namespace.exists)
    delete_all = awaitable(Namespace.delete_all)
    hint_cache_warm = awaitable(Namespace.hint_cache_warm)
    stats = awaitable(Namespace.stats)
    flush = awaitable(Namespace.flush)
    compact = awaitable(Namespace.compact)
    branch_from = awaitable(Namespace.branch_from)
    copy_from = awaitable(Namespace.copy_from)
    start_copy_from = awaitable(Namespace.start_copy_from)
    poll_copy_from = awaitable(Namespace.poll_copy_from)
    merge = awaitable(Namespace.merge)
    create_snapshot = awaitable(Namespace.create_snapshot)
    snapshots = awaitable(Namespace.snapshots)
    restore_snapshot = awaitable(Namespace.restore_snapshot)
    delete_snapshot = awaitable(Namespace.delete_snapshot)
    history = awaitable(Namespace.history)
    undo = awaitable(Namespace.undo)
    erase = awaitable(Namespace.erase)
    embeddings = awaitable(Namespace.embeddings)
    add_embedding = awaitable(Namespace.add_embedding)
    update_embedding = awaitable(Namespace.update_embedding)
    compare_embedding = awaitable(Namespace.compare_embedding)
    delete_embedding = awaitable(Namespace.delete_embedding)
    to_iceberg = awaitable(Namespace.to_iceberg)


class AsyncNamespacePages:
    """Awaiting it gives the first page, and `async for` all namespaces."""

    def __init__(self, database: "AsyncDatabase", first_page: Callable[[Database], NamespacePage]) -> None:
        self._database, self._first_page = database, first_page

    def __await__(self) -> Generator[Any, None, NamespacePage]:
        return self._database._run(self._first_page).__await__()

    async def __aiter__(self) -> AsyncIterator[NamespaceSummary]:
        page = await self
        while True:
            for summary in page.namespaces:
                yield summary
            if not page.has_next_page():
                return
            page = await run(self._database._threads, page.get_next_page)


class AsyncDatabase:
    """A `Database` whose calls are awaited. It opens its store when it is first used."""

    def __init__(self, location: Location, settings: Settings = None) -> None:
        self.url = to_url(location)
        self._settings = settings
        self._threads = ThreadPoolExecutor(THREADS_MAX, "elacsym-call")
        self._lock = threading.Lock()
        self._database: Database | None = None
        self._is_closed = False
        self._process_id = os.getpid()

    def __repr__(self) -> str:
        return f"AsyncDatabase({self.url!r})"

    def _open(self) -> Database:
        with self._lock:
            if self._database is None:
                if self._is_closed:
                    raise ClosedError("the database is closed: open it again")
                self._database = Database(self.url, self._settings)
            return self._database

    def _close(self) -> None:
        with self._lock:
            if self._database is not None:
                self._database.close()

    async def _run(self, function: Callable[[Database], T]) -> T:
        if self._is_closed:
            raise ClosedError("the database is closed: open it again")
        if os.getpid() != self._process_id:
            raise ForkError("this database was opened before a fork: call elacsym.open_async() in the child")
        return await run(self._threads, lambda: function(self._open()))

    async def __aenter__(self) -> Self:
        await self._run(lambda _: None)
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        was_closed, self._is_closed = self._is_closed, True
        if not was_closed and os.getpid() == self._process_id:
            await run(self._threads, self._close)
            self._threads.shutdown(wait=False)

    def namespace(self, namespace: str) -> AsyncNamespace:
        return AsyncNamespace(self, namespace)

    def namespaces(
        self, *, prefix: str | None = None, cursor: str | None = None, page_size: int | None = None
    ) -> AsyncNamespacePages:
        first_page = functools.partial(Database.namespaces, prefix=prefix, cursor=cursor, page_size=page_size)
        return AsyncNamespacePages(self, first_page)

    async def aliases(self) -> dict[str, str]:
        return await self._run(Database.aliases)

    async def set_alias(self, alias: str, namespace: str, *, if_namespace: str | None = None) -> str | None:
        return await self._run(lambda database: database.set_alias(alias, namespace, if_namespace=if_namespace))

    async def delete_alias(self, alias: str) -> None:
        await self._run(lambda database: database.delete_alias(alias))

    async def request(self, method: str, path: str, body: object = None, *, timeout: float | None = None) -> Any:
        return await self._run(lambda database: database.request(method, path, body, timeout=timeout))


def open_async(location: Location, settings: Settings = None) -> AsyncDatabase:
    """Like `open`, for `async with`."""
    return AsyncDatabase(location, settings)
