"""What S3 charges for the requests that the proxy has seen."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass

from vectors.proxy import Exchange

# Dollars for a million. Deletions, and bytes within a region, are free.
READ_PRICE = 0.4
WRITE_PRICE = 5.0
HEAD = ["GETs", "LISTs", "PUTs", "kB read", "$ a million"]


@dataclass(frozen=True)
class Bill:
    gets: float
    lists: float
    puts: float
    read_bytes: float

    @property
    def requests(self) -> float:
        return self.gets + self.lists + self.puts

    @property
    def dollars(self) -> float:
        """For a million times these requests."""
        return READ_PRICE * self.gets + WRITE_PRICE * (self.lists + self.puts)

    def cells(self) -> list[str]:
        counts = [f"{count:,.2f}" for count in (self.gets, self.lists, self.puts)]
        return [*counts, f"{self.read_bytes / 1e3:,.0f}", f"{self.dollars:,.2f}"]


def bill_of(exchanges: Iterable[Exchange], n_operations: int = 1) -> Bill:
    """Divides the requests among so many operations."""
    exchanges = list(exchanges)
    counts = Counter(exchange.kind for exchange in exchanges)
    read_bytes = sum(exchange.size for exchange in exchanges if exchange.kind == "GET")
    return Bill(*(total / n_operations for total in (counts["GET"], counts["LIST"], counts["PUT"], read_bytes)))
