"""What a namespace for each customer costs: benches/run tenants FOLDER

With a binary that is already built: PYTHONPATH=benches python -m tenants SERVER FOLDER (`--help` lists options).
It needs Linux, numpy, and `minio` and `mc` on PATH.

| module | job |
| --- | --- |
| `traffic`, `new_server`, `latency`, `crowd` | each measures some states, and lays out their tables |
| `goals` | the figures to reach |
| `bucket` | starts servers on MinIO, and sends them requests |
| `bill` | prices what the proxy has counted |
| `workload` | the namespaces and their requests |
"""
