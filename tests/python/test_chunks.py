"""`Chunker` gives the rows of `elacsym import`, and reads files in a child process."""

import json
import subprocess
import sys

import elacsym
import pytest

PAGE = "<title>Menu</title><h2>Drinks</h2>\n<p>caf&eacute; au lait</p>"


def test_rows_are_those_of_the_command_which_runs_no_module_of_the_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "a.html").write_text(PAGE)
    (tmp_path / "b.md").write_text("---\nyear: 2024\n---\n" + "A sentence of words. " * 30)
    (tmp_path / "signal.py").write_text("raise SystemExit(3)")

    def command(*arguments):
        line = [sys.executable, "-P", "-m", "elacsym", *arguments, "--storage-url", "store"]
        return subprocess.run(line, check=True, capture_output=True, text=True).stdout

    command("import", "t", "a.html", "b.md", "--chunk-size", "200")
    stored = {row["id"]: row for row in map(json.loads, command("export", "t").splitlines())}
    chunker = elacsym.Chunker(chunk_size=200)
    rows = chunker.file("a.html") + chunker.file("b.md")
    assert len(rows) == len(stored) > 3
    assert all(row.items() <= stored[row["id"]].items() for row in rows)
    assert (rows[0]["title"], rows[0]["text"], rows[1]["year"]) == ("Menu", "Drinks\n\ncafé au lait", 2024)


def test_chunks_fit_the_model_of_a_namespace():
    model = {"name": "m", "url": "http://127.0.0.1:9", "dims": 2, "max_text_size": "100B"}
    with elacsym.open("memory://", {"models": [model]}) as db:
        notes = db.namespace("notes")
        with pytest.raises(elacsym.BadRequestError, match="unknown embedding model"):
            elacsym.Chunker(notes, model="other")
        notes.write(create_namespace=True, schema={"id": "string", "text": {"type": "string", "embed": "m"}})
        rows = elacsym.Chunker(notes).text("Grüße aus Köln. " * 40, "a.txt")
        assert 80 < max(len(row["text"].encode()) for row in rows) <= 100


def test_failures_and_notes_name_the_file(tmp_path):
    (tmp_path / "a.pdf").write_text(PAGE)
    (tmp_path / "b.txt").write_bytes(b"caf\xe9")
    with pytest.raises(elacsym.BadRequestError, match=r"a\.pdf`: not a PDF"):
        elacsym.Chunker().file(tmp_path / "a.pdf")
    with pytest.raises(FileNotFoundError):
        elacsym.Chunker().file(tmp_path / "c.pdf")
    with pytest.raises(elacsym.BadRequestError, match="folder"):
        elacsym.Chunker().file(tmp_path)
    with pytest.raises(elacsym.BadRequestError, match=r"b\.txt`: line 1: the text is not valid UTF-8"):
        elacsym.Chunker().file(tmp_path / "b.txt")
    western = elacsym.Chunker(encoding="windows-1252")
    assert western.file(tmp_path / "b.txt")[0]["text"] == "café"
    (tmp_path / "d.txt").write_bytes("café".encode())
    with pytest.warns(UserWarning, match=r"d\.txt: read as UTF-8"):
        assert western.file(tmp_path / "d.txt")[0]["text"] == "café"
    assert elacsym.Chunker(convert={"pdf": ["cat"]}).file(tmp_path / "a.pdf")[0]["text"] == PAGE
