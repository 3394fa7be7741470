"""What a vector index costs as it grows, and under filters when cold: benches/run growth FOLDER

With a binary that is already built: PYTHONPATH=benches python -m growth SERVER FOLDER (`--help` lists options).
It needs Linux, numpy and pyarrow, and for the remote store `minio` and `mc` on PATH.

| module | job |
| --- | --- |
| `steps`, `scale`, `shards`, `indexers`, `filters` | each measures servers in one state and returns a table |
| `goals` | the figures to reach |
| `bench` | loads rows into a store, and asks a server |
| `rows` | the rows in the order in which they arrive, and their exact neighbours |
"""
