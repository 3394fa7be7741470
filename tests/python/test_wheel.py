"""The package as a new user installs it, in a virtual environment outside the checkout."""

import os
import subprocess
import sys

import pytest
from guide import ROOT, blocks

TEST_OF_A_USER = """
import turbopuffer

def test_search(elacsym_server):
    books = turbopuffer.Turbopuffer(base_url=elacsym_server.url, api_key="any").namespace("books")
    books.write(upsert_rows=[{"id": 1}])
    assert books.metadata().approx_row_count == 1
"""


@pytest.mark.parametrize("source", ["wheel", "git"])
def test_example_command_and_fixture_work_after_an_install(tmp_path, source):
    environment = {name: value for name, value in os.environ.items() if name not in ("PYTHONPATH", "PYTEST_PLUGINS")}

    def run(program, *arguments):
        command = [tmp_path / "venv/bin" / program, *arguments]
        done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    subprocess.run([sys.executable, "-m", "venv", tmp_path / "venv"], check=True)
    run("pip", "install", os.environ["WHEEL"] if source == "wheel" else f"git+{ROOT.as_uri()}")
    example = next(block.text for block in blocks("README.md") if block.language == "python")
    assert run("python", "-c", example).startswith("[Row(id=1, $dist=0.006")
    assert '"id":1' in run("elacsym", "export", "books", "--storage-url", "./data").replace(" ", "")
    run("pip", "install", "pytest", "turbopuffer")
    (tmp_path / "test_user.py").write_text(TEST_OF_A_USER)
    assert "1 passed" in run("pytest", "test_user.py")
