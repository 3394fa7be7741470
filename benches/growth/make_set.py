"""Makes a large set of real vectors for `benches/run growth`: passages of source code, embedded by WordLlama.

A passage is ten consecutive words of a file, and repeated passages are dropped. Writes `base.npy`, rows of unit length
as float16 in the order of the files, so that topics drift, and `queries.npy`, from files that are left out.

Fifty million rows of 64 dimensions take 6.4 GB. The `.orig.tar.xz` archives of these Debian packages have enough:
`apt-get source --download-only linux llvm-toolchain-14 libreoffice openjdk-17 firefox-esr chromium`.

Needs `pip install numpy scipy safetensors 'tokenizers<1' wordllama`.
"""

import argparse
import importlib
import importlib.util
import itertools
import re
import sys
import tarfile
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

PASSAGE_WORDS = 10
QUERIES = 500
# One file in so many is left out for the queries.
LEFT_OUT_DIVISOR = 200
STEP_ROWS = 1_000_000
WORD = re.compile(rb"[a-z]{2,20}")
SUFFIXES = tuple(".c .cc .cpp .cxx .go .h .html .hxx .idl .java .js .md .mjs .mm .py .rs .rst .td .ts .txt".split())
# Larger files are mostly generated tables.
FILE_BYTES_MAX = 1 << 19

Passages = NDArray[np.int32]
Vectors = NDArray[np.float32]


class Words:
    """Numbers the words as they come, and embeds passages of those numbers."""

    def __init__(self, dims: int, seed: int) -> None:
        spec = importlib.util.find_spec("wordllama")
        assert spec and spec.origin, "expected the package wordllama"
        home = Path(spec.origin).parent
        weights = importlib.import_module("safetensors.numpy").load_file(home / "weights/l2_supercat_256.safetensors")
        # The model is trained so that the first dimensions of a vector are an embedding too.
        self.token_vectors: Vectors = next(iter(weights.values()))[:, :dims].astype(np.float32)
        tokenizer_file = str(home / "tokenizers/l2_supercat_tokenizer_config.json")
        self.tokenizer = importlib.import_module("tokenizers").Tokenizer.from_file(tokenizer_file)
        self.random = np.random.default_rng(seed)
        self.numbers: defaultdict[bytes, int] = defaultdict()
        self.numbers.default_factory = self.numbers.__len__
        self.vectors: Vectors = np.empty((0, dims), np.float32)
        self.keys: NDArray[np.uint64] = np.empty(0, np.uint64)

    def passages(self, text: bytes) -> Passages:
        words = WORD.findall(text.lower())
        numbers = np.fromiter(map(self.numbers.__getitem__, words), np.int32, len(words))
        return numbers[: len(words) // PASSAGE_WORDS * PASSAGE_WORDS].reshape(-1, PASSAGE_WORDS)

    def learn(self) -> None:
        """Gives each new word its vector, and a random key."""
        words = [word.decode() for word in itertools.islice(self.numbers, len(self.keys), None)]
        encodings = self.tokenizer.encode_batch(words, add_special_tokens=False)
        self.vectors = np.vstack([self.vectors, *(self.token_vectors[one.ids].sum(axis=0) for one in encodings)])
        self.keys = np.concatenate([self.keys, self.random.integers(0, 2**63, len(words), np.uint64)])

    def embed(self, passages: Passages) -> Vectors:
        starts = np.arange(0, passages.size + 1, PASSAGE_WORDS)
        entries = (np.ones(passages.size, np.float32), passages.ravel(), starts)
        counts = importlib.import_module("scipy.sparse").csr_matrix(entries, (len(passages), len(self.vectors)))
        vectors: Vectors = counts @ self.vectors
        return np.asarray(vectors / np.linalg.norm(vectors, axis=1, keepdims=True))


def files_of(archives: list[Path]) -> Iterator[bytes]:
    for path in archives:
        with tarfile.open(path, "r:*") as archive:
            for member in archive:
                if member.name.endswith(SUFFIXES) and member.isfile() and member.size <= FILE_BYTES_MAX:
                    file = archive.extractfile(member)
                    assert file
                    yield file.read()


def steps_of(archives: list[Path], words: Words) -> Iterator[tuple[Passages, NDArray[np.bool_]]]:
    """Yields about `STEP_ROWS` passages at a time, and whether each is from a file that is left out."""
    parts: list[Passages] = []
    n_rows = 0
    for text in itertools.chain(files_of(archives), [None]):
        if text is not None:
            parts.append(words.passages(text))
            n_rows += len(parts[-1])
        if parts and (text is None or n_rows >= STEP_ROWS):
            words.learn()
            is_left_out = words.random.integers(LEFT_OUT_DIVISOR, size=len(parts)) == 0
            yield np.concatenate(parts), np.repeat(is_left_out, [len(part) for part in parts])
            parts, n_rows = [], 0


def make(folder: Path, archives: list[Path], shape: tuple[int, int], seed: int) -> None:
    count, dims = shape
    words = Words(dims, seed)
    folder.mkdir(parents=True, exist_ok=True)
    unfinished = folder / "unfinished.npy"
    base = np.lib.format.open_memmap(unfinished, "w+", "<f2", shape)
    seen_keys = np.zeros(1, np.uint64)
    left_out: list[Passages] = []
    end = 0
    for passages, is_left_out in steps_of(archives, words):
        # The same words in another order have the same vector.
        keys, firsts = np.unique(words.keys[passages].sum(axis=1), return_index=True)
        places = np.searchsorted(seen_keys, keys)
        is_new = seen_keys[np.minimum(places, len(seen_keys) - 1)] != keys
        seen_keys = np.insert(seen_keys, places[is_new], keys[is_new])
        new = np.sort(firsts[is_new])
        left_out.append(passages[new[is_left_out[new]]])
        rows = passages[new[~is_left_out[new]]][: count - end]
        base[end : end + len(rows)] = words.embed(rows)
        end += len(rows)
        print(f"{end:,} rows", file=sys.stderr, flush=True)
        if end == count:
            break
    if end < count:
        print(f"expected {count:,} distinct passages, found {end:,}: give more archives for more", file=sys.stderr)
        np.save(folder / "fewer.npy", base[:end])
        (folder / "fewer.npy").replace(unfinished)
    base.flush()
    np.save(folder / "queries.npy", words.embed(words.random.permutation(np.concatenate(left_out))[:QUERIES]))
    unfinished.rename(folder / "base.npy")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", metavar="FOLDER", type=Path)
    parser.add_argument("archives", metavar="ARCHIVE", type=Path, nargs="+", help="a tar file of source code")
    parser.add_argument("--rows", type=int, default=50_000_000, help="(%(default)s)")
    parser.add_argument("--dims", type=int, choices=(64, 128, 256), default=64, help="(%(default)s)")
    parser.add_argument("--seed", type=int, default=1, help="of the files that are left out (%(default)s)")
    given = parser.parse_args()
    make(given.folder, given.archives, (given.rows, given.dims), given.seed)


if __name__ == "__main__":
    main()
