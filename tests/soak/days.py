"""Days within minutes: a wall clock that servers and store share, and the store's faults.

The servers read the clock through libfaketime. Their monotonic clocks are left alone, so timeouts and intervals last as
long as they say.
"""

import random
import re
import sys
import threading
import time
from collections import Counter, deque
from datetime import UTC, datetime
from pathlib import Path

from proxy import Proxy

HOUR_SECONDS = 3_600
DAY_SECONDS = 24 * HOUR_SECONDS
# Shorter than every grace period, so that none begins and ends in one step.
STEP_SECONDS = 40 * 60
# The share of the requests that get no answer while the store is flaky.
UNANSWERED_SHARE = 0.02
# Outlasts the first two deadlines of a request.
SILENCE_SECONDS = 3.5
# More than every grace period.
DATE_ERROR_SECONDS = 2 * DAY_SECONDS
# The store goes through these in each quarter of a run, so that quarters can be compared.
PHASES = [None, "date ahead", None, "flaky", None, "date behind", None, "silent", None, None]


class WallClock:
    """Runs like the machine's clock, and steps ahead on demand."""

    def __init__(self, folder):
        self.file = folder / "faketime"
        self.offset = 0
        self.step(0)

    def now(self):
        return time.time() + self.offset

    def step(self, seconds=STEP_SECONDS):
        draft = self.file.with_suffix(".new")
        draft.write_text(f"+{self.offset + seconds}\n")
        draft.replace(self.file)
        self.offset += seconds

    def environment(self):
        """The variables of a server that reads this clock."""
        libraries = list(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
        assert libraries, "libfaketime was not found: see docs/testing.md, Soak"
        return {
            "LD_PRELOAD": str(libraries[0]),
            "FAKETIME_TIMESTAMP_FILE": str(self.file),
            "FAKETIME_NO_CACHE": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            "NO_FAKE_STAT": "1",
        }


def remove_shared_memory(process):
    """Removes what libfaketime leaves behind when a process is killed."""
    for name in ("faketime_shm", "sem.faketime_sem"):
        Path(f"/dev/shm/{name}_{process.pid}").unlink(missing_ok=True)


class DatedStore(Proxy):
    """Dates MinIO's objects and responses by a wall clock, which MinIO cannot read, and injects each phase's fault."""

    def __init__(self, upstream, clock, seed):
        super().__init__(upstream)
        self.address = self.url.removeprefix("http://")
        self.clock = clock
        self.draw = random.Random(seed)
        self.phase = None
        self.phase_began_at = 0
        self.faults = Counter()
        self.seen = deque(maxlen=0)
        self.quirk = self.relay

    def enter(self, phase):
        if phase != self.phase:
            self.phase_began_at = time.monotonic()
            self.phase = phase

    def now(self):
        phase = self.phase
        error = {"date ahead": DATE_ERROR_SECONDS, "date behind": -DATE_ERROR_SECONDS}.get(phase, 0)
        if error:
            self.faults[phase] += 1
        return self.clock.now() + error

    def relay(self, request):
        # MinIO refuses a signature that is dated more than 15 minutes from its own clock. The bucket is public.
        for name in ("authorization", "x-amz-date", "x-amz-content-sha256"):
            del request.headers[name]
        # Heartbeats follow an interval, and are compared only with each other. Each step would let them expire.
        if request.command == "PUT" and not re.search("/fleet/(servers|turns)/", request.path):
            request.headers["X-Minio-Source-Mtime"] = datetime.fromtimestamp(self.clock.now(), UTC).isoformat()
        phase = self.phase
        is_lost = phase == "flaky" and self.draw.random() < UNANSWERED_SHARE
        is_silent = phase == "silent" and time.monotonic() - self.phase_began_at < SILENCE_SECONDS
        if not is_lost and not is_silent:
            return request.forward()
        self.faults[phase] += 1
        # The server cannot tell a lost request from a lost answer.
        if self.draw.random() < 0.5:
            request.forward()
        request.rfile.read()
        raise ConnectionAbortedError

    def handle_error(self, *arguments):
        if not isinstance(sys.exception(), ConnectionError):
            super().handle_error(*arguments)


class Days:
    """Within `with`, the clock passes `n_days` in `seconds`, and the store goes through its phases."""

    def __init__(self, store, n_days, seconds):
        self.store = store
        self.n_steps = n_days * DAY_SECONDS // STEP_SECONDS
        self.seconds = seconds
        self.is_over = threading.Event()
        self.thread = threading.Thread(target=self.run)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.is_over.set()
        self.thread.join()
        self.store.enter(None)

    def run(self):
        began_at = time.monotonic()
        while not self.is_over.wait(0.1):
            progress = (time.monotonic() - began_at) / self.seconds
            self.store.enter(PHASES[int(4 * progress * len(PHASES)) % len(PHASES)])
            if self.store.clock.offset < int(progress * self.n_steps) * STEP_SECONDS:
                self.store.clock.step()
