"""The chart and the plain manifests: rendered, given to a real API server, and their containers run as processes."""

import hashlib
import json
import re
import tomllib

import pytest
import yaml
from cluster import Cluster
from fronts import BEHIND_PROXY, HAProxy, grpc_is_serving
from processes import BINARY, ROOT, Processes, Server, free_address, http

CHART, MANIFESTS = ROOT / "deploy/helm/elacsym", ROOT / "deploy/kubernetes"
KEY = "operator-key"
DIGEST = hashlib.sha256(KEY.encode()).hexdigest()
MINIMAL = {"storage": {"url": "s3://test/search"}, "auth": {"keyDigests": [f"ops:{DIGEST}"]}}
PLACEMENT = {
    "podLabels": {"team": "search"},
    "podAnnotations": {"example.com/note": "1"},
    "nodeSelector": {"disk": "ssd"},
    "tolerations": [{"key": "search", "operator": "Exists"}],
}
VALUES = {
    "minimal": MINIMAL,
    "one-pool": {
        "storage": {"url": "gs://test"},
        "auth": {"withoutOperatorKeys": True},
        "serviceAccount": {"name": "default"},
        "query": {"replicas": 1, "cache": {"sizeGiB": 0}},
        "indexer": {"enabled": False},
    },
    "everything": {
        "imagePullSecrets": [{"name": "pull"}],
        "storage": {
            "url": "s3://test",
            "endpoint": "http://127.0.0.1:9000",
            "allowHttp": True,
            "region": "us-east-1",
            "existingSecret": "storage",
        },
        "auth": {"existingSecret": "keys"},
        "env": {"ELACSYM_COMPACTION__TARGET_ROWS": 2_000_000, "ELACSYM_METRICS__CENSUS": True},
        "models": {"existingClaim": "weights", "existingSecret": "providers"},
        "serviceAccount": {"annotations": {"example.com/role": "search"}},
        "service": {"type": "LoadBalancer", "annotations": {"example.com/private": "true"}},
        "query": PLACEMENT | {"autoscaling": {"enabled": True}, "cache": {"storageClass": "ssd"}},
        "indexer": {"autoscaling": {"enabled": True}, "env": {"ELACSYM_METRICS__CENSUS": False}},
        "haproxy": PLACEMENT | {"enabled": True, "maxUnavailable": "50%"},
        "follower": {"enabled": True, "existingSecret": "database", "args": ["--table=public.items"]},
        "serviceMonitor": {"enabled": True, "labels": {"release": "prometheus"}},
    },
}
VARIANTS = [*VALUES, "fleet", "single"]


def helm(processes, command, values, status=0):
    (processes.folder / "values.json").write_text(json.dumps(values))
    return processes.run(["helm", *command.split(), CHART, "-f", "values.json"], status=status)


def render(processes, values):
    output = helm(processes, "template books -n search", values)
    # Helm's notices come first.
    return list(filter(None, yaml.safe_load_all(output[output.index("---\n") :])))


def load(processes, variant):
    if variant in VALUES:
        return render(processes, VALUES[variant])
    return list(yaml.safe_load_all((MANIFESTS / f"{variant}.yaml").read_text()))


def by_component(resources, kind):
    found = [resource for resource in resources if resource["kind"] == kind]
    return {resource["metadata"]["labels"].get("app.kubernetes.io/component"): resource for resource in found}


def container_of(deployment):
    (container,) = deployment["spec"]["template"]["spec"]["containers"]
    return container


def variables_of(deployment):
    def resolve(source):
        return DIGEST if "secretKeyRef" in source else {"status.podIP": "127.0.0.1"}[source["fieldRef"]["fieldPath"]]

    return {
        entry["name"]: entry.get("value") or resolve(entry["valueFrom"]) for entry in container_of(deployment)["env"]
    }


def ports_of(deployment):
    return {port["name"]: port["containerPort"] for port in container_of(deployment)["ports"]}


def check_probes(deployment, urls):
    for name in ("startupProbe", "livenessProbe", "readinessProbe"):
        probe = container_of(deployment)[name]["httpGet"]
        assert http(urls[probe["port"]] + probe["path"])[0] == 200


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Processes(tmp_path_factory.mktemp("cluster")) as processes:
        yield Cluster(processes)


@pytest.mark.parametrize("variant", VALUES)
def test_chart_passes_lint(processes, variant):
    helm(processes, "lint --strict", VALUES[variant])


@pytest.mark.parametrize(
    "values, message",
    [
        ({"storage": {}}, "storage.url: expected a bucket"),
        ({"storage": {"url": "file:///data"}}, "storage.url: expected a bucket"),
        ({"storage": {"url": "s3://test", "endpoint": "http://127.0.0.1:9000"}}, "set storage.allowHttp"),
        ({"auth": {}}, "expected one of auth.keyDigests"),
        ({"auth": {"keyDigests": [DIGEST], "existingSecret": "keys"}}, "found 2"),
        ({"auth": {"keyDigests": [KEY]}}, "keyDigests"),
        ({"query": {"replicaCount": 2}}, "replicaCount"),
    ],
)
def test_chart_names_a_missing_or_wrong_value(processes, values, message):
    assert message in helm(processes, "template books", MINIMAL | values, status=1)


def test_plain_manifests_equal_the_charts_rendering(processes):
    processes.run(["sh", "-c", '"$0" > fleet.yaml', MANIFESTS / "render"])
    assert (processes.folder / "fleet.yaml").read_text() == (MANIFESTS / "fleet.yaml").read_text()


@pytest.mark.parametrize("variant", ["minimal", "single"])
def test_image_has_the_version_of_the_server(processes, variant):
    version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    deployments = by_component(load(processes, variant), "Deployment").values()
    assert {container_of(deployment)["image"] for deployment in deployments} == {f"elacsym:{version}"}


@pytest.mark.parametrize(
    "variant, role", [("minimal", "query"), ("one-pool", "all"), ("everything", None)], ids=list(VALUES)
)
def test_clients_reach_the_query_pool_or_haproxy_and_no_indexer(processes, variant, role):
    resources = load(processes, variant)
    selector = by_component(resources, "Service")[None]["spec"]["selector"]
    (receiver,) = [
        deployment
        for deployment in by_component(resources, "Deployment").values()
        if selector.items() <= deployment["spec"]["template"]["metadata"]["labels"].items()
    ]
    assert variables_of(receiver).get("ELACSYM_FLEET__ROLE") == role


def test_pool_overrides_shared_variables_and_leaves_replicas_to_its_autoscaler(processes):
    resources = load(processes, "everything")
    for name, census in (("query", "true"), ("indexer", "false")):
        pool, scaler = (by_component(resources, kind)[name] for kind in ("Deployment", "HorizontalPodAutoscaler"))
        assert variables_of(pool).items() >= {"ELACSYM_METRICS__CENSUS": census, "ELACSYM_FLEET__ROLE": name}.items()
        assert scaler["spec"]["scaleTargetRef"]["name"] == pool["metadata"]["name"]
        assert "replicas" not in pool["spec"]


@pytest.mark.parametrize(
    "cpu, threads, background_threads",
    [("2", "2", "1"), (8, "8", "4"), (0.5, "1", "1"), ("3500m", "4", "2"), (None, None, None)],
)
def test_threads_follow_the_cpu_request(processes, cpu, threads, background_threads):
    resources = render(processes, MINIMAL | {"query": {"resources": {"requests": {"cpu": cpu}}}})
    variables = variables_of(by_component(resources, "Deployment")["query"])
    assert variables.get("ELACSYM_COMPUTE__THREADS") == threads
    assert variables.get("ELACSYM_COMPUTE__BACKGROUND_THREADS") == background_threads


def test_every_pool_gets_the_files_and_keys_of_models(processes):
    deployments = by_component(load(processes, "everything"), "Deployment")
    for pool in ["query", "indexer"]:
        container = container_of(deployments[pool])
        assert {"name": "models", "mountPath": "/models", "readOnly": True} in container["volumeMounts"]
        assert [source["secretRef"]["name"] for source in container["envFrom"]] == ["storage", "providers"]


def test_follower_writes_to_the_clients_service(processes):
    resources = load(processes, "everything")
    follower, service = by_component(resources, "Deployment")["follower"], by_component(resources, "Service")[None]
    port = next(port["port"] for port in service["spec"]["ports"] if port["name"] == "http")
    assert variables_of(follower) == {"ELACSYM_URL": f"http://{service['metadata']['name']}:{port}"}
    assert container_of(follower)["args"] == ["follow", "--metrics-listen=0.0.0.0:9400", "--table=public.items"]


def test_changed_keys_replace_the_pods(processes):
    old, new = (render(processes, MINIMAL | {"auth": {"keyDigests": [digest]}}) for digest in (DIGEST, "0" * 64))
    assert by_component(old, "Deployment")["query"] != by_component(new, "Deployment")["query"]


@pytest.mark.parametrize("variant", VARIANTS)
def test_api_server_accepts_every_object_and_pod_as_restricted(cluster, variant):
    cluster.add_restricted_namespace(variant)
    resources = load(cluster.processes, variant)
    cluster.create(variant, {"apiVersion": "v1", "kind": "List", "items": resources})
    for deployment in by_component(resources, "Deployment").values():
        cluster.create_pod(variant, deployment)
    del container_of(deployment)["securityContext"]
    assert "violates PodSecurity" in cluster.create_pod(variant, deployment, status=1)


def test_release_installs_and_upgrades_between_variants(cluster):
    cluster.add_restricted_namespace("release")
    for values, count in zip(VALUES.values(), (2, 1, 4), strict=True):
        helm(cluster.processes, "upgrade --install books -n release", values)
        assert len(cluster.kubectl("get", "deployments", "-n", "release", "-o", "name").split()) == count


@pytest.mark.parametrize("variant", VARIANTS)
def test_server_starts_with_the_variables_of_a_pod_and_passes_its_probes(processes, store, variant):
    deployments = by_component(load(processes, variant), "Deployment")
    deployments.pop("haproxy", None)
    deployments.pop("follower", None)
    assert deployments
    for deployment in deployments.values():
        variables, ports, grpc = variables_of(deployment), ports_of(deployment), free_address()
        assert variables["ELACSYM_SERVER__LISTEN"] == f"0.0.0.0:{ports['http']}"
        assert variables["ELACSYM_SERVER__GRPC"] == str(ports["grpc"])
        assert "XDG_CACHE_HOME" in variables, "local models would be downloaded to the home folder"
        volumes = container_of(deployment)["volumeMounts"]
        mounts = tuple(mount["mountPath"] for mount in volumes if not mount.get("readOnly"))
        for name, value in variables.items():
            if path := re.fullmatch(r"(file://)?(/.*)", value):
                assert path[2].startswith(mounts), "the root file system is read-only"
                variables[name] = f"{path[1] or ''}{processes.folder}{path[2]}"
        if not variables["ELACSYM_STORAGE__URL"].startswith("file://"):
            variables |= store.settings
        server = processes.serve(variables | {"ELACSYM_SERVER__GRPC": grpc})
        check_probes(deployment, {"http": server.url})
        assert grpc_is_serving(grpc)
        assert http(f"{server.url}/v1/namespaces")[0] == 401
        server.stop()


def test_charts_haproxy_follows_the_pods_of_the_headless_service(processes, dns):
    resources = load(processes, "everything")
    deployment, service = by_component(resources, "Deployment")["haproxy"], by_component(resources, "Service")["query"]
    assert service["spec"]["clusterIP"] == "None"
    config = processes.folder / "haproxy.cfg"
    config.write_text(by_component(resources, "ConfigMap")["haproxy"]["data"]["haproxy.cfg"])

    # Pods differ in their addresses, and share their ports.
    hosts, (port, grpc_port) = ["127.0.0.2", "127.0.0.3", "127.0.0.4"], (free_address().split(":")[1] for _ in range(2))
    for host in hosts:
        Server(processes.start([BINARY, "serve", "--listen", f"{host}:{port}", "--grpc-port", grpc_port], BEHIND_PROXY))
    variables = variables_of(deployment) | {"POOL_HTTP_PORT": port, "POOL_GRPC_PORT": grpc_port}
    for name, number in ports_of(deployment).items():
        assert variables[f"{name.upper()}_BIND"] == f":{number}"
        variables[f"{name.upper()}_BIND"] = free_address()
    front = HAProxy(processes, dns, variables, config)

    def placement_on(ready):
        dns.hosts[f"{service['metadata']['name']}.search.svc.cluster.local"] = ready
        front.wait_for(len(ready))
        return {name: address.split(":")[0] for name, address in front.placement().items()}

    two, three, without_first = placement_on(hosts[:2]), placement_on(hosts[::-1]), placement_on(hosts[1:])
    assert {three[name] for name in two if three[name] != two[name]} == {hosts[2]}
    assert {three[name] for name in two if three[name] != without_first[name]} == {hosts[0]}
    assert grpc_is_serving(front.grpc)
    check_probes(deployment, {"status": front.status})
