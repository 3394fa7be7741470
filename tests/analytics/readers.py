"""The three readers, and the comparison of their rows with an export."""

import base64
import copy
import datetime
import functools
import importlib.resources
import json
import os
import uuid
from unittest import mock

import duckdb
import numpy as np
import polars as pl
from nodes import KEY, REGION, SECRET
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.table import StaticTable


def quote(text):
    return "'" + text.replace("'", "''") + "'"


@functools.cache
def database():
    connection = duckdb.connect(config={"autoinstall_known_extensions": False, "autoload_known_extensions": False})
    for name in ("httpfs", "avro", "iceberg"):
        folder = importlib.resources.files(f"duckdb_extension_{name}") / "extensions" / f"v{duckdb.__version__}"
        connection.load_extension(str(folder / f"{name}.duckdb_extension"))
    return connection


class Readers:
    """Clients of a server's catalog, with their own access to its store."""

    def __init__(self, node):
        self.node, self.properties, self.sql = node, node.store.properties, database().cursor()
        self.catalog = RestCatalog("elacsym", uri=f"{node.url}/iceberg", token=node.key, **self.properties)
        if node.store.address:
            self.sql.execute(
                f"""CREATE OR REPLACE SECRET (TYPE s3, KEY_ID '{KEY}', SECRET '{SECRET}', REGION '{REGION}',
                ENDPOINT '{node.store.address}', URL_STYLE 'path', USE_SSL false)"""
            )
        self.sql.execute("DETACH DATABASE IF EXISTS elacsym")
        self.sql.execute(
            f"""ATTACH '' AS elacsym (TYPE iceberg, ENDPOINT '{node.url}/iceberg', TOKEN '{node.key}',
            ACCESS_DELEGATION_MODE 'none')"""
        )

    def polars(self, source, **options):
        return pl.scan_iceberg(source, storage_options=self.properties or None, **options)

    def polars_reads(self, source, **options):
        """Polars reads the metadata with its plugin if that is installed, and otherwise with pyiceberg."""

        def read(planner):
            with mock.patch.dict(os.environ, POLARS_ICEBERG_PLANNER=planner):
                return self.polars(source, **options).collect().to_arrow()

        return {f"polars with {planner}": functools.partial(read, planner) for planner in ("plugin", "pyiceberg")}

    def from_catalog(self, name, schema="default", tag=None):
        """Returns a function for each reader, which reads a table as Arrow."""
        table = self.catalog.load_table((schema, name))
        id = table.snapshot_by_name(tag).snapshot_id if tag else None
        version = f"AT (VERSION => {id})" if tag else ""
        return {
            "pyiceberg": lambda: table.scan(snapshot_id=id).to_arrow(),
            "duckdb": lambda: self.sql.sql(f'FROM elacsym."{schema}"."{name}" {version}').to_arrow_table(),
            **self.polars_reads(table, snapshot_id=id),
        }

    def from_location(self, location):
        """Like `from_catalog`, for the URL of a metadata file."""
        return {
            "pyiceberg": lambda: StaticTable.from_metadata(location, self.properties).scan().to_arrow(),
            "duckdb": lambda: self.sql.sql(f"FROM iceberg_scan({quote(location)})").to_arrow_table(),
            **self.polars_reads(location),
        }


class Export:
    """The documents of a namespace as `elacsym export` gives them, a column for each attribute."""

    def __init__(self, node, name):
        documents, self.types = node.export(name), node.types(name)
        self.rows = {}
        for document in documents:
            row = {column: exported(kind, at_path(document, column)) for column, kind in self.types.items()}
            self.rows[row["id"]] = row

    def without_float16(self):
        """The columns of a table that was not asked for 16-bit floats."""
        other = copy.copy(self)
        other.types = {column: kind for column, kind in self.types.items() if not kind.endswith("f16")}
        other.rows = {id: {column: row[column] for column in other.types} for id, row in self.rows.items()}
        return other

    def check(self, reads):
        for reader, read in reads.items():
            self.check_table(reader, read())

    def check_table(self, reader, table):
        assert sorted(table.column_names) == sorted(self.types), reader
        rows = [{column: read(self.types[column], value) for column, value in row.items()} for row in table.to_pylist()]
        assert sorted(row["id"] for row in rows) == sorted(self.rows), reader
        for row in rows:
            assert row == self.rows[row["id"]], reader


def at_path(value, path):
    """Returns an attribute of a nested document. Below a list of objects, that is the values of all elements."""
    if isinstance(value, list):
        return [item for element in value if (item := at_path(element, path)) is not None] or None
    if value is None or path in value:
        return value and value[path]
    head, _, rest = path.partition(".")
    return at_path(value.get(head), rest) if rest else None


def exported(kind, value):
    """Converts the JSON of a value to the form in which it is compared."""
    if value is None:
        return None
    if kind.startswith("[]"):
        return [exported(kind[2:], item) for item in value]
    if kind.endswith("i8"):
        return value
    if kind.startswith("["):
        return np.array(value, np.float32).tolist()
    match kind:
        case "{}f16":
            return {key: float(np.float32(weight)) for key, weight in value.items()}
        case "uint":
            return value - 2**64 if value >= 2**63 else value
        case "datetime":
            return datetime.datetime.fromisoformat(value).replace(tzinfo=None)
        case "bytes":
            return base64.b64decode(value)
    return value


def read(kind, value):
    """Like `exported`, for the value of a reader. Only the conversions that docs/analytics.md describes are made."""
    if value is None:
        return None
    if kind.startswith("[]["):
        return np.frombuffer(value, "<f4").reshape(-1, int(kind[3:-4])).tolist()
    if kind.startswith("[]"):
        return [read(kind[2:], item) for item in value]
    if kind.endswith("i8"):
        return np.frombuffer(value, np.int8).tolist()
    match kind:
        case "{}f16":
            return dict(value)
        case "uuid":
            return str(uuid.UUID(bytes=value) if isinstance(value, bytes) else value)
        case "string" if value.startswith('{"'):
            return json.loads(value)
    return value
