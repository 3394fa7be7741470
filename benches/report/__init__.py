"""The figures and charts of docs/performance.md and the README: benches/run report FOLDER --postgres FOLDER

With a binary that is already built: PYTHONPATH=benches python -m report SERVER FOLDER (`--help` lists options).
It needs Linux, numpy, pyarrow, matplotlib, the peers' packages, and `minio` and `mc` on PATH.

| module | job |
| --- | --- |
| `schedule` | the order of the parts, and which of them overlap |
| `of_application`, `of_vectors` | the parts, measured by `benches/application/` and `benches/vectors/` |
| `of_operations` | the parts that `benches/service/` and `benches/tenants/` measure |
| `plan` | the sizes of a run, and where its files are |
| `journal` | keeps each finished part, so that a run can be continued |
| `background` | builds in processes of their own |
| `machine` | its description, and the CPU that other processes use |
| `figures` | reads the raw figures |
| `pages`, `operation_tables`, `markdown`, `charts` | the tables and the charts of those figures |
"""
