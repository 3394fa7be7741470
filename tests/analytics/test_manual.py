"""The code blocks of docs/analytics.md run in their printed order, in one empty folder."""

import os

from guide import Reader
from processes import BINARY

CLICKHOUSE = {"DataLakeCatalog": "needs ClickHouse; test_clickhouse.py runs it with --full"}
# A session of DuckDB, whose extensions come from packages instead of a download.
RUN_SQL = "import readers\nprint(*(value for row in readers.database().execute({!r}).fetchall() for value in row))"


def test_examples_print_what_the_page_says(tmp_path, capsys):
    paths = os.pathsep.join([os.path.dirname(__file__), os.environ["PYTHONPATH"]])
    environment = {"PYTHONPATH": paths, "AWS_EC2_METADATA_DISABLED": "true"}
    with Reader(tmp_path, [BINARY], capsys, environment=environment) as reader:
        setup = f"import os\nos.environ['ELACSYM_BIN'] = {BINARY!r}\n"
        reader.languages["sql"] = lambda text, place: reader.run_python(setup + RUN_SQL.format(text), place)
        reader.follow("docs/analytics.md", untested=CLICKHOUSE)
