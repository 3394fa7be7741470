"""The examples of docs/analytics.md, run as printed. A text block is the output of the example before it."""

import contextlib
import io
import os
import re
import subprocess
from pathlib import Path

from nodes import Store
from processes import BINARY, ROOT
from readers import database


def test_examples_print_what_the_page_says(processes, tmp_path, monkeypatch):
    server = processes.serve(Store(tmp_path / "store").settings)
    page = (ROOT / "docs/analytics.md").read_text().replace("http://127.0.0.1:3000", server.url)
    shell = {"PATH": f"{Path(BINARY).parent}:{os.environ['PATH']}", "ELACSYM_URL": server.url}
    sql, output, n_checked = database().cursor(), None, 0
    sql.execute("DETACH DATABASE IF EXISTS elacsym")
    monkeypatch.chdir(tmp_path)
    for language, text in re.findall(r"```(\w+)\n(.*?)```", page, re.DOTALL):
        match language:
            case "sh":
                subprocess.run(["bash", "-ec", text.replace("curl ", "curl -fsS ")], env=shell, check=True)
            case "sql":
                output = " ".join(str(value) for row in sql.execute(text).fetchall() for value in row)
            case "python":
                with contextlib.redirect_stdout(io.StringIO()) as printed:
                    exec(text, {})
                output = printed.getvalue()
            case _:
                assert (language, output.split()) == ("text", text.split())
                n_checked += 1
    assert n_checked == 4
