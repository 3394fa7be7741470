"""Each reader against `elacsym export`, along random histories."""

import pyarrow as pa
import pyarrow.parquet as pq
from histories import History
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


def test_readers_see_what_an_export_gives_now_and_at_each_tag(node, readers, seed):
    history, tags = History(node, seed), {}
    schema, flags = ("signed", ["--signed"]) if history.has_large_values else ("default", [])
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
    history.compact()
    for (name, tag), export in tags.items():
        node.location(name, "--rewrite", *flags)
        export.check(readers.from_catalog(name, schema, tag))
