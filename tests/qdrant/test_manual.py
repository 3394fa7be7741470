"""The requests of docs/qdrant.md run as they are printed."""

import json
import shlex

import pytest
from processes import ROOT


def test_examples_create_fill_and_search_a_collection(processes, server):
    lines = (ROOT / "docs/qdrant.md").read_text().replace(":6333", f":{server.port}").splitlines()
    replies = [json.loads(processes.run([*shlex.split(line), "-s"])) for line in lines if line.startswith("curl ")]
    [point] = replies[-1]["result"]["points"]
    assert (point["id"], point["score"], point["payload"]) == (1, pytest.approx(0.5**0.5), {"year": 1851})
