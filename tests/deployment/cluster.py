"""A Kubernetes API server on loopback. It has no nodes and no controllers: objects are validated, and nothing runs."""

import json
import secrets

from processes import eventually, free_address

# Stands in for the Prometheus Operator's definition, and checks no field.
SERVICE_MONITORS = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "servicemonitors.monitoring.coreos.com"},
    "spec": {
        "group": "monitoring.coreos.com",
        "scope": "Namespaced",
        "names": {"kind": "ServiceMonitor", "plural": "servicemonitors"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}},
            }
        ],
    },
}


class Cluster:
    def __init__(self, processes):
        self.processes = processes
        etcd, peer, address = f"http://{free_address()}", f"http://{free_address()}", free_address()
        token = secrets.token_hex()
        (processes.folder / "tokens.csv").write_text(f"{token},tester,1,system:masters\n")
        processes.run(["openssl", "genrsa", "-out", "accounts.pem", "2048"])
        processes.start(
            f"""etcd --data-dir=etcd --listen-client-urls={etcd} --advertise-client-urls={etcd}
            --listen-peer-urls={peer} --initial-advertise-peer-urls={peer} --initial-cluster=default={peer}""".split()
        )
        processes.start(
            f"""kube-apiserver --etcd-servers={etcd} --bind-address=127.0.0.1 --secure-port={address.split(":")[1]}
            --advertise-address=127.0.0.1 --endpoint-reconciler-type=none --service-cluster-ip-range=10.0.0.0/24
            --cert-dir=certs --token-auth-file=tokens.csv --authorization-mode=RBAC
            --service-account-issuer=https://{address} --service-account-key-file=accounts.pem
            --service-account-signing-key-file=accounts.pem""".split()
        )
        for command in (
            f"set-cluster test --server=https://{address} --certificate-authority=certs/apiserver.crt",
            f"set-credentials tester --token={token}",
            "set-context test --cluster=test --user=tester",
            "use-context test",
        ):
            self.kubectl("config", *command.split())
        eventually(lambda: self.kubectl("get", "--raw=/readyz"), 120)
        self.create("default", SERVICE_MONITORS)
        eventually(lambda: self.kubectl("get", "servicemonitors"))

    def kubectl(self, *arguments, status=0):
        # Pod Security refuses a pod, but only warns of a Deployment.
        return self.processes.run(["kubectl", "--warnings-as-errors", *arguments], status=status)

    def create(self, namespace, resource, status=0):
        (self.processes.folder / "resource.json").write_text(json.dumps(resource))
        return self.kubectl("create", "-n", namespace, "--validate=strict", "-f", "resource.json", status=status)

    def add_restricted_namespace(self, name):
        labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}
        self.create(name, {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}})
        self.kubectl("create", "-n", name, "serviceaccount", "default")

    def create_pod(self, namespace, deployment, status=0):
        template = deployment["spec"]["template"]
        metadata = template["metadata"] | {"name": deployment["metadata"]["name"]}
        return self.create(namespace, template | {"apiVersion": "v1", "kind": "Pod", "metadata": metadata}, status)
