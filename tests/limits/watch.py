"""Sends one request, and judges what it does to the server and to another namespace."""

import itertools
import json
import time
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, closing
from dataclasses import dataclass
from threading import Event

from node import CORES, IS_PROMPT, LIMIT_MIB
from transports import connect, exchange_on, sender

BYSTANDER = "bystander"
# The allowance of a computation and the budget of bodies and replies are each a quarter of the limit. An eighth is for
# caches, and for what is allocated between two checkpoints.
GROWTH_MIB_MAX = LIMIT_MIB * 5 // 8
# CPU time after the answer or the timeout. An unoptimized build takes seconds for steps that are linear in one row.
LATE_SECONDS_MAX = 1 if IS_PROMPT else 15
# A write that has been accepted is committed and indexed, whatever becomes of its request.
WRITE_FACTOR = 3
# On busy cores, a delay counts in the CPU time that the server has spent meanwhile.
DELAY_SECONDS_MAX = 1 if IS_PROMPT else 15
PAUSE_SECONDS = 0.02
QUERY_PAUSE_SECONDS = 0.05
NUMBERS = itertools.count(2)


@dataclass
class Outcome:
    status: int | None = None
    reply: str = ""
    fault: str | None = None
    peak_mib: int = 0
    growth_mib: int = 0
    late_seconds: float = 0
    delay_seconds: float = 0


def search(connection):
    # A new number keeps the result cache from answering.
    query = {"search": "calm", "filters": ["id", "NotEq", next(NUMBERS)], "limit": 1}
    return exchange_on(connection, f"POST /v2/namespaces/{BYSTANDER}/query", json.dumps(query))


class Bystander:
    """Repeats a small query of another namespace."""

    def __init__(self, node):
        # A new connection would avoid a busy event loop, so these are open before the request.
        self.connections = [connect(node.port) for _ in range(2 * len(CORES))]
        self.clock = time.monotonic if IS_PROMPT else node.cpu_seconds
        self.asked_at = None
        self.longest_seconds = 0
        self.is_done = Event()

    def run(self):
        with ExitStack() as stack:
            for connection in self.connections:
                stack.enter_context(closing(connection))
            for connection in itertools.cycle(self.connections):
                self.asked_at = self.clock()
                while (answer := search(connection))[0] == 503:
                    time.sleep(PAUSE_SECONDS)
                self.longest_seconds = self.delay_seconds()
                self.asked_at = None
                assert answer[0] == 200 and '"id":1' in answer[1], answer
                if self.is_done.wait(QUERY_PAUSE_SECONDS):
                    return

    def delay_seconds(self):
        asked_at = self.asked_at
        return max(self.longest_seconds, 0 if asked_at is None else self.clock() - asked_at)


def watch(node, example, namespace):
    """Ends the server at the first fault, since the work of a fault may take hours."""
    send = sender(node, example, namespace)
    bystander = Bystander(node)
    outcome = Outcome()
    node.reset_peak()
    with ThreadPoolExecutor(2) as threads:
        start_mib = node.peak_mib()
        request = threads.submit(send)
        queries = threads.submit(bystander.run)
        try:
            follow(node, example, request, bystander, outcome, start_mib)
            bystander.is_done.set()
            if not outcome.fault and outcome.status is None:
                outcome.fault = judge_answers(node, request, queries, outcome)
        finally:
            bystander.is_done.set()
            # An operation that seems to rest may only wait, and its later CPU time must not count for another request.
            if outcome.fault or not request.done() or has_begun_operation(request):
                node.kill()
    return outcome


def follow(node, example, request, bystander, outcome, start_mib):
    """Measures until the request has its answer and the server rests, or until a bound is passed."""
    deadline = time.monotonic() + node.timeout_seconds
    late_seconds_max = LATE_SECONDS_MAX * (1 if example.is_read else WRITE_FACTOR)
    cpu_at_end = None
    idle_looks = 0
    # One look can fall between two steps.
    while idle_looks < 2 and not outcome.fault:
        if request.done():
            time.sleep(PAUSE_SECONDS / 4)
        wait([request], PAUSE_SECONDS)
        if not node.is_alive():
            outcome.fault = f"the server ended: {node.process.log.read_text()[-300:]}"
            return
        if cpu_at_end is None and (request.done() or time.monotonic() > deadline):
            cpu_at_end = node.cpu_seconds()
        outcome.peak_mib = max(outcome.peak_mib, node.peak_mib())
        outcome.growth_mib = outcome.peak_mib - start_mib
        outcome.late_seconds = 0 if cpu_at_end is None else node.cpu_seconds() - cpu_at_end
        outcome.delay_seconds = bystander.delay_seconds()
        if outcome.peak_mib > LIMIT_MIB or outcome.growth_mib > GROWTH_MIB_MAX:
            outcome.fault = "too much memory"
        elif outcome.delay_seconds > DELAY_SECONDS_MAX:
            outcome.fault = "another namespace waits"
        elif outcome.late_seconds > late_seconds_max:
            if has_begun_operation(request):
                # An operation may take any time.
                outcome.status, outcome.reply = request.result()
                return
            outcome.fault = "the work outlives its request"
        idle_looks = idle_looks + 1 if request.done() and node.is_idle() else 0


def has_begun_operation(request):
    return request.done() and not request.exception() and request.result()[0] == 202


def judge_answers(node, request, queries, outcome):
    if request.exception():
        return f"no answer: {request.exception()!r}"
    outcome.status, outcome.reply = request.result()
    if outcome.status >= 500 and outcome.status != 503:
        return "an internal error"
    if queries.exception():
        return f"another namespace fails: {queries.exception()!r}"
    return None if node.is_alive() else "the server ended"
