"""Fixtures that pytest finds once the package is installed."""

from collections.abc import Iterator

import pytest

from ._database import Database, Server, open, serve


@pytest.fixture
def elacsym_server() -> Iterator[Server]:
    """An empty server in memory, for one test. Give its `url` to a turbopuffer client as `base_url`."""
    with serve() as server:
        yield server


@pytest.fixture
def elacsym_database() -> Iterator[Database]:
    """An empty database in memory, for one test."""
    with open("memory://") as database:
        yield database
