"""The child of a fork can open a database, whatever its parent did a moment before."""

import os

import forks
import pytest

ROUNDS = int(os.environ.get("ELACSYM_TEST_FORKS", "10"))


@pytest.mark.parametrize("parent", forks.PARENTS)
def test_children_of_a_fork_open_write_query_and_close(start, tmp_path, parent):
    process = start(None, forks.__file__, parent, -(-ROUNDS // len(forks.PARENTS)), tmp_path / "round")
    assert (process.communicate(timeout=ROUNDS * forks.CHILD_SECONDS)[0], process.returncode) == ("", 0)
