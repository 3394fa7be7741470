"""Measures how often the search box finds a known record of a catalogue, beside Meilisearch if that is installed.

FOLDER has the records of the Tate collection, `docs.ndjson.gz`. Both engines get the file with their default settings.
A query counts if the record, or one with the same words in the fields that the query came from, is in the first ten.

A second table has searches for a surname and a word of a title, with stray words. They count if the first row has both.
A CSV file in place of FOLDER gets only those. It has the column `title`, and the column that `--names` gives.
"""

import argparse
import contextlib
import csv
import gzip
import http.client
import json
import os
import random
import re
import shutil
import socket
import subprocess
import tempfile
import unicodedata
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from vectors.processes import Process, cpu_seconds, wait_idle, wait_until
from vectors.report import table
from vectors.server import ADMIN, NAMESPACE, Server

Record = Mapping[str, Any]
LIMIT = 10
FIRST_WORDS = 5
TYPO_LETTERS_MIN = 5
PAIRS = 300
PAIR_LETTERS_MIN = 4
# Nobody would describe a work by one of these.
FUNCTION_WORDS = "about above after against before below between from here into over that their this through under with"
STRAY_FORMS = [
    "{word} {name}",
    "{word} by {name}",
    "{name} {word} xqzwvk",
    "{name} {word} picture",
    "find the {word} that {name} made",
]


@dataclass(frozen=True)
class Query:
    text: str
    record: Record
    # The fields that it came from.
    fields: Sequence[str] = ("title",)
    is_unfinished: bool = False

    def is_met_by(self, other: Record) -> bool:
        return all(words(other[field] or "") == words(self.record[field]) for field in self.fields)


@dataclass(frozen=True)
class Engine:
    name: str
    process: Process
    search: Callable[[Query], list[str]]


def without_accents(text: str) -> str:
    return "".join(sign for sign in unicodedata.normalize("NFD", text) if not unicodedata.combining(sign))


def words(text: str) -> list[str]:
    return re.findall(r"\w+(?:['\u2019]\w+)?", text.lower())


def first_words(record: Record) -> str:
    return " ".join(words(record["title"])[:FIRST_WORDS])


def with_typo(text: str, draw: random.Random) -> str:
    """Swaps, drops or replaces a letter of the longest word, but not its first."""
    word = max(text.split(), key=len)
    at = draw.randrange(1, len(word) - 1)
    middle = draw.choice([word[at + 1] + word[at], word[at + 1], draw.choice("aeiourstn") + word[at + 1]])
    return text.replace(word, word[:at] + middle + word[at + 2 :], 1)


def make_queries(records: Sequence[Record], count: int, seed: int) -> dict[str, list[Query]]:
    draw = random.Random(seed)
    titled = [record for record in records if words(record["title"] or "") and record["artist"]]
    sample = draw.sample(titled, count)
    accented = [record for record in titled if without_accents(first_words(record)) != first_words(record)]
    accented = draw.sample(accented, min(count, len(accented)))
    long_words = [record for record in sample if max(map(len, first_words(record).split())) >= TYPO_LETTERS_MIN]
    titles_with = Counter(word for record in titled for word in set(words(record["title"])))

    def by_artist(record: Record) -> Query:
        word = min(words(record["title"]), key=titles_with.__getitem__)
        return Query(f"{record['artist']} {word}", record, ("title", "artist"))

    return {
        "the title's first words": [Query(first_words(record), record) for record in sample],
        "the artist and the rarest word": [by_artist(record) for record in sample],
        "no accents": [Query(without_accents(first_words(record)), record) for record in accented],
        "one typo": [Query(with_typo(first_words(record), draw), record) for record in long_words],
        "each prefix while typing": [
            Query(first_words(record)[:end], record, is_unfinished=True)
            for record in sample[: count // 10]
            for end in range(1, len(first_words(record)) + 1)
        ],
    }


def make_pairs(records: Sequence[Record], names: str, seed: int) -> list[tuple[str, str]]:
    """Draws pairs of a word of a title and the surname beside that title."""
    draw, pairs = random.Random(seed), list[tuple[str, str]]()

    def is_long(word: str) -> bool:
        return len(word) >= PAIR_LETTERS_MIN and word.isalpha() and word not in FUNCTION_WORDS.split()

    for record in draw.sample(records, len(records)):
        surname = "".join(words((record[names] or "").split(",")[0])[-1:])
        title_words = [word for word in words(record["title"] or "") if is_long(word) and word != surname]
        if is_long(surname) and title_words and len(pairs) < PAIRS:
            pairs.append((draw.choice(title_words), surname))
    return pairs


@contextlib.contextmanager
def elacsym(binary: str, path: Path) -> Iterator[Engine]:
    with tempfile.TemporaryDirectory() as store, Server(binary, store) as server:
        url = f"http://127.0.0.1:{server.port}"
        namespace = NAMESPACE.rsplit("/")[-1]
        subprocess.run([binary, "import", "--url", url, namespace, path], check=True, capture_output=True)
        server.client.reconnect()
        server.client.ask("POST", f"{ADMIN}/flush")
        wait_idle(server.process, server.claimed)

        def search(query: Query) -> list[str]:
            body = {"search": {"query": query.text, "last_as_prefix": query.is_unfinished}, "limit": LIMIT}
            answer = server.client.ask("POST", f"{NAMESPACE}/query", json.dumps(body).encode())
            return [row["id"] for row in answer["rows"]]

        yield Engine("Elacsym", server.process, search)


@contextlib.contextmanager
def meilisearch(records: Sequence[Record]) -> Iterator[Engine]:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]

    def ask(method: str, path: str, body: object = None) -> Any:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
            connection.request(method, path, json.dumps(body) if body else None, {"content-type": "application/json"})
            return json.load(connection.getresponse())

    def search(query: Query) -> list[str]:
        body = {"q": query.text, "limit": LIMIT, "attributesToRetrieve": ["id"]}
        return [hit["id"] for hit in ask("POST", "/indexes/tate/search", body)["hits"]]

    command = ["meilisearch", "--http-addr", f"127.0.0.1:{port}", "--no-analytics", "--log-level", "OFF"]
    with contextlib.ExitStack() as stack:
        home = stack.enter_context(tempfile.TemporaryDirectory())
        process = subprocess.Popen(command, cwd=home, env={"PATH": os.environ["PATH"]}, stderr=subprocess.DEVNULL)
        stack.enter_context(process)
        stack.callback(process.terminate)
        wait_until(lambda: ask("GET", "/health")["status"] == "available")
        task = ask("POST", "/indexes/tate/documents?primaryKey=id", records)["taskUid"]
        wait_until(lambda: ask("GET", f"/tasks/{task}")["status"] == "succeeded")
        yield Engine("Meilisearch", process, search)


def measure(engine: Engine, queries: Sequence[Query], by_id: Mapping[str, Record]) -> list[str]:
    before = cpu_seconds(engine.process)
    found = sum(any(query.is_met_by(by_id[hit]) for hit in engine.search(query)) for query in queries)
    milliseconds = 1e3 * (cpu_seconds(engine.process) - before) / len(queries)
    return [f"{100 * found / len(queries):.1f}", f"{milliseconds:.1f}"]


def measure_form(engine: Engine, form: str, pairs: Sequence[tuple[str, str]], by_id: Mapping[str, Record]) -> list[str]:
    def has_both(word: str, name: str) -> bool:
        hits = engine.search(Query(form.format(word=word, name=name), {}))
        return bool(hits) and {word, name} <= set(words(" ".join(map(str, by_id[hits[0]].values()))))

    before = cpu_seconds(engine.process)
    found = sum(has_both(*pair) for pair in pairs)
    milliseconds = 1e3 * (cpu_seconds(engine.process) - before) / len(pairs)
    return [f"{100 * found / len(pairs):.1f}", f"{milliseconds:.1f}"]


def compare(
    binary: str,
    path: Path,
    records: Sequence[Record],
    kinds: Mapping[str, Sequence[Query]],
    pairs: Sequence[tuple[str, str]],
) -> None:
    by_id = {record["id"]: record for record in records}
    head, lines = ["query", "count"], [[kind, f"{len(queries):,}"] for kind, queries in kinds.items()]
    form_lines = [[form.format(word="WORD", name="NAME"), f"{len(pairs):,}"] for form in STRAY_FORMS]
    starts = [elacsym(binary, path)]
    if shutil.which("meilisearch"):
        starts.append(meilisearch(records))
    else:
        print("SKIPPED Meilisearch: no `meilisearch` on the PATH")
    for start in starts:
        with start as engine:
            head += [f"{engine.name}, % found", "CPU ms"]
            for line, queries in zip(lines, kinds.values(), strict=True):
                line += measure(engine, queries, by_id)
            for line, form in zip(form_lines, STRAY_FORMS, strict=True):
                line += measure_form(engine, form, pairs, by_id)
    print("\n\n".join(table(head, rows, 1) for rows in (lines, form_lines) if rows))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("server", metavar="SERVER", help="the release binary")
    parser.add_argument("source", metavar="FOLDER", type=Path, help="or a CSV file")
    parser.add_argument("--records", type=int, default=1000, help="the records to look for (%(default)s)")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--names", default="artist", help="the column of names (%(default)s)")
    given = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch:
        if given.source.is_file():
            with given.source.open(encoding="utf-8-sig", newline="") as file:
                records = [row | {"id": f"r{number}"} for number, row in enumerate(csv.DictReader(file))]
            path = Path(scratch, "catalogue.ndjson")
            path.write_text("".join(json.dumps(record) + "\n" for record in records))
            kinds = {}
        else:
            path = given.source / "docs.ndjson.gz"
            records = [json.loads(line) for line in gzip.decompress(path.read_bytes()).splitlines()]
            kinds = make_queries(records, given.records, given.seed)
        compare(given.server, path, records, kinds, make_pairs(records, given.names, given.seed))


if __name__ == "__main__":
    main()
