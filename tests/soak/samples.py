"""The figures of a soak over time: in a file as they are taken, and in a table by quarter."""

import contextlib
import json
import math
import os
import statistics
from collections import defaultdict
from pathlib import Path

from growth import TOLERANCES, grows, quarters

# Each quarter has eight values of the p99, so that one stall is not taken for growth.
N_WINDOWS = 32


def count_connections(folder, port):
    """Counts the open files of a process, and those among them that are connections to a port."""
    targets = []
    for descriptor in (folder / "fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            targets.append(os.readlink(descriptor))
    sockets = [line.split() for line in (folder / "net" / "tcp").read_text().splitlines()[1:]]
    to_port = {f"socket:[{fields[9]}]" for fields in sockets if int(fields[2].split(":")[1], 16) == port}
    return len(targets), sum(target in to_port for target in targets)


def process_figures(process, store_port=None):
    folder = Path(f"/proc/{process.pid}")
    n_files, n_store_connections = count_connections(folder, store_port)
    status = dict(line.split(":", 1) for line in (folder / "status").read_text().splitlines())
    user_ticks, system_ticks = (folder / "stat").read_text().rsplit(")", 1)[1].split()[11:13]
    return {
        "memory MiB": int(status["VmRSS"].split()[0]) / 1_024,
        # Without the pages of the binary, which tells a leak from code that runs for the first time.
        "anonymous MiB": int(status["RssAnon"].split()[0]) / 1_024,
        "open files": n_files - n_store_connections,
        # A pool keeps those of the last burst for a while, so they are bounded and not compared.
        "store connections": n_store_connections,
        "threads": int(status["Threads"]),
        "CPU s": (int(user_ticks) + int(system_ticks)) / os.sysconf("SC_CLK_TCK"),
    }


def p99_ms(latencies):
    return 1_000 * sorted(latencies)[math.ceil(0.99 * len(latencies)) - 1]


class Samples:
    def __init__(self, path, seconds):
        self.path = path
        self.seconds = seconds
        self.series = defaultdict(list)
        self.n_windows = 0

    def add(self, second, source, figures):
        for figure, value in figures.items():
            self.series[figure, source].append((second, value))
        with self.path.open("a") as file:
            print(json.dumps({"second": round(second, 1), "source": source} | figures), file=file)

    def add_latencies(self, latencies, until):
        """Adds the p99 of each new window that has ended by the second `until`."""
        length = self.seconds / N_WINDOWS
        while self.n_windows < min(until // length, N_WINDOWS):
            window = [latency for arrival, latency in latencies if arrival // length == self.n_windows]
            self.add((self.n_windows + 0.5) * length, "queries", {"p99 ms": p99_ms(window)})
            self.n_windows += 1

    def growing(self):
        return [
            f"{figure} of {source}"
            for (figure, source), samples in self.series.items()
            if figure in TOLERANCES and grows(*quarters(samples, self.seconds)[2:], TOLERANCES[figure])
        ]

    def table(self):
        lines = [f"{'median (maximum) in quarter':30}" + "".join(f"{number:>16}" for number in range(1, 5))]
        for (figure, source), samples in sorted(self.series.items()):
            cells = [
                f"{statistics.median(values):.0f} ({max(values):.0f})" if values else "-"
                for values in quarters(samples, self.seconds)
            ]
            tolerance = TOLERANCES.get(figure)
            rule = f"may rise by {tolerance.share:.0%} + {tolerance.amount}" if tolerance else ""
            lines.append(f"{f'{figure}, {source}':30}" + "".join(f"{cell:>16}" for cell in cells) + f"   {rule}")
        return "\n".join(lines)
