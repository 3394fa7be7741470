"""Rounds in which a new parent uses a database and forks, and its children open their own.

Arguments: what the parent does, the number of rounds, and a folder. Prints what went wrong.
"""

import os
import shutil
import signal
import sys
import threading
import traceback
import warnings

import elacsym

N_OPENINGS, N_BUSY_WRITES, CHILD_SECONDS = 3, 4, 60
EVERYTHING = {"rank_by": ("id", "asc"), "limit": 100}


def has_written(folder, settings=None):
    database = elacsym.open(folder, settings)
    database.namespace("books").write(upsert_rows=[{"id": 0}])
    return database


def has_closed(folder):
    has_written(folder).close()


def is_working(folder, settings=None):
    """Forks while other threads take locks, allocate and log."""
    database = has_written(folder, settings)
    n_working = threading.Semaphore(0)

    def work(id):
        ns = database.namespace("busy")
        for _ in range(N_BUSY_WRITES):
            ns.write(upsert_rows=[{"id": id, "text": "word " * 500}])
            ns.query(**EVERYTHING)
            n_working.release()
            ns.flush()

    for id in range(3):
        threading.Thread(target=work, args=[id], daemon=True).start()
    n_working.acquire()
    return database


def is_logging(folder):
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stderr.fileno())
    return is_working(folder, {"log.level": "trace"})


def is_serving(folder):
    server = elacsym.serve(folder)
    server.database.namespace("books").write(upsert_rows=[{"id": 0}])
    return server


PARENTS = {parent.__name__: parent for parent in (has_written, has_closed, is_working, is_logging, is_serving)}


def run_child(folder, id):
    # Unlike a handler in Python, the default action also ends a call that never returns.
    signal.alarm(CHILD_SECONDS)
    for _ in range(N_OPENINGS):
        with elacsym.open(folder) as database:
            ns = database.namespace("books")
            ns.write(upsert_rows=[{"id": id}])
            assert id in [row.id for row in ns.query(**EVERYTHING).rows]


def run_parent(parent, folder):
    signal.alarm(2 * CHILD_SECONDS)
    opened = PARENTS[parent](f"{folder}/shared")
    children = [start(run_child, f"{folder}/shared", 1), start(run_child, f"{folder}/other", 2)]
    for child in children:
        wait(child)
    del opened


def start(function, *arguments):
    if process := os.fork():
        return process
    try:
        function(*arguments)
    except BaseException:
        print(traceback.format_exc(), flush=True)
    os._exit(0)


def wait(process):
    if status := os.waitstatus_to_exitcode(os.waitpid(process, 0)[1]):
        print(f"a process ended by {signal.Signals(-status).name}", flush=True)


def main(parent, n_rounds, folder):
    warnings.simplefilter("ignore", DeprecationWarning)
    # This process opens nothing, so each parent begins as a new program does.
    for _ in range(int(n_rounds)):
        wait(start(run_parent, parent, folder))
        shutil.rmtree(folder)


if __name__ == "__main__":
    main(*sys.argv[1:])
