apiVersion: v2
name: elacsym
description: A search engine whose only shared state is an object store
type: application
version: 0.1.0
appVersion: "0.1.0"
# The image has no `sleep`, so draining needs the sleep action of Kubernetes.
kubeVersion: ">=1.30.0-0"
