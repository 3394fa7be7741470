"""The code blocks of the guides run in their printed order, in one empty folder, and so does the notebook."""

import os
import re
import sys

import nbclient
import nbformat
import pytest
from guide import ROOT, Reader, blocks, opening_blocks
from mock_models import FACT, MockModels

# The pages that have code blocks and are not followed here.
OTHER_PAGES = {
    "analytics": "tests/analytics/test_manual.py follows it",
    "grpc": "tests/protocols/test_manual.py follows it",
    "qdrant": "tests/qdrant/test_manual.py follows it",
    "embedding": "its blocks are the engine's doctests",
    "installation": "the build that these suites test",
    **dict.fromkeys(
        ["configuration", "errors", "mcp", "testing"],
        "a reference, whose blocks are separate forms for a reader's own server, folder or clone",
    ),
}
# Only the first example of these pages runs. Their later blocks need an operator's own store or cluster.
OPERATE_SECTION = (ROOT / "docs/SUMMARY.md").read_text().partition("# Operate\n")[2].partition("\n# ")[0]
OPERATE_PAGES = re.findall(r"\]\((.*)\.md\)", OPERATE_SECTION)
GUIDES = {"getting-started", "models", "python", "frameworks", "applications", "quick-reference"}
# The pages of `docs/guides/` that need more than a server, or print figures that vary.
OWN_TESTS = {"from-qdrant", "from-turbopuffer", "postgres", "scale-to-zero", "tuning"}
BUILD_AND_SERVE = "cargo run -- serve"


@pytest.fixture
def models():
    with MockModels() as models:
        yield models


@pytest.fixture
def embed_flags(tmp_path, models):
    """`--embed` downloads no model if the settings have one of its name."""
    settings = tmp_path / "default.toml"
    settings.write_text(f'[[models]]\nname = "local/all-MiniLM-L6-v2"\nurl = "{models.url}"\ndims = 384\n')
    return f"--embed --config {settings}"


@pytest.fixture
def reader(tmp_path, capsys, models):
    environment = {
        "PYTHONPATH": os.environ["PYTHONPATH"],
        "PYTEST_PLUGINS": os.environ["PYTEST_PLUGINS"],
        "OPENAI_BASE_URL": models.url,
        "OPENAI_API_KEY": "mock",
        "COHERE_API_KEY": "mock",
        "HAYSTACK_TELEMETRY_ENABLED": "False",
        "MEM0_TELEMETRY": "False",
    }
    with Reader(tmp_path, [sys.executable, "-m", "elacsym"], capsys, environment=environment) as reader:
        yield reader


def follow_guide(reader, name):
    reader.run_shell("elacsym serve\n", "the server of Getting started")
    return reader.follow(f"docs/guides/{name}.md")


def test_each_page_with_code_is_a_guide_or_is_listed_with_its_reason():
    pages = {page.stem for page in (ROOT / "docs").glob("*.md") if blocks(f"docs/{page.name}")}
    assert pages - {*OPERATE_PAGES} == GUIDES | OTHER_PAGES.keys()


def test_readme(reader):
    outputs = reader.follow("README.md", {BUILD_AND_SERVE: "elacsym serve"})
    assert outputs[-1].startswith("[Row(id=1, $dist=0.006")


def test_getting_started(reader, embed_flags):
    reader.follow("docs/getting-started.md")
    assert (reader.folder / "films.parquet").exists()
    reader.run_shell(f"elacsym serve --demo {embed_flags}\n", "the server with a model")
    reader.run_shell('elacsym query tate "sadness and grief" --limit 3', "the search by meaning")
    assert len(reader.output.splitlines()) == 3


def test_quick_reference(reader):
    reader.run_shell("elacsym serve\n", "the reader's server")
    (output,) = reader.follow("docs/quick-reference.md")
    # One for each query that returns rows.
    assert output.count('"rows":[{') == 5


@pytest.mark.parametrize("name", sorted({page.stem for page in (ROOT / "docs/guides").glob("*.md")} - OWN_TESTS))
def test_guide_prints_what_it_says(reader, name):
    assert any(block.language == "text" for block in blocks(f"docs/guides/{name}.md"))
    follow_guide(reader, name)


@pytest.mark.parametrize("name", OPERATE_PAGES)
def test_operate_page_opens_with_an_example_that_runs(reader, name):
    reader.run_shell("elacsym serve --demo\n", "the server of Getting started")
    assert any(reader.follow(f"docs/{name}.md", select=opening_blocks))


def test_tuning_trades_work_for_recall(reader):
    low, default, high = ([*map(float, line.split())] for line in follow_guide(reader, "tuning")[-1].splitlines())
    assert all(recall >= target - 0.02 for target, recall, _ in (low, default, high))
    assert low[2] < high[2]


def test_move_from_turbopuffer_copies_the_schema_and_every_page(reader, elacsym_server):
    source = elacsym_server.database.namespace("books")
    source.write(
        upsert_rows=[{"id": n, "vector": [n, 1], "title": f"Book {n}", "sold": "2024-03-01"} for n in range(2500)],
        schema={"title": {"type": "string", "full_text_search": {"stemming": True}}, "sold": "datetime"},
        distance_metric="euclidean_squared",
    )
    reader.environment |= {"TURBOPUFFER_BASE_URL": elacsym_server.url + "/{region}", "TURBOPUFFER_API_KEY": "any"}
    follow_guide(reader, "from-turbopuffer")
    comparison = """
query = {"rank_by": ("id", "asc"), "limit": 10_000, "include_attributes": True}
assert len(target.query(**query).rows) == 2500
assert target.query(**query).rows == source.query(**query).rows
assert target.metadata().schema_ == source.metadata().schema_
"""
    reader.run_python(comparison, "the comparison of both sides")


def test_models(reader, models, embed_flags):
    hosted = dict.fromkeys(["https://api.openai.com/v1", "https://api.cohere.com/v2"], models.url)
    local = {"serve --embed": f"serve {embed_flags}", 'api = "local"': f'url = "{models.url}"'}
    outputs = reader.follow("docs/models.md", hosted | local)
    assert "refunded" in outputs[1]
    # A switch to an embedding that was never added must leave the old one, also in a shell that goes on after an error.
    (switch,) = [block for block in blocks("docs/models.md") if '"primary": true' in block.text]
    pasted = switch.text.replace("text_e5", "absent").replace("embed_text", "text_e5")
    reader.run_shell(f"set +e\n{pasted}curl $embeddings", switch.place)
    assert '"backfill":"complete"' in reader.output


def test_python_and_then_frameworks(reader):
    untested = {
        'elacsym.open("s3://': "needs a bucket; test_ray.py opens one on MinIO",
        "local/all-MiniLM-L6-v2": "downloads a model; tests/models/run uses that model",
        "import elacsym.ray": "needs a bucket and a cluster; test_ray.py loads into MinIO",
    }
    reader.follow("docs/python.md", untested=untested)
    reader.follow("docs/frameworks.md")


def test_applications(reader):
    # These applications need an older client than the other tests do.
    reader.use_python(os.environ["APPLICATIONS_PYTHON"])
    untested = {"image: REGISTRY": "needs Docker and GitHub Actions", "vectordbbench": "a benchmark of 100,000 vectors"}
    outputs = reader.follow("docs/applications.md", untested=untested)
    assert any("1 passed" in output for output in outputs)
    assert FACT in outputs[-1]
    others = """
for scope in ({"run_id": "monday"}, {"agent_id": "waiter"}):
    assert memory.search("tea", filters=scope)["results"] == []
    (added,) = memory.add("Bob likes green tea.", **scope)["results"]
    assert [found["id"] for found in memory.get_all(filters=scope)["results"]] == [added["id"]]
    memory.update(added["id"], "Likes black tea")
    assert memory.get(added["id"])["memory"] == "Likes black tea"
    memory.delete_all(**scope)
    assert memory.get_all(filters=scope)["results"] == []
"""
    reader.run_python(others, "mem0's other calls")


def test_notebook_runs():
    notebook = nbformat.read(ROOT / "examples/notebook.ipynb", 4)
    nbclient.execute(notebook, cwd=str(ROOT / "examples"), timeout=120)
    assert all(cell.execution_count for cell in notebook.cells if cell.cell_type == "code")
