//! The Parquet files of segments, as other readers see them.

use ::parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use ::parquet::basic::ConvertedType;
use ::parquet::file::statistics::Statistics;
use ::parquet::schema::types::Type;
use arrow_array::cast::AsArray;
use arrow_array::types::{Int64Type, UInt64Type};
use arrow_schema::DataType;

use super::*;

/// Appends the field ids of a field and its descendants, except the repeated groups within lists and maps.
fn collect_field_ids(field: &Type, field_ids: &mut Vec<i32>) {
    assert!(field.get_basic_info().has_id(), "{}", field.name());
    assert_ne!(
        field.get_basic_info().converted_type(),
        ConvertedType::UINT_64
    );
    field_ids.push(field.get_basic_info().id());
    if field.is_group() {
        for child in field.get_fields()[0].get_fields() {
            collect_field_ids(child, field_ids);
        }
    }
}

#[test]
fn parquet_fields_have_unique_ids_and_no_unsigned_or_fixed_size_list_type() {
    let sample = sample(IdKind::Uint, &all_types(), 20, 1);
    let reader = ParquetRecordBatchReaderBuilder::try_new(sample.sealed.parquet).unwrap();
    let mut field_ids = Vec::new();
    for column in reader.parquet_schema().root_schema().get_fields() {
        collect_field_ids(column, &mut field_ids);
    }
    field_ids.sort_unstable();
    assert!(field_ids.is_sorted_by(|a, b| a < b), "{field_ids:?}");
    for field in reader.schema().fields() {
        assert!(
            !matches!(field.data_type(), DataType::FixedSizeList(..)),
            "{field:?}"
        );
    }
}

#[test]
fn ids_above_i64_max_are_stored_as_negative_with_valid_statistics_and_order() {
    let ids = [7, 1 << 63, u64::MAX];
    let schema = schema(IdKind::Uint, &[]);
    let mut builder = RowsBuilder::new(&schema, ids.len());
    for id in ids.into_iter().rev() {
        builder.push_row(DocId::Uint(id), &[]).unwrap();
    }
    let batches = [builder.finish().unwrap().1];
    let sealed = seal(&batches, &schema).unwrap();

    let reader = ParquetRecordBatchReaderBuilder::try_new(sealed.parquet.clone()).unwrap();
    let Some(Statistics::Int64(bounds)) = reader.metadata().row_group(0).column(0).statistics()
    else {
        panic!("no statistics of the ids");
    };
    assert_eq!(
        (bounds.min_opt(), bounds.max_opt()),
        (Some(&i64::MIN), Some(&7))
    );
    let foreign = reader.build().unwrap().next().unwrap().unwrap();
    assert_eq!(
        foreign.column(0).as_primitive::<Int64Type>().values()[..],
        [7, i64::MIN, -1]
    );
    let restored = restore_unsigned(foreign.column(0), foreign.schema_ref().field(0));
    assert_eq!(restored.as_primitive::<UInt64Type>().values()[..], ids);

    let footer = Footer::open("idx", &sealed.footer, footer_bytes(&sealed)).unwrap();
    let mut read = ColumnRead::new(&footer, &[], true, None).unwrap();
    let own = joined(&read_all(&mut read, &sealed.parquet).unwrap());
    assert_eq!(own.column(0).as_primitive::<UInt64Type>().values()[..], ids);
}
