"""The latency of a service under load: benches/run service FOLDER

With a binary that is already built: PYTHONPATH=benches python -m service SERVER FOLDER (`--help` lists options).
It needs Linux and numpy; for `--store minio`, `minio` and `mc` on PATH; for `--postgres`, psycopg.

| module | job |
| --- | --- |
| `states` | brings a server into each state, and returns the table |
| `peer` | vector queries beside steady writes, on Elacsym and on PostgreSQL |
| `deployment` | loads the rows, and starts servers on copies of them |
| `neighbours` | the clients that run beside the queries, each kind in a process of its own |
| `arrivals` | sends queries without waiting for answers |
| `workload` | the rows, the queries and their exact answers |
"""
