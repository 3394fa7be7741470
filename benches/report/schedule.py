"""The order of the parts. Whatever gives a figure of CPU runs alone; the rest overlaps, to keep the cores busy."""

import contextlib
import os
from collections.abc import Callable, Iterator
from functools import partial

from service.deployment import STORES

from . import machine, of_operations
from .background import beside
from .figures import COLD_STATES
from .journal import Journal
from .of_application import Application, build_peers
from .of_vectors import HISTORIES, Passages, build_history
from .plan import Plan


def measure(plan: Plan, journal: Journal) -> Iterator[str]:
    """Names each stage as it ends."""
    journal.run("machine", machine.describe, timed=False)
    with contextlib.ExitStack() as stack:
        application, passages = Application(plan), Passages(plan, stack)
        journal.run("application-load", application.load)
        journal.run("vectors-load", passages.builds)
        yield "The loads have ended."

        jobs: list[Callable[[], None]] = []
        if journal.lacks("application-warm"):
            jobs.append(partial(build_peers, plan))
        if journal.lacks("vectors-histories"):
            jobs += [partial(build_history, plan, name) for name in HISTORIES]
        # First queries are counted, not timed, and mostly wait for the delay.
        with beside(jobs):
            for state in COLD_STATES:
                journal.run(f"application-{state}", partial(application.cold, state), timed=False)
            journal.run("vectors-merges", passages.merge, timed=False)
            journal.run("vectors-cold", passages.cold, timed=False)
        # Else the kernel writes the builds out during the rounds.
        os.sync()
        yield "The first queries and the other builds have ended."

        journal.run("application-warm", application.warm)
        journal.run("application-tail", application.tail)
        journal.run("latency", partial(of_operations.latencies, application))
        yield "The application has ended."

        def beside_faiss(part: Callable[[float], object]) -> Callable[[], object]:
            return lambda: part(journal.figures("vectors-warm")[0]["recall"])

        journal.run("vectors-warm", passages.warm)
        journal.run("vectors-filters", beside_faiss(passages.filters))
        journal.run("vectors-caches", beside_faiss(passages.caches))
        journal.run("vectors-writes", passages.writes)
        journal.run("vectors-histories", passages.histories)
        journal.run("vectors-just-loaded", beside_faiss(passages.just_loaded))
        yield "The vectors have ended."

    # For the clients beside the queries, whose idle threads would spin on the server's cores.
    os.environ["OPENBLAS_NUM_THREADS"] = "1"
    for store in STORES:
        journal.run(f"service-{store}", partial(of_operations.beside_other_work, plan, store))
    # PostgreSQL detaches itself, so the check for idle cores would count its CPU as that of other processes.
    journal.run("service-postgres", partial(of_operations.beside_postgres, plan), timed=False)
    journal.run("service-limits", partial(of_operations.under_limits, plan))
    yield "The queries beside other work have ended."

    journal.run("bill", partial(of_operations.bill, plan))
    yield "The namespaces have ended."
