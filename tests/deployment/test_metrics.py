"""Counters of known requests, and `elacsym top` at a wrong address."""

from processes import BINARY


def test_each_request_row_and_error_is_counted_once(processes):
    server = processes.serve({"ELACSYM_STORAGE__URL": "memory://"})
    server.write(1, 2, 3)
    server.post("/v2/namespaces/books", {"deletes": [3]})
    server.post("/v2/namespaces/books", {"upsert_rows": [{"id": 4, "vector": [1]}]}, status=400)
    server.nearest()
    code = server.query(["vector", "ANN", [1]], status=400)["type"]
    expected = {
        "upserts_total": 1,
        "upsert_duration_seconds_count": 1,
        "deletes_total": 1,
        'written_rows_total{operation="upsert"}': 3,
        'written_rows_total{operation="delete"}': 1,
        'batch_operations_total{result="ok"}': 2,
        'batch_operations_total{result="refused"}': 1,
        "queries_total": 2,
        "query_duration_seconds_count": 2,
        "query_validation_errors_total": 1,
        f'errors_total{{route="/v2/namespaces/{{ns}}/query",type="{code}"}}': 1,
        "namespaces": 1,
        "vectors": 2,
    }
    metrics = server.metrics()
    assert {name: metrics[f"elacsym_{name}"] for name in expected} == expected


def test_top_reports_an_address_that_is_not_elacsym(processes, store):
    for status, message in ((404, "no metrics from"), (200, "expected an Elacsym server")):
        store.quirk = lambda request, status=status: (status, {}, b"<html>")
        assert message in processes.run([BINARY, "top", "--url", store.url], status=1)
