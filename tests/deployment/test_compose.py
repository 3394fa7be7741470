"""The services of docker-compose.yml as plain processes, from the same files, under load.

Addresses and paths are moved to loopback and a temporary folder, and Prometheus scrapes ten times as often. The tests'
collector stands in for Jaeger. Grafana does not run: its queries go to the Prometheus that its data source names.
"""

import json
import math
import re
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlencode

import pytest
import yaml
from collector import Collector
from fronts import HAPROXY_CONFIG, HAProxy, grpc_is_serving
from processes import BINARY, ROOT, Processes, Server, eventually, free_address, http

IMAGE = (ROOT / "Dockerfile").read_text()
IMAGE_SETTINGS = dict(re.findall(r"(ELACSYM_\w+)=(\S+)", IMAGE.split("\nENV ")[1]))
FLEET = {"COMPOSE_PROFILES": "fleet"}
PEERS = ["elacsym-2", "elacsym-3"]
LISTENERS = ["minio:9000", "minio:9001", "prometheus:9090", "haproxy:8080", "haproxy:50052", "haproxy:8404"]
LISTENERS += [f"{name}:{port}" for name in ["elacsym", *PEERS] for port in (3000, 50051)]
DASHBOARDS = sorted((ROOT / "grafana/dashboards").glob("*.json"))


def read(path):
    return yaml.safe_load((ROOT / path).read_text())


RULES = [rule for group in read("grafana/rules.yml")["groups"] for rule in group["rules"]]


def services(processes, environment=None):
    command = [
        "docker-compose",
        "--env-file",
        "/dev/null",
        "-f",
        ROOT / "docker-compose.yml",
        "config",
        "--format",
        "json",
    ]
    return json.loads(processes.run(command, environment))["services"]


class Stack:
    def __init__(self, processes, collector):
        self.processes, self.collector, self.services = processes, collector, services(processes, FLEET)
        self.addresses = {name: free_address() for name in LISTENERS}
        self.addresses["jaeger:4318"] = f"127.0.0.1:{collector.http.server_port}"
        assert {name.split(":")[0] for name in self.addresses} <= set(self.services)
        self.start("minio", ["minio"])
        eventually(lambda: http(f"http://{self.addresses['minio:9000']}/minio/health/cluster")[0] == 200)
        assert self.start("make-bucket", []).wait(60) == 0
        self.server = self.serve("elacsym")
        _, *check = json.loads(re.search(r"^HEALTHCHECK .* CMD (.*)", IMAGE, re.M)[1])
        assert self.start("elacsym", [BINARY, *check], IMAGE_SETTINGS).wait(60) == 0
        self.start("prometheus", ["prometheus", "--web.listen-address=:9090"])
        (source,) = read("grafana/provisioning/datasources/prometheus.yml")["datasources"]
        self.prometheus = self.on_loopback(source["url"], "grafana")

    def serve(self, name):
        _, port = self.addresses[f"{name}:{IMAGE_SETTINGS['ELACSYM_SERVER__GRPC']}"].split(":")
        settings = IMAGE_SETTINGS | {"ELACSYM_SERVER__GRPC": port}
        return Server(self.start(name, [BINARY, "serve"], settings), key="elacsym-key")

    def published(self, name, port):
        """Returns the address behind a port of the host."""
        (found,) = [found for found in self.services[name]["ports"] if found["published"] == str(port)]
        assert found["host_ip"] == "127.0.0.1"
        return self.addresses[f"{name}:{found['target']}"]

    def on_loopback(self, text, service):
        """Replaces addresses; one that no service listens on is an error."""
        return re.sub(
            r"(?:0\.0\.0\.0|([a-z][a-z\d-]*)?):(\d{4,5})\b",
            lambda found: self.addresses[f"{found[1] or service}:{found[2]}"],
            text,
        )

    def start(self, name, program, defaults=None):
        service = self.services[name]
        paths = {volume["target"]: self.mount(name, volume) for volume in service.get("volumes", [])}

        def moved(word):
            flag, equals, value = self.on_loopback(word, name).rpartition("=")
            return flag + equals + paths.get(value, value)

        command = program + (service.get("entrypoint") or []) + (service.get("command") or [])
        environment = (defaults or {}) | service.get("environment", {})
        return self.processes.start(
            list(map(moved, command)), {key: moved(value) for key, value in environment.items()}
        )

    def mount(self, name, volume):
        path = self.processes.folder / name / volume["target"].lstrip("/")
        path.parent.mkdir(parents=True, exist_ok=True)
        if volume["type"] == "bind":
            # Only Docker's DNS knows the names of services.
            text = re.sub(r"dns_sd_configs: .*", "", Path(volume["source"]).read_text())
            path.write_text(self.on_loopback(text, name).replace("interval: 10s", "interval: 1s"))
        return str(path)

    def series(self, query):
        """Evaluates a query until it has a number."""

        def numbers():
            status, text = http(f"{self.prometheus}/api/v1/query?{urlencode({'query': query})}")
            assert status == 200, f"{query}: {text}"
            found = [
                series["metric"]
                for series in json.loads(text)["data"]["result"]
                if math.isfinite(float(series["value"][1]))
            ]
            assert found, f"no data: {query}"
            return found

        return eventually(numbers, 120)


def forward_a_write(stack):
    """Starts an indexer for a moment, since a lone server makes no calls to others."""
    flags = ["--listen=127.0.0.1:0", "--set=fleet.role=indexer", "--set=cache.disk_path=indexer-cache"]
    indexer = Server(stack.start("elacsym", [BINARY, "serve", *flags]), key=stack.server.key)
    eventually(lambda: indexer.write(0) and any("fleet_calls_total" in name for name in stack.server.metrics()))
    indexer.stop()


def load(server, stop):
    for n in range(3_000, 4_000):
        server.write(n)
        server.post("/v2/namespaces/books", {"deletes": [n - 1]})
        server.operate("compact")
        server.query(["vector", "ANN", [1]], status=400)
        # Recall is sampled from searches that run, so these differ; the last two meet the result cache.
        for at in [*range(100), 0, 0]:
            server.query(["vector", "ANN", [50 + at / 100] * 64], 5)
        if stop.is_set():
            return


@pytest.fixture(scope="module")
def stack(tmp_path_factory):
    with (
        Collector() as collector,
        Processes(tmp_path_factory.mktemp("compose")) as processes,
        ThreadPoolExecutor() as pool,
    ):
        stack, stop = Stack(processes, collector), threading.Event()
        stack.server.post("/v1/admin/namespaces", {"id": "books", "quotas": {"max_vectors": 10_000}})
        stack.server.write(*range(3_000))
        forward_a_write(stack)
        loading = pool.submit(load, stack.server, stop)
        yield stack
        stop.set()
        loading.result()


def value_of(variable, stack):
    """The value that Grafana starts a variable with."""
    if variable["type"] != "query":
        return variable["query"]
    metric, label = re.fullmatch(r"label_values\((\w+), (\w+)\)", variable["query"]).groups()
    return stack.series(metric)[0][label]


@pytest.mark.parametrize("path", DASHBOARDS, ids=lambda path: path.stem)
def test_every_panel_has_data_and_the_labels_of_its_legend(stack, path):
    dashboard = json.loads(path.read_text())
    values = {"__rate_interval": "1m"} | {
        variable["name"]: value_of(variable, stack) for variable in dashboard["templating"]["list"]
    }
    targets = [target for panel in dashboard["panels"] if panel["type"] != "row" for target in panel["targets"]]
    assert targets
    for target in targets:
        for labels in stack.series(re.sub(r"\$(\w+)", lambda found: values[found[1]], target["expr"])):
            assert set(re.findall(r"{{(\w+)}}", target["legendFormat"])) <= set(labels), target


# tests/postgres has the metrics of a follower.
SERVER_RULES = [rule for rule in RULES if "elacsym_follow_" not in rule["expr"]]


@pytest.mark.parametrize("rule", SERVER_RULES, ids=lambda rule: rule.get("record") or rule["alert"])
def test_every_rule_has_data(stack, rule):
    assert stack.series(rule.get("record") or re.fullmatch(r"(.*) [<>]=? \S+", rule["expr"])[1])


def test_metrics_pass_promtool_and_traces_arrive(stack):
    stack.series("elacsym_errors_total")
    subprocess.run(
        ["promtool", "check", "metrics"], input=http(f"{stack.server.url}/metrics")[1], text=True, check=True
    )
    assert eventually(lambda: stack.collector.named("commit"))


def test_grpc_is_served_and_published_on_loopback(stack):
    assert grpc_is_serving(stack.published("elacsym", 50051))


def test_top_shows_the_load(stack):
    screen = stack.processes.run([BINARY, "top", "--url", stack.server.url, "-d", "1", "-n", "5"])
    assert re.search(r"^queries +[1-9][\d.]* +[\d.]+ m?s", screen, re.M), screen
    assert re.search(r" 3,00\d +\d  books$", screen, re.M), screen


def test_fleet_profile_serves_one_bucket_from_three_servers(processes, collector, dns):
    stack = Stack(processes, collector)
    assert set(stack.services) - set(services(processes)) == {*PEERS, "haproxy"}
    assert len({stack.services[name]["volumes"][0]["source"] for name in ["elacsym", *PEERS]}) == 3
    for name in PEERS:
        assert not stack.services[name].get("ports")
        stack.serve(name)
    service = stack.services["haproxy"]
    assert Path(service["volumes"][0]["source"]) == HAPROXY_CONFIG
    variables = {name: stack.on_loopback(value, "haproxy") for name, value in service["environment"].items()}
    front = HAProxy(processes, dns, variables)
    front.wait_for(3)
    stack.server.write(1)
    for _ in range(30):
        url = f"http://{stack.published('haproxy', 8080)}/v1/namespaces"
        assert "books" in http(url, headers={"authorization": f"Bearer {stack.server.key}"})[1]
        assert grpc_is_serving(stack.published("haproxy", 50052))
    for protocol, port in (("http", 3000), ("grpc", 50051)):
        assert all(front.requests(protocol)[stack.addresses[f"{name}:{port}"]] for name in ["elacsym", *PEERS])
    processes.run(["promtool", "check", "config", ROOT / "grafana/prometheus.yml"])


def test_follower_of_the_postgres_profile_accepts_its_flags_and_variables(processes):
    found = services(processes, {"COMPOSE_PROFILES": "postgres"})
    assert set(found) - set(services(processes)) == {"postgres", "follower"}

    def moved(word):
        return re.sub(r"(postgres|elacsym|0\.0\.0\.0):\d{4}", lambda _: free_address(), word)

    variables = IMAGE_SETTINGS | {name: moved(value) for name, value in found["follower"]["environment"].items()}
    follower = processes.start([BINARY, *map(moved, found["follower"]["command"])], variables)
    eventually(lambda: "items: no response from PostgreSQL at 127.0.0.1" in follower.log.read_text())


def test_every_alert_has_a_passing_test_and_a_runbook(processes):
    processes.run(["promtool", "test", "rules", ROOT / "grafana/rules_test.yml"])
    alerts = {rule["alert"]: rule["annotations"]["runbook"] for rule in RULES if "alert" in rule}
    assert set(alerts) == {
        case["alertname"] for test in read("grafana/rules_test.yml")["tests"] for case in test["alert_rule_test"]
    }
    for page, section in (runbook.split("#") for runbook in alerts.values()):
        assert f"\n## {section}\n" in (ROOT / page).read_text().lower()


def test_dashboards_are_mounted_at_grafanas_provisioning_path(processes):
    grafana = services(processes)["grafana"]
    mounts = {Path(volume["target"]): Path(volume["source"]) for volume in grafana["volumes"]}
    (provider,) = read(mounts[Path("/etc/grafana/provisioning")] / "dashboards/elacsym.yml")["providers"]
    home = Path(grafana["environment"]["GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH"])
    assert home.parent == Path(provider["options"]["path"])
    assert mounts[home.parent] / home.name in DASHBOARDS


def test_s3_endpoint_variable_sets_the_storage_endpoint(processes):
    server = services(processes, {"S3_ENDPOINT": "https://127.0.0.1:1"})["elacsym"]
    assert server["environment"]["ELACSYM_STORAGE__ENDPOINT"] == "https://127.0.0.1:1"
