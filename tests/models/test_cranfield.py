"""Relevance on the Cranfield collection: through the server, and by the same pipeline in Python."""

import math
import re
from collections import Counter, defaultdict

import numpy as np
import snowballstemmer
from processes import BINARY, Server
from references import EMBEDDER, RERANKER, data_file, exported_reranker, records
from sentence_transformers import CrossEncoder, SentenceTransformer

STOP_WORDS = set(
    re.findall(
        r"\w+",
        "a an and are as at be but by for if in into is it no not of on or such that the their then there these they "
        "this to was will with",
    )
)
FUSED_ROWS, RERANKED_ROWS, RERANKED_TOKENS = 100, 20, 128


def ndcg(rankings, judgments):
    def gain(values):
        return sum(value / math.log2(rank + 2) for rank, value in enumerate(values[:10]))

    return np.mean(
        [
            gain([judged.get(id, 0) for id in ranking]) / gain(sorted(judged.values(), reverse=True))
            for ranking, judged in zip(rankings, judgments, strict=True)
        ]
    )


def bm25(texts, questions):
    """The score of each text for each question."""
    stemmer = snowballstemmer.stemmer("english")

    def terms(text):
        return stemmer.stemWords([word for word in re.findall(r"\w+", text.lower()) if word not in STOP_WORDS])

    counts = [Counter(terms(text)) for text in texts]
    lengths = np.array([count.total() for count in counts])
    norms, scores = 1.2 * (0.25 + 0.75 * lengths / lengths.mean()), np.zeros((len(questions), len(texts)))
    for row, question in zip(scores, questions, strict=True):
        for term in terms(question):
            frequencies = np.array([count[term] for count in counts])
            n_texts = np.count_nonzero(frequencies)
            row += math.log(1 + (len(texts) - n_texts + 0.5) / (n_texts + 0.5)) * frequencies / (frequencies + norms)
    return scores


def best(scores, count):
    return np.argsort(-scores, axis=1, kind="stable")[:, :count]


def normalized(scores):
    top = np.take_along_axis(scores, best(scores, FUSED_ROWS), axis=1)
    return np.clip((scores - top[:, -1:]) / (top[:, :1] - top[:, -1:]), 0, 1)


def python_rankings(documents, questions):
    texts, embedder = [document["text"] for document in documents], SentenceTransformer(EMBEDDER)
    words, meaning = bm25(texts, questions), embedder.encode(questions) @ embedder.encode(texts).T
    both = best(normalized(words) + normalized(meaning), RERANKED_ROWS)
    pairs = [(question, texts[row]) for question, rows in zip(questions, both, strict=True) for row in rows]
    scores = CrossEncoder(RERANKER, max_length=RERANKED_TOKENS).predict(pairs, batch_size=8).reshape(both.shape)
    rows = {
        "words": best(words, 10),
        "meaning": best(meaning, 10),
        "both": both,
        "reranked": np.take_along_axis(both, best(scores, 10), axis=1),
    }
    ids = np.array([document["id"] for document in documents])
    return {name: ids[found].tolist() for name, found in rows.items()}


def server_rankings(server, questions):
    def ids(question, semantic, **more):
        search = {"query": question, "syntax": False, "typos": False, "semantic": semantic}
        query = {"search": search, "limit": RERANKED_ROWS} | more
        return [row["id"] for row in server.post("/v2/namespaces/cranfield/query", query)["rows"]]

    def reranked(question):
        rerank_by = {"model": "ranker", "attribute": "text", "query": question}
        return ids(question, True, include_attributes=["text"], rerank_by=rerank_by)

    weights = {"words": 0, "meaning": 1, "both": True}
    rankings = {name: [ids(question, weight) for question in questions] for name, weight in weights.items()}
    return rankings | {"reranked": [reranked(question) for question in questions]}


def test_hybrid_beats_both_of_its_parts_and_no_stage_is_worse_than_python(request, processes, hub_access):
    corpus = data_file(request.node.name, "ELACSYM_DATA_CRANFIELD", "corpus.ndjson.gz")
    queries, judgments = records(corpus.with_name("queries.ndjson")), defaultdict(dict)
    for line in corpus.with_name("qrels.tsv").read_text().splitlines()[1:]:
        query, document, relevance = line.split()
        judgments[query][document] = int(relevance)
    questions, judgments = [query["text"] for query in queries], [judgments[query["id"]] for query in queries]

    ranker = {"NAME": "ranker", "API": "local", "PATH": str(exported_reranker()), "MAX_TOKENS": str(RERANKED_TOKENS)}
    environment = hub_access | {f"ELACSYM_MODELS__0__{key}": value for key, value in ranker.items()}
    server = Server(processes.start([BINARY, "serve", "--listen=127.0.0.1:0", "--embed"], environment))
    load = processes.start([BINARY, "import", corpus, "-n", "cranfield", "--embed", "text", "--url", server.url])
    assert load.wait(900) == 0, load.log.read_text()

    found = {name: ndcg(rankings, judgments) for name, rankings in server_rankings(server, questions).items()}
    expected = {name: ndcg(ids, judgments) for name, ids in python_rankings(records(corpus), questions).items()}
    print("", *(f"nDCG@10 {name}: {found[name]:.4f}, Python {expected[name]:.4f}" for name in found), sep="\n")
    assert found["both"] > max(found["words"], found["meaning"])
    # The search box has rules of its own besides BM25, so only the search by meaning must be equal.
    assert abs(found["meaning"] - expected["meaning"]) < 0.005
    assert all(found[name] > expected[name] - 0.005 for name in found)
