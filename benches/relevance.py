"""Measures how well an import and the search box rank with no options, beside BM25 with stems and stop words.

Each FOLDER is a judged set in BEIR's form: `corpus.jsonl`, `queries.jsonl` and `qrels/test.tsv`. Its language is
English, unless its name ends in a code such as `-ru`. bm25s is scored here, and Elacsym by `elacsym evaluate`.
"""

import argparse
import importlib
import json
import math
import statistics
import subprocess
import tempfile
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from vectors.report import table

bm25s, regex, stemmers = map(importlib.import_module, ("bm25s", "regex", "Stemmer"))

CUTOFF = 10
STEMMERS = {"ar": "arabic", "de": "german", "el": "greek", "en": "english", "es": "spanish", "hi": "hindi"}
STEMMERS |= {"ro": "romanian", "ru": "russian", "tr": "turkish"}
# Scripts without spaces, which the peer gets as pairs of letters.
UNSPACED = regex.compile(r"[\p{Han}\p{Thai}]+")
WORD = regex.compile(r"[\p{L}\p{M}\p{N}_]{2,}")
WEIGHTS = {"words": 0, "meaning": 1, "both": 0.5}


def records(path: Path) -> list[dict[str, Any]]:
    return [json.loads(line) for line in path.read_text(encoding="utf-8").splitlines() if line]


def language_of(folder: Path) -> str:
    code = folder.name.rpartition("-")[2]
    return code if len(code) == 2 else "en"


def analyzer(language: str) -> Callable[[str], list[str]]:
    """Like that of bm25s, whose pattern would cut words at their vowel signs."""
    try:
        stop_words = set(bm25s.tokenization._infer_stopwords(language))
    except ValueError:
        stop_words = set()
    stem = stemmers.Stemmer(STEMMERS[language]).stemWords if language in STEMMERS else list

    def terms(text: str) -> list[str]:
        pairs = [run[at : at + 2] for run in UNSPACED.findall(text) for at in range(max(1, len(run) - 1))]
        words = WORD.findall(UNSPACED.sub(" ", text).lower())
        return [*stem([word for word in words if word not in stop_words]), *pairs]

    return terms


def ndcg(ranking: Sequence[str], grades: Mapping[str, float]) -> float:
    def gain(values: Sequence[float]) -> float:
        return sum(max(value, 0) / math.log2(rank + 2) for rank, value in enumerate(values[:CUTOFF]))

    return gain([grades.get(id, 0) for id in ranking]) / gain(sorted(grades.values(), reverse=True))


def measure_peer(folder: Path) -> float:
    judgments: dict[str, dict[str, float]] = defaultdict(dict)
    for line in (folder / "qrels/test.tsv").read_text(encoding="utf-8").splitlines()[1:]:
        question_id, document_id, grade = line.split("\t")
        judgments[question_id][document_id] = float(grade)
    corpus, terms, index = records(folder / "corpus.jsonl"), analyzer(language_of(folder)), bm25s.BM25()
    index.index([terms(f"{row.get('title', '')} {row['text']}") for row in corpus], show_progress=False)
    values = []
    for question in records(folder / "queries.jsonl"):
        if max(judgments[question["_id"]].values(), default=0) > 0:
            (rows,), (scores,) = index.retrieve([terms(question["text"]) or [""]], k=CUTOFF, show_progress=False)
            ranking = [corpus[row]["_id"] for row, score in zip(rows, scores, strict=True) if score > 0]
            values.append(ndcg(ranking, judgments[question["_id"]]))
    return statistics.fmean(values)


def measure(binary: str, folder: Path, is_semantic: bool) -> list[float]:
    """Returns the nDCG of the search box, or with `is_semantic` that at each of `WEIGHTS`."""
    with tempfile.TemporaryDirectory() as store:

        def run(command: str, *arguments: object) -> str:
            words = [binary, command, "--storage-url", store, "-n", "set", *map(str, arguments)]
            return subprocess.run(words, check=True, stdout=subprocess.PIPE, text=True).stdout

        run("import", folder / "corpus.jsonl", *(["--embed", "text"] if is_semantic else []))
        weights = [f"--semantic={weight}" for weight in WEIGHTS.values() if is_semantic]
        report = json.loads(run("evaluate", folder, "--json", f"--depth={CUTOFF}", *weights))
        return [setting["ndcg"] for setting in report["settings"]]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", metavar="SERVER", help="the release binary")
    parser.add_argument("folders", metavar="FOLDER", type=Path, nargs="+")
    parser.add_argument("--semantic", action="store_true", help="also embeds English sets, with the default model")
    given, lines = parser.parse_args(), []
    for folder in given.folders:
        peer, (ours,) = measure_peer(folder), measure(given.binary, folder, False)
        is_semantic = given.semantic and language_of(folder) == "en"
        parts = [f"{value:.4f}" for value in measure(given.binary, folder, True)] if is_semantic else [""] * 3
        lines.append([folder.name, f"{peer:.4f}", f"{ours:.4f}", f"{ours - peer:+.4f}", *parts])
    print(f"nDCG@{CUTOFF}\n\n{table(['set', 'bm25s', 'search box', 'difference', *WEIGHTS], lines, 1)}")


if __name__ == "__main__":
    main()
