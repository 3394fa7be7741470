import os
import subprocess
import sys
import textwrap

import elacsym
import pytest
import turbopuffer


def pytest_addoption(parser):
    parser.addoption("--full", action="store_true", help="the installed wheel, and Ray with MinIO")


def pytest_ignore_collect(collection_path, config):
    return (collection_path.name in ("test_ray.py", "test_wheel.py") and not config.getoption("full")) or None


@pytest.fixture
def db(tmp_path):
    with elacsym.open(tmp_path / "data") as db:
        yield db


@pytest.fixture
def ns(db):
    return db.namespace("books")


@pytest.fixture
def start(tmp_path):
    """Starts Python with a script or with arguments, and kills it after the test."""
    started = []

    def start(script=None, *arguments, **environment):
        code = ["-c", textwrap.dedent(script)] if script else []
        pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        command = [sys.executable, "-u", *code, *map(str, arguments)]
        started.append(subprocess.Popen(command, cwd=tmp_path, env=os.environ | environment, text=True, **pipes))
        return started[-1]

    yield start
    for process in started:
        process.kill()
        process.communicate()


@pytest.fixture
def serve(start):
    """Starts the package's `elacsym serve` on a store. Returns the process and an official client of it."""

    def serve(url, settings=None):
        flags = [f"--set={name}={value}" for name, value in ({"log.level": "error"} | (settings or {})).items()]
        process = start(None, "-m", "elacsym", "serve", "--listen=127.0.0.1:0", f"--storage-url={url}", *flags)
        address = next(line.split()[-1] for line in process.stdout if line.startswith("listening on"))
        return process, turbopuffer.Turbopuffer(base_url=address, api_key="any")

    return serve
