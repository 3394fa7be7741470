"""Vector search in each state of a server, beside FAISS and SymphonyQG: benches/run vectors FOLDER...

With a binary that is already built: PYTHONPATH=benches python -m vectors SERVER FOLDER... (`--help` lists the options).
It needs Linux, numpy, pyarrow and the peers' packages, and for the remote store `minio` and `mc` on PATH.

| module | job |
| --- | --- |
| `states` | brings a server into each state, and measures it |
| `report` | the ratios and the tables |
| `yardstick` | what a peer costs at a given recall |
| `peers`, `program` | contenders in process: Python libraries, and programs behind a pipe |
| `remote`, `proxy` | MinIO, and the delay and counters before it |
| `server`, `loading` | Elacsym over HTTP, and the ways to give it rows |
| `datasets` | vectors, queries and exact neighbours |
| `processes` | CPU, memory and idleness, seen from the outside |
| `arguments` | types of command-line arguments |

The scripts in `benches/peers/` and `benches/application/` use the lower modules too.
"""
