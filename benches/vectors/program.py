"""A contender in process: any program that speaks the protocol of `benches/support/pipe.rs`."""

import json
import subprocess
from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from .datasets import Integers, Vectors
from .processes import cpu_seconds
from .server import NAME


class Program:
    """A running command, which gets the folder of a server's bucket and the namespace as its last arguments."""

    def __init__(self, command: Sequence[str], bucket: str) -> None:
        self.name = command[0]
        self.process = subprocess.Popen([*command, bucket, NAME], stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def ask(
        self, queries: Vectors, k: int, filters: Sequence[object] = (), recall_percent: int = 0
    ) -> tuple[float, NDArray[np.float64], Integers]:
        """Returns the CPU seconds per query, how long each took, and what it found."""
        assert self.process.stdin and self.process.stdout
        lines = "\n".join(map(json.dumps, filters)).encode()
        head = np.array([*queries.shape, k, len(lines), recall_percent], "<u4")
        before = cpu_seconds(self.process)
        self.process.stdin.write(head.tobytes() + queries.tobytes() + lines)
        self.process.stdin.flush()
        expected = 8 * len(queries) * (k + 1)
        if len(output := self.process.stdout.read(expected)) < expected:
            raise RuntimeError(f"{self.name}: expected {expected} bytes of answers, found {len(output)}")
        spent = cpu_seconds(self.process) - before
        answers = np.frombuffer(output, np.int64).reshape(len(queries), k + 1)
        return spent / len(queries), answers[:, 0] / 1e9, answers[:, 1:]

    def stop(self) -> None:
        self.process.terminate()
        self.process.communicate()
