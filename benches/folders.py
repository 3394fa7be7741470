"""Measures the import of documents, by words alone.

words        the share of the words of pdftotext and pandoc that are in the chunks of each file of FOLDER
identifiers  how often the file that defines an identifier of FOLDER's Rust, Python and JavaScript is in the first five
scaling      the CPU for a file and for one ten times as long, in every format; FOLDER takes the files
"""

import argparse
import itertools
import json
import random
import re
import resource
import subprocess
import tempfile
import unicodedata
import zipfile
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

from vectors.processes import wait_idle
from vectors.report import table
from vectors.server import ADMIN, NAMESPACE, Server

NAME = NAMESPACE.rsplit("/")[-1]
SHARE_MIN = 0.95
FIRST_FILES = 5
# A word, or a character of a script without spaces.
WORD = re.compile(r"[\u2e80-\ud7ff]|[^\W\d_\u2e80-\ud7ff]{2,}")
DEFINITION = re.compile(r"\b(?:fn|struct|enum|trait|def|class|function|const(?= [A-Z_]+:)) (\w+)")
# The words that pandoc makes up for a slide without a title, and for a chart.
PLACEHOLDER = re.compile(r"^Slide \d+$|\[Graphic: [^]]*]", re.MULTILINE)
PARAGRAPH = "Paragraph {0} tells of the boats that leave the harbour at dawn, and return with {0} herring by night."


def words(text: str) -> list[str]:
    return WORD.findall(unicodedata.normalize("NFKC", text).lower())


def run(*command: str | Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, capture_output=True, text=True, errors="replace", check=False)


def reference_words(path: Path) -> list[str]:
    if path.suffix == ".pdf":
        return words(run("pdftotext", path, "-").stdout)
    text = run("pandoc", "--sandbox", "--to", "plain", "--wrap", "none", path).stdout
    return words(PLACEHOLDER.sub("", text) if path.suffix == ".pptx" else text)


def share(expected: Sequence[Any], found: Sequence[Any]) -> float:
    return (Counter(expected) & Counter(found)).total() / max(len(expected), 1)


def measure_words(binary: str, folder: Path, _: int) -> None:
    with tempfile.TemporaryDirectory() as store:
        told = run(binary, "import", NAME, folder, "--chunk-overlap", "0", "--storage-url", store).stderr
        rows = [
            json.loads(line) for line in run(binary, "export", NAME, "--storage-url", store).stdout.split("\n")[:-1]
        ]
    found: dict[str, list[str]] = defaultdict(list)
    for row in sorted(rows, key=lambda row: row["chunk"]):
        found[Path(row["source"]).name] += words(row["text"])
    shares: dict[str, list[tuple[float, float]]] = defaultdict(list)
    for path in sorted(folder.iterdir()):
        notes = [line.rsplit("`: ", 1)[-1] for line in told.splitlines() if f"{path.name}`" in line]
        expected, own = reference_words(path), found[path.name]
        if not expected:
            print(f"{path.name}: no words in the reference, {len(own)} here", *notes, sep="; ")
            continue
        of_words = share(expected, own)
        pairs = [list(itertools.pairwise(text)) for text in (expected, own)]
        shares[path.suffix].append((of_words, share(*pairs) if pairs[0] else 1.0))
        if of_words < SHARE_MIN:
            missing = " ".join(word for word, _ in (Counter(expected) - Counter(own)).most_common(8))
            print(f"{path.name}: {of_words:.2f} of {len(expected)} words, without: {missing}", *notes, sep="; ")
    shares["all"] = [pair for pairs in shares.values() for pair in pairs]
    lines = [
        [suffix, str(len(pairs)), str(sum(pair[0] >= SHARE_MIN for pair in pairs))]
        + [f"{100 * sum(column) / len(pairs):.1f}" for column in zip(*pairs, strict=True)]
        for suffix, pairs in shares.items()
    ]
    print(table(["format", "files", "with 95 % of the words", "words, %", "pairs of neighbours, %"], lines, 1))


def measure_identifiers(binary: str, folder: Path, seed: int) -> None:
    defining_files: dict[str, set[Path]] = defaultdict(set)
    for name in run("git", "-C", folder, "ls-files", "*.rs", "*.py", "*.js").stdout.splitlines():
        for line in (folder / name).read_text().splitlines():
            if not line.lstrip().startswith(("/", "#", "*", '"')) and (found := DEFINITION.search(line)):
                defining_files[found[1]].add((folder / name).resolve())
    identifiers = random.Random(seed).sample(sorted(defining_files), 200)
    spellings: dict[str, Callable[[str], str]] = {
        "whole": str,
        "as separate words": lambda name: re.sub(r"_+|(?<=[a-z\d])(?=[A-Z])", " ", name).lower().strip(),
    }
    with tempfile.TemporaryDirectory() as store, Server(binary, store) as server:
        url = f"http://127.0.0.1:{server.port}"
        print(run(binary, "import", "--url", url, NAME, folder.resolve(), "--format", "text").stdout, end="")
        server.client.reconnect()
        server.client.ask("POST", f"{ADMIN}/flush")
        wait_idle(server.process, server.claimed)

        def is_found(name: str, text: str) -> bool:
            limit = {"total": FIRST_FILES, "per": {"attributes": ["source"], "limit": 1}}
            body = {"search": {"query": text, "syntax": False}, "limit": limit, "include_attributes": ["source"]}
            rows = server.client.ask("POST", f"{NAMESPACE}/query", json.dumps(body).encode())["rows"]
            return any(Path(row["source"]).resolve() in defining_files[name] for row in rows)

        for manner, spell in spellings.items():
            missed = [name for name in identifiers if not is_found(name, spell(name))]
            print(f"{manner}: {100 - 100 * len(missed) / len(identifiers):.1f} %; missed:", *missed)


def write_pdf(path: Path, paragraphs: Sequence[str]) -> None:
    pages = [paragraphs[start : start + 40] for start in range(0, len(paragraphs), 40)]
    kids = " ".join(f"{4 + 2 * number} 0 R" for number in range(len(pages)))
    objects = ["<</Type/Catalog/Pages 2 0 R>>", f"<</Type/Pages/Kids[{kids}]/Count {len(pages)}>>"]
    objects.append("<</Type/Font/Subtype/Type1/BaseFont/Helvetica>>")
    for page in pages:
        content = "".join(f"BT /F 9 Tf 40 {740 - 16 * row} Td ({text}) Tj ET\n" for row, text in enumerate(page))
        entries = f"/MediaBox[0 0 612 792]/Resources<</Font<</F 3 0 R>>>>/Contents {len(objects) + 2} 0 R"
        objects += [f"<</Type/Page/Parent 2 0 R{entries}>>", f"<</Length {len(content)}>>\nstream\n{content}endstream"]
    with path.open("w", newline="") as file:
        offset, offsets = file.write("%PDF-1.4\n"), []
        for number, text in enumerate(objects, 1):
            offsets.append(f"{offset:010} 00000 n \n")
            offset += file.write(f"{number} 0 obj\n{text}\nendobj\n")
        file.write(f"xref\n0 {len(objects) + 1}\n0000000000 65535 f \n{''.join(offsets)}")
        file.write(f"trailer\n<</Size {len(objects) + 1}/Root 1 0 R>>\nstartxref\n{offset}\n%%EOF\n")


def write_files(folder: Path, count: int) -> Iterator[Path]:
    paragraphs = [PARAGRAPH.format(number) for number in range(count)]
    sections = "\n\n".join(
        f"## Part {number}\n\n{text}" if number % 20 == 0 else text for number, text in enumerate(paragraphs)
    )
    texts = {
        "prose.md": sections,
        "list.md": "".join(f"- {text}\n" for text in paragraphs),
        "table.md": "| n | text |\n| - | - |\n" + "".join(f"| 1 | {text} |\n" for text in paragraphs),
        "picture.md": f"A view: ![view](data:image/png;base64,{'QUJD' * 25 * count})",
        "line.txt": " ".join(paragraphs),
        "word.txt": "abcd" * 25 * count,
        "code.py": "".join(f"def f{number}():\n    return '{text}'\n\n" for number, text in enumerate(paragraphs)),
        "nested.html": "".join(f"<div>{text}\n" for text in paragraphs),
        "cells.ipynb": json.dumps({"cells": [{"cell_type": "markdown", "source": text} for text in paragraphs]}),
    }
    folder.mkdir(parents=True, exist_ok=True)
    for name, text in texts.items():
        (folder / name).write_text(text)
        yield folder / name
    write_pdf(folder / "pages.pdf", paragraphs)
    yield folder / "pages.pdf"
    for path in [folder / name for name in ("report.docx", "slides.pptx", "book.epub")]:
        if not zipfile.is_zipfile(path):
            run("pandoc", "--from", "commonmark", folder / "prose.md", "--output", path).check_returncode()
        yield path


def measure_scaling(binary: str, folder: Path, _: int) -> None:
    def cpu_seconds(path: Path) -> float:
        before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
        run(
            binary, "import", NAME, path, "--format", "text", "--dry-run", "--storage-url", "memory://"
        ).check_returncode()
        return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before

    lines = []
    for short, long in zip(write_files(folder / "short", 3_000), write_files(folder / "long", 30_000), strict=True):
        first, second = cpu_seconds(short), cpu_seconds(long)
        lines.append([short.name, f"{first:.2f}", f"{second:.2f}", f"{second / first:.1f}"])
    print(table(["file", "CPU s, 0.3 MB of text", "3 MB", "ratio"], lines, 1))


def main() -> None:
    measures = {"words": measure_words, "identifiers": measure_identifiers, "scaling": measure_scaling}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("server", metavar="SERVER", help="the release binary")
    parser.add_argument("measure", choices=measures)
    parser.add_argument("folder", metavar="FOLDER", type=Path)
    parser.add_argument("--seed", type=int, default=1)
    given = parser.parse_args()
    measures[given.measure](given.server, given.folder, given.seed)


if __name__ == "__main__":
    main()
