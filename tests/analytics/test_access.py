"""The catalog's keys, and its refusal to change anything."""

import duckdb
import pytest
from nodes import KEY, SECRET, TABLES
from pyiceberg.exceptions import ForbiddenError, NoSuchNamespaceError, NoSuchTableError, RESTError, UnauthorizedError
from readers import Export, Readers


@pytest.fixture(autouse=True)
def namespaces(node):
    for name in ("acme-1", "acme-2", "other"):
        node.send(name, upsert_rows=[{"id": 1, "team": "a", "salary": 1}, {"id": 2, "team": "b"}])


def test_key_lists_and_reads_only_its_namespaces(node):
    with pytest.raises(UnauthorizedError):
        Readers(node.with_key("wrong"))
    readers = Readers(node.with_new_key("acme", namespaces="acme-*"))
    catalog = readers.catalog
    assert catalog.list_namespaces() == [("default",), ("float16",), ("signed",), ("signed_float16",)]
    assert catalog.list_tables("default") == [("default", "acme-1"), ("default", "acme-2")]
    tables = readers.sql.sql("SELECT name FROM (SHOW ALL TABLES) WHERE database = 'elacsym' AND schema = 'default'")
    assert sorted(tables.fetchall()) == [("acme-1",), ("acme-2",)]
    Export(node, "acme-1").check(readers.from_catalog("acme-1"))
    assert catalog.table_exists("default.acme-2") and not catalog.table_exists("default.acme-3")
    assert catalog.namespace_exists("signed") and not catalog.namespace_exists("main")
    for table, error in [("default.other", ForbiddenError), ("default.acme-3", NoSuchTableError)]:
        with pytest.raises(error):
            catalog.load_table(table)
    with pytest.raises(NoSuchNamespaceError):
        catalog.list_tables("main")


@pytest.mark.parametrize("limit", [{"filter": ["team", "Eq", "a"]}, {"hidden_attributes": ["salary"]}], ids=list)
def test_key_that_sees_only_part_of_the_documents_is_refused(node, limit):
    limited_node = node.with_new_key("limited", **limit)
    with pytest.raises(ForbiddenError):
        Readers(limited_node)
    limited_node.call("GET", f"{TABLES}/acme-1", status=403)
    assert not limited_node.command("export", "acme-1", "--format=iceberg", status=1).stdout
    assert not node.store.sizes("/iceberg/")


def test_no_response_or_file_holds_credentials(node):
    paths = ["/iceberg/v1/config", "/iceberg/v1/namespaces", "/iceberg/v1/namespaces/default", TABLES]
    texts = []
    for path in [*paths, f"{TABLES}/acme-1"]:
        answer = node.call("GET", path, headers={"X-Iceberg-Access-Delegation": "vended-credentials,remote-signing"})
        texts.append(node.last_response)
    assert answer["config"] == {} and sorted(answer) == ["config", "metadata", "metadata-location"]
    node.call("GET", f"{TABLES}/acme-1/credentials", status=404)
    texts += [node.store.read(path).decode("latin-1") for path in node.store.sizes("/iceberg/")]
    assert not [secret for secret in (KEY, SECRET, node.key) for text in texts if secret in text]


def test_writes_through_the_catalog_are_refused(node, readers):
    export, catalog = Export(node, "other"), readers.catalog
    table = catalog.load_table("default.other")
    for change in (
        lambda: catalog.create_table("default.new", table.schema()),
        lambda: catalog.drop_table("default.other"),
        lambda: catalog.create_namespace("new"),
        lambda: table.transaction().set_properties(owner="me").commit_transaction(),
    ):
        with pytest.raises((NotImplementedError, RESTError)):
            change()
    for method, path in [("POST", TABLES), ("POST", f"{TABLES}/other"), ("DELETE", f"{TABLES}/other")]:
        assert node.call(method, path, {}, status=405)["error"]["code"] == 405
    for statement in ("DROP TABLE {}", "INSERT INTO {} (id) VALUES (3)", "DELETE FROM {} WHERE id = 1"):
        with pytest.raises(duckdb.Error):
            readers.sql.execute(statement.format("elacsym.default.other"))
    export.check(readers.from_catalog("other"))
    node.command("fsck", direct=True)
