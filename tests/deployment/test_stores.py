"""Servers on stores that throttle, stall, hide behind proxies or lack put-if-absent."""

import base64
import random
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from minio import keys
from processes import BINARY
from proxy import KEY, SECRET, OneWriteASecond, checks_then_writes, error, ignores_conditions, lacks_conditions


def test_per_key_write_throttling_fails_no_start_or_write(processes, store):
    store.quirk = OneWriteASecond()
    # Two servers of one fleet would forward their writes, and not race for a slot.
    servers = [processes.serve(store.settings | {"ELACSYM_FLEET__ENABLED": value}) for value in ("true", "false")]
    with ThreadPoolExecutor(2) as pool:
        for n in range(0, 40, 2):
            list(pool.map(lambda server, id: server.write(id), servers, (n, n + 1)))
    assert any("/wal/" in key for key in store.quirk.throttled)
    for n, server in enumerate(servers, 40):
        server.write(n)
        server.operate("flush")
    servers[0].operate("compact")
    for server in [*servers, processes.serve(store.settings)]:
        assert server.ids() == list(range(42))
        assert "WARN" not in server.log()


def checks_then_writes_rarely(request):
    return "/races/50" in request.path and checks_then_writes(request)


UNFIT = [
    (ignores_conditions, "create_twice"),
    (checks_then_writes, "create_race"),
    (lacks_conditions, "no put-if-absent"),
]


@pytest.mark.parametrize("is_copy", [False, True])
@pytest.mark.parametrize("quirk, reason", UNFIT)
def test_store_without_put_if_absent_is_refused_even_with_a_copied_bucket(processes, store, quirk, reason, is_copy):
    if is_copy:
        processes.serve(store.settings | {"ELACSYM_STORAGE__ENDPOINT": f"http://{store.upstream}"}).write(1)
    store.quirk = quirk
    assert reason in processes.refusal(store.settings)


@pytest.mark.parametrize(
    "quirk, reason", [*UNFIT, (checks_then_writes_rarely, "conditional writes to a key"), (lambda request: None, None)]
)
def test_thorough_doctor_names_the_cause_and_leaves_no_object_and_no_secret(processes, store, quirk, reason):
    processes.serve(store.settings).stop()
    keys_before, store.quirk = keys(store), quirk
    report = processes.run([BINARY, "doctor", "--thorough"], store.settings, status=1 if reason else 0)
    assert (reason or "result: passed") in report
    assert keys(store) == keys_before
    for secret in (KEY, SECRET, "127.0.0.1", store.settings["ELACSYM_STORAGE__URL"].split("/")[-1]):
        assert secret not in report


@pytest.mark.parametrize("quirk", [ignores_conditions, lacks_conditions])
def test_restart_detects_lost_put_if_absent_in_three_requests(processes, store, quirk):
    processes.serve(store.settings).stop()
    store.quirk, store.seen = quirk, []
    assert "no put-if-absent" in processes.refusal(store.settings)
    assert len({(method, path) for method, path, _ in store.seen if "list-type" not in path}) == 3


def test_write_outage_blocks_startup_only_on_an_unchecked_store(processes, store):
    processes.serve(store.settings | {"ELACSYM_STORAGE__ENDPOINT": f"http://{store.upstream}"}).write(1)
    store.quirk = outage = lambda request: request.is_create and error(503, "SlowDown")
    assert "does not accept writes" in processes.refusal(store.settings)
    store.quirk = lambda request: None
    processes.serve(store.settings).stop()
    store.quirk = outage
    assert processes.serve(store.settings).ids() == [1]


@pytest.mark.parametrize("quirk, reason", [*UNFIT, (lambda request: None, None)])
def test_read_only_store_serves_queries_and_is_checked_once_writable(processes, store, quirk, reason):
    processes.serve(store.settings | {"ELACSYM_STORAGE__ENDPOINT": f"http://{store.upstream}"}).write(1)
    store.quirk = lambda request: request.command != "GET" and error(403, "AccessDenied")
    server = processes.serve(store.settings)
    assert server.ids() == [1]
    assert "store was not checked" in server.log()
    server.write(2, status=503)
    store.quirk = quirk
    if reason:
        assert reason in server.write(3, status=503)["error"]
    else:
        server.write(3)
    assert server.ids() == ([1] if reason else [1, 3])


def test_settings_override_aws_variables_and_the_endpoint_is_shown(processes, store):
    other = {
        "AWS_ENDPOINT_URL_S3": f"{store.url}/other",
        "AWS_ACCESS_KEY_ID": "a",
        "AWS_SECRET_ACCESS_KEY": "b",
        "AWS_SESSION_TOKEN": "c",
    }
    for output in (
        processes.serve(store.settings | other).log(),
        processes.run([BINARY, "doctor"], store.settings | other),
    ):
        assert f"at {store.url}" in output
    assert all(path.startswith("/test") and "x-amz-security-token" not in headers for _, path, headers in store.seen)


def test_missing_bucket_is_reported_at_startup(processes, store):
    assert "the bucket does not exist" in processes.refusal(store.settings | {"ELACSYM_STORAGE__URL": "s3://mistyped"})


def test_404_of_a_proxy_is_not_the_end_of_the_log(processes, store):
    reader, writer = processes.serve(store.settings), processes.serve(store.settings)
    reader.write(1)
    assert reader.ids() == [1]
    writer.write(2)
    store.quirk = lambda request: (404, {}, b"default backend - 404")
    assert reader.query(status=503)["type"] == "store_unavailable"
    store.quirk = lambda request: None
    assert reader.ids() == [1, 2]


@pytest.mark.parametrize("key", ["/wal/", ".parquet"])
@pytest.mark.parametrize(
    "answer, wait", [(error(503, "SlowDown", retry_after="1"), 1), (error(400, "RequestTimeout"), 0)]
)
def test_retries_of_a_create_honour_retry_after(processes, store, key, answer, wait):
    server, times = processes.serve(store.settings), []
    server.write(1)

    def fails_twice(request):
        if request.is_create and key in request.path:
            times.append(time.monotonic())
            return len(times) <= 2 and answer

    store.quirk = fails_twice
    server.write(2)
    server.operate("flush")
    assert min(times[1] - times[0], times[2] - times[1]) >= wait
    assert server.ids() == [1, 2]


def test_retry_after_beyond_the_retry_budget_fails_the_write(processes, store):
    server = processes.serve(store.settings)
    server.write(1)
    store.quirk, store.seen = lambda request: request.is_create and error(503, "SlowDown", retry_after="3600"), []
    assert "SlowDown" in server.write(2, status=503)["error"]
    assert sum(method == "PUT" and "/wal/" in path for method, path, _ in store.seen) == 1


def test_timeout_grows_with_upload_size_but_a_stalled_read_times_out(processes, store):
    server = processes.serve(
        store.settings | {"ELACSYM_STORAGE__REQUEST_TIMEOUT_MS": "2000", "ELACSYM_STORAGE__RETRY_MAX_TRIES": "1"}
    )
    store.quirk = lambda request: time.sleep(len(request.body) / (2 << 20))
    rows = [{"id": n, "blob": base64.b64encode(random.Random(n).randbytes(1 << 20)).decode()} for n in range(6)]
    server.post(
        "/v2/namespaces/books", {"upsert_rows": rows, "schema": {"blob": {"type": "string", "filterable": False}}}
    )
    server.operate("flush")
    assert sum(int(headers.get("content-length", 0)) > 5 << 20 for _, _, headers in store.seen) == 2
    store.quirk = lambda request: time.sleep(5)
    assert "no reply within 2000 ms" in server.query(status=503)["error"]
