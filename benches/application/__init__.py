"""What an application pays, beside Qdrant Edge and tantivy: benches/run application FOLDER

With a binary that is already built: PYTHONPATH=benches python -m application SERVER FOLDER (`--help` lists options).
It needs Linux, numpy and the peers' packages, and for the remote store `minio` and `mc` on PATH.

| module | job |
| --- | --- |
| `warm`, `tail`, `cold` | each brings a server into a state, measures it and returns a table |
| `qdrant` | a program of its own: the same queries through Qdrant's API |
| `running` | prints those tables as they come |
| `bench` | what every state is given, and what the warm ones find |
| `goals` | the figures to reach |
| `asking` | sends queries, and warms a server up |
| `store` | loads the rows, and starts servers on copies of them |
| `peers` | Qdrant Edge and tantivy on the same rows |
| `kept` | what one run leaves for the next |
| `writers` | the clients that upsert |
| `queries` | each kind of query, and its exact answer |
| `rows` | the rows |
"""
