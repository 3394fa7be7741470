"""Each route of each protocol gets inflated requests, over inflated rows."""

import itertools
import json
import os
import re
import time
from collections import Counter, namedtuple
from dataclasses import replace
from random import Random

import grpc_examples
import own_examples
import pytest
import qdrant_examples
import rows
from example import Example
from inflate import BODY_BYTES, UNCHANGED, inflate, places
from messages import Misfit
from node import LONG_TIMEOUT_SECONDS, SHORT_TIMEOUT_SECONDS
from processes import ROOT, http
from transports import KEY, sender
from watch import watch

SEED = int(os.environ.get("ELACSYM_TEST_SEED", "1"))
SECONDS = float(os.environ.get("ELACSYM_TEST_SECONDS", "0"))
EXAMPLES = [*own_examples.EXAMPLES, *qdrant_examples.EXAMPLES, *grpc_examples.EXAMPLES]
GROWING = [example for example in EXAMPLES if any(weight >= 1 for *_, weight in places(example.body))]
REFUSALS = (400, 413, 414, 422, 431)
# A refused request is tried again in smaller sizes, since the worst input lies just below a limit.
# The short run leaves out the largest size.
SIZES = [BODY_BYTES // 8**step for step in range(0 if SECONDS else 1, 5)]
# The wrappers of gRPC make a body several times larger than its example.
SHRINKAGE = {"grpc": 4}
NUMBERS = itertools.count()

Attempt = namedtuple("Attempt", "request namespace history outcome")


@pytest.fixture(scope="module")
def loaded(node):
    # VecStore's snapshots name no namespace.
    for name in ("small", "default"):
        rows.load_namespace(node, name, rows.contents())
    rows.load_collection(node, "small-points", rows.contents(), 1)
    # More long lists show more faults, and slow each request.
    large = rows.contents(Random(SEED), n_more_lists=8 if SECONDS else 0)
    rows.load_namespace(node, "large", large)
    rows.load_collection(node, "large-points", large, 20_000)
    return node


def namespace_for(node, example, size):
    """Makes what the example needs."""
    source = f"{size}-points" if example.is_qdrant else size
    if example.is_read:
        return source
    name = f"branch{next(NUMBERS)}"
    node.prepare("http", rows.WRITE, {"branch_from_namespace": source}, name)
    if example.needs:
        node.prepare("http", *rows.PREPARATIONS[example.needs], name)
    return name


def routes(*protocols):
    return {own_examples.template(example.route) for example in EXAMPLES if example.protocol in protocols}


def test_each_route_has_an_example(node):
    node.serve(LONG_TIMEOUT_SECONDS)
    assert routes("http", "events", "websocket", "ndjson", "table") == own_examples.operations().keys()

    table = re.findall(r'\(Method::(\w+), +"(/.*?)",', (ROOT / "src/server/http/qdrant.rs").read_text())
    assert routes("qdrant") == {f"{method} {path}" for method, path in table}

    served = set(re.findall(r'"(/qdrant\.\w+/\w+)"', (ROOT / "src/server/grpc/qdrant/mod.rs").read_text()))
    assert served == {route for route in routes("grpc") if route.startswith("/qdrant.")}
    assert grpc_examples.BODIES.keys() <= routes("grpc")

    headers = {"authorization": f"Bearer {KEY}", "accept": "application/json, text/event-stream"}
    _, reply = http(f"{node.url}/mcp", {"jsonrpc": "2.0", "id": 1, "method": "tools/list"}, headers)
    assert routes("mcp") == {tool["name"] for tool in json.loads(reply)["result"]["tools"]}


def test_each_example_is_valid(loaded):
    """An example that is refused as it stands would test nothing but the parser."""
    loaded.serve(LONG_TIMEOUT_SECONDS)
    wrong = []
    for example in EXAMPLES:
        status, reply = sender(loaded, example, namespace_for(loaded, example, "small"))()
        if status != example.refusal if example.refusal else status >= 300:
            wrong.append(f"{example.label} {json.dumps(example.body):.150}: {status} {reply:.300}")
    assert not wrong, "\n".join(wrong)


def schedule(random):
    """One example of each route. Then any that can grow, for the given time, each write with a read of its rows."""
    shuffled = random.sample(EXAMPLES, len(EXAMPLES))
    for example in {example.label: example for example in shuffled}.values():
        yield example, None
    deadline = time.monotonic() + SECONDS
    while time.monotonic() < deadline:
        example = random.choice(GROWING)
        reads = [other for other in GROWING if other.is_read and other.is_qdrant == example.is_qdrant]
        yield example, None if example.is_read else random.choice(reads)


def attempts(node, example, seed, namespace=None):
    """Yields each request that was sent."""
    previous_body = ()
    for n_bytes in SIZES:
        body, history = inflate(example.body, Random(seed), n_bytes // SHRINKAGE.get(example.protocol, 1))
        if body == previous_body:
            return
        node.serve(SHORT_TIMEOUT_SECONDS)
        name = namespace or namespace_for(node, example, "large")
        request = replace(example, body=body)
        try:
            outcome = watch(node, request, name)
        except Misfit:
            # No gRPC message has this body, as when a keyword has grown or a map of texts has been nested.
            yield from attempts(node, example, f"{seed}/again", namespace)
            return
        yield Attempt(request, name, history, outcome)
        if outcome.fault or outcome.status not in REFUSALS:
            return
        previous_body = body


def generate(node):
    """Yields the attempts of each example."""
    for number, (example, read) in enumerate(schedule(Random(SEED))):
        tried = list(attempts(node, example, f"{SEED}/{number}"))
        yield tried
        if read and tried[-1].outcome.status == 200:
            yield list(attempts(node, read, f"{SEED}/{number}/read", tried[-1].namespace))
        if SECONDS and not example.is_read:
            # The unflushed rows of all branches would fill the memory. Some examples have deleted or locked theirs.
            node.serve(SHORT_TIMEOUT_SECONDS)
            sender(node, Example("http", "DELETE /v2/namespaces/{ns}"), tried[-1].namespace)()


def shares(statuses):
    return ", ".join(f"{status}: {count / statuses.total():.0%}" for status, count in statuses.most_common())


def test_inflated_requests_stay_within_the_limits(loaded, tmp_path, capsys):
    all_statuses = Counter()
    last_statuses = Counter()
    faults = []
    for number, tried in enumerate(generate(loaded)):
        all_statuses.update(attempt.outcome.status for attempt in tried)
        request, namespace, history, outcome = tried[-1]
        if history != UNCHANGED:
            last_statuses[outcome.status] += 1
        if outcome.fault:
            file = tmp_path / f"{number}.json"
            file.write_text(json.dumps(request.body))
            faults.append(f"seed {SEED}, {request.label} on {namespace}, {history}, in {file}: {outcome}")
            print(faults[-1], flush=True)
    with capsys.disabled():
        print(f"\nseed {SEED}: {all_statuses.total()} requests; {shares(all_statuses)}")
        print(f"{last_statuses.total()} inflated examples, in the last size that was tried; {shares(last_statuses)}")
    assert not faults, "\n".join(faults)
    assert sum(last_statuses[status] for status in REFUSALS) < last_statuses.total() / 2
