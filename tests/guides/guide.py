"""Follows a page of the manual as its reader would: every code block, in the printed order, in one empty folder.

- `sh` runs in Bash, and its variables last. A line `elacsym serve` replaces the server, on a free port.
- `python` runs in one session. A block that begins with `# NAME.py` is saved under that name instead.
- `toml` is added to `elacsym.toml`.
- `typescript` runs in Node, so it has no annotations. `ELACSYM_TEST_NODE` names the folder with its packages.
- `text` is what the block before it has printed, and `json` is that with some fields left out.
"""

import contextlib
import json
import math
import os
import re
import shlex
import signal
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).parents[2]
PRINTED_URL = "http://127.0.0.1:3000"
BLOCK_SECONDS = 300
SERVE = re.compile(r"^(elacsym serve\b.*)\n", re.MULTILINE)
OTHER_MACHINE = re.compile(r"\b(?:https?|wss?|s3|gs|az)://(?!127\.0\.0\.1\b)\S+")
# The lines that no test runs, on any page.
UNTESTED_LINES = {
    **dict.fromkeys(["pip install", "npm install"], "an install; the suite's environment has the packages"),
    "cargo test": "these suites",
}
# Without it, curl succeeds whatever the status.
CURL_SETTINGS = "fail-with-body\nsilent\nshow-error\n"


@dataclass(frozen=True)
class Block:
    place: str
    language: str
    text: str


def blocks(page):
    text = (ROOT / page).read_text()
    found = re.finditer(r"^( *)```(.*)\n((?s:.*?))^\1```$", text, re.MULTILINE)
    lines = ((text.count("\n", 0, block.start()) + 1, block) for block in found)
    return [Block(f"{page}:{line}", block[2], re.sub(rf"(?m)^{block[1]}", "", block[3])) for line, block in lines]


def opening_blocks(page):
    """Returns the blocks before the first section of a page."""
    n_lines = (ROOT / page).read_text().partition("\n## ")[0].count("\n")
    return [block for block in blocks(page) if int(block.place.rpartition(":")[2]) <= n_lines]


class Reader(contextlib.ExitStack):
    """A person with an empty folder, the command `elacsym`, and `python` with the packages of a page."""

    def __init__(self, scratch, command, capsys, environment=None):
        super().__init__()
        self.scratch, self.folder, self.capsys = scratch, scratch / "folder", capsys
        self.server, self.session, self.url, self.output = None, None, None, ""
        self.folder.mkdir()
        (scratch / ".curlrc").write_text(CURL_SETTINGS)
        (scratch / "elacsym").write_text(f'#!/bin/sh\nexec {shlex.join(map(str, command))} "$@"\n')
        (scratch / "elacsym").chmod(0o755)
        path = os.pathsep.join([str(scratch), os.environ["PATH"]])
        inherited = {name: os.environ[name] for name in ("PYTHONPYCACHEPREFIX",) if name in os.environ}
        self.environment = {"PATH": path, "HOME": str(scratch), "LANG": "C.UTF-8"} | inherited | (environment or {})
        self.languages = {
            "sh": self.run_shell,
            "python": self.run_python,
            "typescript": self.run_typescript,
            "toml": self.add_settings,
            "json": self.check_fields,
            "text": self.check,
        }
        self.use_python(sys.executable)

    def use_python(self, python):
        """Activates a virtual environment."""
        self.python = python
        self.environment["PATH"] = os.pathsep.join([str(Path(python).parent), self.environment["PATH"]])

    def follow(self, page, replacements=None, untested=None, select=blocks):
        """Runs a page, and returns what each block has printed.

        `replacements` puts local stand-ins into the text. `untested` has a piece of each block that cannot run, with
        the reason. `select` lists the blocks to run.
        """
        replacements, untested, outputs = replacements or {}, untested or {}, []
        for piece in [*replacements, *untested]:
            assert any(piece in block.text for block in blocks(page)), f"no block of {page} has `{piece}`"
        for block in select(page):
            if reason := next((reason for piece, reason in untested.items() if piece in block.text), None):
                self.report(block.place, reason)
                continue
            text = "".join(line for line in block.text.splitlines(True) if self.is_tested(block, line))
            for printed, stand_in in replacements.items():
                text = text.replace(printed, stand_in)
            assert not OTHER_MACHINE.search(text), f"{block.place} names another machine: replace it, or list the block"
            assert block.language in self.languages, f"{block.place}: no test runs `{block.language}`: list the block"
            self.languages[block.language](text, block.place)
            outputs.append(self.output)
        return outputs

    def is_tested(self, block, line):
        for start, reason in UNTESTED_LINES.items():
            if block.language == "sh" and line.startswith(start):
                self.report(f"{block.place}, `{line.partition('#')[0].strip()}`", reason)
                return False
        return True

    def report(self, place, reason):
        with self.capsys.disabled():
            print(f"\nNOT RUN {place}: {reason}", end="")

    def at_server(self, text, place):
        assert self.url or PRINTED_URL not in text, f"{place} needs a server that the page has not started"
        return text.replace(PRINTED_URL, self.url or "")

    def start(self, command, log, **pipes):
        process = subprocess.Popen(
            command, cwd=self.folder, env=self.environment, stderr=log, text=True, start_new_session=True, **pipes
        )
        self.callback(stop, process)
        return process

    def run_shell(self, text, place):
        self.output = ""
        for part in SERVE.split(text):
            if SERVE.match(f"{part}\n") and "\n" not in part:
                self.serve(shlex.split(part, comments=True), place)
            elif part.strip():
                self.run_commands(self.at_server(part, place), place)

    def run_commands(self, text, place):
        variables = self.scratch / "variables"
        # Only the last command of a list with `&&` ends a script, so the status of the block counts too.
        script = f"{text}\n(exit $?)\nenv -0 > {shlex.quote(str(variables))}"
        # Without a server, the command must not fall back on whatever listens at its default address.
        if not self.url:
            assert not re.search(r"(?m)^elacsym (?!.*--storage-url)", text), f"{place} needs a server"
        pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE}
        process = self.start(["bash", "-aec", script], subprocess.PIPE, **pipes)
        output, errors = process.communicate(timeout=BLOCK_SECONDS)
        assert process.returncode == 0, f"{place}: {output}{errors}"
        self.output += output
        self.environment = dict(entry.split("=", 1) for entry in variables.read_text().split("\0") if entry)

    def serve(self, command, place):
        if self.server:
            self.server.terminate()
            self.server.wait(BLOCK_SECONDS)
        log = self.scratch / "server.log"
        with log.open("w") as file:
            self.server = self.start([*command, "--listen=127.0.0.1:0"], file, stdin=subprocess.DEVNULL, stdout=file)
        deadline = time.monotonic() + BLOCK_SECONDS
        while not (address := re.search(r"listening on (http://\S+)\s", log.read_text())):
            assert self.server.poll() is None and time.monotonic() < deadline, f"{place}: {log.read_text()}"
            time.sleep(0.05)
        if self.url:
            self.environment = {name: value.replace(self.url, address[1]) for name, value in self.environment.items()}
        self.url = self.environment["ELACSYM_URL"] = address[1]

    def run_python(self, text, place):
        if name := re.match(r"# (\w+\.py)\n", text):
            (self.folder / name[1]).write_text(self.at_server(text, place))
            return
        log = self.scratch / "session.log"
        if not self.session:
            with log.open("w") as file:
                command = [self.python, Path(__file__).with_name("session.py")]
                self.session = self.start(command, file, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        request = {"code": self.at_server(text, place), "place": place, "environment": self.environment}
        print(json.dumps(request), file=self.session.stdin, flush=True)
        response = json.loads(self.session.stdout.readline() or "null")
        assert response, f"{place}: {log.read_text()}"
        assert not response["error"], response["error"]
        self.output = response["output"]

    def run_typescript(self, text, place):
        packages = self.scratch / "node_modules"
        if not packages.exists():
            packages.symlink_to(Path(os.environ["ELACSYM_TEST_NODE"], "node_modules"))
        (self.folder / "block.mjs").write_text(self.at_server(text, place))
        self.run_shell("node block.mjs", place)

    def check_fields(self, text, place):
        assert has_fields(json.loads(self.output), json.loads(text)), f"{place}: found {self.output}"

    def add_settings(self, text, _):
        with (self.folder / "elacsym.toml").open("a") as file:
            file.write(f"{text}\n")

    def check(self, text, place):
        assert self.output.split() == text.split(), f"{place}: found {self.output}"


def has_fields(found, printed):
    if isinstance(printed, dict):
        return all(name in found and has_fields(found[name], value) for name, value in printed.items())
    if isinstance(printed, list):
        return len(found) == len(printed) and all(map(has_fields, found, printed))
    return math.isclose(found, printed, rel_tol=1e-4) if isinstance(printed, float) else found == printed


def stop(process):
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()
    for pipe in filter(None, (process.stdin, process.stdout, process.stderr)):
        pipe.close()
