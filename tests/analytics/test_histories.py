"""Each reader against `elacsym export`, along random histories."""

import json
import re

import pyarrow as pa
import pyarrow.parquet as pq
from histories import History
from pyiceberg.avro.file import AvroFile
from pyiceberg.conversions import from_bytes
from readers import Export

ROUNDS, STEPS = 2, 20


def check_statistics(table):
    """Compares the statistics in the metadata with the values in the data files."""
    for task in table.scan().plan_files():
        file = task.file
        with table.io.new_input(file.file_path).open() as stream:
            rows = pq.read_table(stream)
        columns = {int(field.metadata[b"PARQUET:field_id"]): rows[field.name] for field in rows.schema}
        for id, n_nulls in file.null_value_counts.items():
            field, column = table.schema().find_field(id), columns.get(id, pa.nulls(len(rows)))
            assert (n_nulls, file.value_counts[id]) == (column.null_count, len(rows)), field
            if pa.types.is_timestamp(column.type):
                column = column.cast(pa.timestamp("us")).cast(pa.int64())
            values = column.drop_null().to_pylist()
            if id in file.lower_bounds:
                assert from_bytes(field.field_type, file.lower_bounds[id]) <= min(values), field
                assert from_bytes(field.field_type, file.upper_bounds[id]) >= max(values), field


def check_specification(table):
    """Checks rules that these readers forgive, and others do not."""
    assert re.fullmatch(r"\d+-\w+\.metadata\.json", table.metadata_location.rpartition("/")[2])
    for snapshot in table.snapshots():
        for manifest in snapshot.manifests(table.io):
            with AvroFile(table.io.new_input(manifest.manifest_path)) as file:
                keys = file.header.meta
            assert keys.keys() >= {"schema", "partition-spec", "partition-spec-id", "format-version", "content"}
            assert int(keys["schema-id"]) == json.loads(keys["schema"])["schema-id"] == snapshot.schema_id < 2**31
    names = {field.name for field in table.schema().fields}
    for task in table.scan().plan_files():
        with table.io.new_input(task.file.file_path).open() as stream:
            shown_types = [str(field.type) for field in pq.read_schema(stream) if field.name in names]
        assert not any("halffloat" in kind for kind in shown_types)


def test_readers_see_what_an_export_gives_now_and_at_each_tag(node, readers, seed):
    history, tags = History(node, seed), {}
    plain_schema, schema, flags = "default", "float16", ["--float16"]
    if history.has_large_values:
        plain_schema, schema, flags = "signed", "signed_float16", ["--signed", "--float16"]
    for _ in range(ROUNDS):
        for _ in range(STEPS):
            history.step()
        location = node.location(history.name, "--rewrite", *flags)
        export = Export(node, history.name)
        export.check(readers.from_location(location))
        tags[history.name, history.snapshot()] = export
        history.upsert()
        history.delete()
        Export(node, history.name).check(readers.from_catalog(history.name, schema))
        check_statistics(readers.catalog.load_table((schema, history.name)))
    Export(node, history.name).without_float16().check(readers.from_catalog(history.name, plain_schema))
    check_specification(readers.catalog.load_table((plain_schema, history.name)))
    history.compact()
    for (name, tag), export in tags.items():
        node.location(name, "--rewrite", *flags)
        export.check(readers.from_catalog(name, schema, tag))
