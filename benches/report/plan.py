"""The sizes of a run, and where its files are."""

import hashlib
import json
from dataclasses import asdict, dataclass
from functools import cached_property
from pathlib import Path


@dataclass(frozen=True)
class Sizes:
    # Of the application.
    seed: int = 1
    rows: int = 600_000
    queries: int = 300
    rounds: int = 5
    starts: int = 4
    # Of the passages. The set has fewer rows than this.
    vector_rows: int = 1_000_000
    vector_queries: int = 1_000
    vector_rounds: int = 3
    # Churn and growth build their index many times, which for the whole set takes as long as all other builds.
    history_rows: int = 1_000_000
    delay_ms: int = 200
    # Idle seconds after which a store's merges and indexes are finished.
    patience: int = 12
    # Of the queries beside other work.
    service_rows: int = 200_000
    peer_rows: int = 50_000
    seconds: int = 20
    limit_seconds: int = 300
    # Of the bill.
    namespaces: int = 600
    largest_rows: int = 30_000


@dataclass(frozen=True)
class Plan:
    binary: str
    folder: Path
    home: Path
    postgres: Path
    sizes: Sizes

    @cached_property
    def own(self) -> Path:
        """The folder of all that depends on the binary, so that no report mixes the figures of two."""
        return self.home / f"elacsym-{digest(Path(self.binary).read_bytes())}"

    @property
    def parts(self) -> Path:
        """Other sizes are measured anew, on the stores that still fit them."""
        return self.own / f"parts-{digest(json.dumps([self.folder.name, asdict(self.sizes)]).encode())}"


def digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()[:8]
