"""Threads, signals, forks, kills, and other processes on the same store."""

import asyncio
import inspect
import signal
import socket
import threading
import time
import urllib.request

import elacsym
import pytest
import turbopuffer

EVERYTHING = {"rank_by": ("id", "asc"), "limit": 10_000, "include_attributes": True}
EMBED = {"schema": {"text": {"type": "string", "embed": "silent"}}, "distance_metric": "cosine_distance"}
WAITING_WRITE = {"upsert_rows": [{"id": 1, "text": "a"}], **EMBED}


@pytest.fixture
def silent_model():
    """A listener that never answers, and settings with it as a model: a write that embeds waits for it."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(60)
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        yield listener, {"models": [{"name": "silent", "url": url, "dims": 4}]}


def ids(ns):
    return [row.id for row in ns.query(**EVERYTHING).rows]


def test_process_and_server_see_each_others_writes_at_once(db, serve):
    _, client = serve(db.url)
    namespaces = [db.namespace("books"), client.namespace("books")]
    for id in range(40):
        writer, reader = namespaces[id % 2], namespaces[1 - id % 2]
        writer.write(upsert_rows=[{"id": id}])
        assert ids(reader) == list(range(id + 1))
        if id % 10 == 0:
            namespaces[0].flush()


def test_killed_process_loses_nothing_that_it_acknowledged(db, start, serve):
    script = """
        import elacsym, itertools, sys
        ns = elacsym.open("./data").namespace("books")
        for id in itertools.count(int(sys.argv[1])):
            ns.write(upsert_rows=[{"id": id, "vector": [id, 1]}], distance_metric="euclidean_squared")
            print(id)
            if id % 7 == 0:
                ns.compact()
    """
    _, client = serve(db.url)
    acknowledged = []
    for round in range(4):
        process = start(script, round * 1000)
        lines = [process.stdout.readline() for _ in range(8 + round * 5)]
        process.kill()
        acknowledged += map(int, lines + process.stdout.readlines())
        assert set(acknowledged) <= set(ids(client.namespace("books")))
    assert len(acknowledged) <= len(ids(db.namespace("books"))) <= len(acknowledged) + 4


def test_ctrl_c_ends_a_waiting_call_and_leaves_the_database_usable(start, silent_model):
    listener, settings = silent_model
    process = start(f"""
        import elacsym, signal
        signal.signal(signal.SIGINT, signal.default_int_handler)
        db = elacsym.open("./data", {settings})
        try:
            db.namespace("notes").write(**{WAITING_WRITE})
        except KeyboardInterrupt:
            print("interrupted", db.namespace("books").write(upsert_rows=[{{"id": 1}}]).rows_upserted)
    """)
    with listener.accept()[0]:
        process.send_signal(signal.SIGINT)
        assert process.communicate(timeout=20)[0] == "interrupted 1\n"


def test_waiting_call_leaves_the_interpreter_to_other_threads_until_its_timeout(silent_model):
    listener, settings = silent_model
    connections = []
    other = threading.Thread(target=lambda: connections.append((listener.accept()[0], time.monotonic())))
    with elacsym.open("memory://", settings) as db:
        other.start()
        with pytest.raises(elacsym.APITimeoutError, match="within 2 s"):
            db.namespace("notes").write(**WAITING_WRITE, timeout=2)
        assert len(connections) == 1


def test_child_of_a_fork_is_told_to_open_the_database_again(start):
    process = start("""
        import elacsym, os, sys, warnings
        warnings.simplefilter("ignore")
        db = elacsym.open("./data")
        db.namespace("books").write(upsert_rows=[{"id": 1}])
        if os.fork() == 0:
            try:
                db.namespace("books").write(upsert_rows=[{"id": 3}])
            except elacsym.ForkError as error:
                print(error)
            db.close()
            with elacsym.open("./data") as again:
                again.namespace("books").write(upsert_rows=[{"id": 2}])
                again.namespace("books").compact()
            sys.exit()
        print(os.wait()[1], [row.id for row in db.namespace("books").query(rank_by=("id", "asc"), limit=9).rows])
    """)
    advice, result = process.communicate(timeout=60)[0].splitlines()
    assert "call elacsym.open() in the child" in advice
    assert result == "0 [1, 2]"


def test_process_ends_without_closing_anything(start):
    process = start("""
        import elacsym, threading
        ns = elacsym.serve("./data").database.namespace("books")
        ns.write(upsert_rows=[{"id": 1}])
        def ask():
            while True:
                ns.query(rank_by=("id", "asc"), limit=1)
        threading.Thread(target=ask, daemon=True).start()
    """)
    assert (process.communicate(timeout=60)[0], process.returncode) == ("", 0)


@pytest.mark.parametrize("run", range(2))
def test_fixture_gives_each_test_an_empty_server(elacsym_server, run):
    client = turbopuffer.Turbopuffer(base_url=elacsym_server.url, api_key="any")
    assert list(client.namespaces()) == []
    client.namespace("books").write(upsert_rows=[{"id": run}])
    assert ids(elacsym_server.database.namespace("books")) == [run]


def test_server_has_the_console_and_frees_its_port():
    with elacsym.serve() as server:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"{server.url}/console") as page:
            assert b"<html" in page.read()
        with pytest.raises(elacsym.InternalServerError, match=f"cannot listen on 127.0.0.1:{server.port}"):
            elacsym.serve(port=server.port)
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", server.port))


def test_command_reports_errors_and_stops_on_ctrl_c(db, start, serve):
    wrong = start(None, "-m", "elacsym", "serve", "--lisen")
    assert ("--listen" in wrong.communicate(timeout=60)[0], wrong.returncode) == (True, 2)
    process, _ = serve(db.url)
    process.send_signal(signal.SIGINT)
    assert process.wait(60) == 0


def test_async_namespace_has_every_call():
    calls = [name for name in vars(elacsym.Namespace) if not name.startswith("_")]
    assert [name for name in calls if not inspect.iscoroutinefunction(getattr(elacsym.AsyncNamespace, name))] == []


def test_async_calls_run_beside_one_that_waits_until_it_is_cancelled(silent_model):
    listener, settings = silent_model

    async def main():
        async with elacsym.open_async("memory://", settings) as db:
            waiting = asyncio.create_task(db.namespace("notes").write(**WAITING_WRITE))
            connection, _ = await asyncio.to_thread(listener.accept)
            ns = db.namespace("books")
            await asyncio.gather(*(ns.write(upsert_rows=[{"id": id}]) for id in range(100)))
            assert len((await ns.query(**EVERYTHING)).rows) == 100
            await db.namespace("copy").copy_from(source_namespace="books")
            assert [summary.id async for summary in db.namespaces(page_size=1)] == ["books", "copy"]
            waiting.cancel()
            with pytest.raises(asyncio.CancelledError):
                await waiting
            # The call itself has ended once it hangs up on the model.
            connection.settimeout(20)
            while await asyncio.to_thread(connection.recv, 65536):
                pass
        with pytest.raises(elacsym.ClosedError):
            await ns.exists()

    asyncio.run(main())
