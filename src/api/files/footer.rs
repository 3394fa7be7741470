//! Decodes the footer of a Parquet file, after checking what it declares.

use std::sync::Arc;

use arrow_schema::{DataType, FieldRef, Fields, Schema, TimeUnit};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use parquet::arrow::ARROW_SCHEMA_META_KEY;
use parquet::arrow::arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions};
use parquet::basic::Type;
use parquet::file::metadata::{
    FileMetaData, ParquetMetaData, ParquetMetaDataOptions, ParquetMetaDataReader,
    ParquetStatisticsPolicy,
};

use super::size::SchemaSize;
use super::thrift::Shape::{Any, Binary, Bool, Byte, Double, Int, List, Struct};
use super::thrift::{Event, Shape, walk};
use super::{check_columns, damaged, ipc};
use crate::error::{Error, Result};

// The structs of `parquet.thrift`, as far as the library reads them. It is told to skip statistics.
const EMPTY_STRUCT: Shape = Struct(&[]);
const TIME_TYPE: Shape = Struct(&[Bool, Struct(&[EMPTY_STRUCT; 3])]);
#[rustfmt::skip]
const LOGICAL_TYPE: Shape = Struct(&[
    EMPTY_STRUCT, EMPTY_STRUCT, EMPTY_STRUCT, EMPTY_STRUCT, Struct(&[Int, Int]), EMPTY_STRUCT, TIME_TYPE, TIME_TYPE, EMPTY_STRUCT, Struct(&[Byte, Bool]),
    EMPTY_STRUCT, EMPTY_STRUCT, EMPTY_STRUCT, EMPTY_STRUCT, EMPTY_STRUCT, Struct(&[Byte]), Struct(&[Binary]), Struct(&[Binary, Int]), EMPTY_STRUCT,
]);
const SCHEMA_ELEMENT: Shape =
    Struct(&[Int, Int, Int, Binary, Int, Int, Int, Int, Int, LOGICAL_TYPE]);
#[rustfmt::skip]
const COLUMN_METADATA: Shape = Struct(&[
    Int, List(&Int), Any, Int, Int, Int, Int, Any, Int, Int,
    Int, Any, Any, Int, Int, Any, Struct(&[Struct(&[Double; 8]), List(&Int)]),
]);
const COLUMN_CHUNK: Shape = Struct(&[Binary, Int, COLUMN_METADATA, Int, Int, Int, Int]);
const SORTING_COLUMN: Shape = Struct(&[Int, Bool, Bool]);
const ROW_GROUP: Shape = Struct(&[
    List(&COLUMN_CHUNK),
    Int,
    Int,
    List(&SORTING_COLUMN),
    Int,
    Any,
    Int,
]);
const FILE_METADATA: Shape = Struct(&[
    Int,
    List(&SCHEMA_ELEMENT),
    Int,
    List(&ROW_GROUP),
    List(&Struct(&[Binary, Binary])),
    Binary,
    List(&Struct(&[EMPTY_STRUCT; 8])),
]);

/// Memory for a decoded column chunk, and for any other struct, bytes.
const CHUNK_BYTES: u64 = 512;
const STRUCT_BYTES: u64 = 128;

/// The error for invalid input.
pub(crate) fn not_parquet(cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    damaged("Parquet", cause)
}

/// The memory for a footer and its decoded form, bytes. Errors: `InvalidRequest`, `TooLarge`.
pub(crate) fn measure(footer: &[u8]) -> Result<u64> {
    let (mut tree, mut check_outcome) = (SchemaTree::default(), Ok(()));
    let mut memory = 4 * footer.len() as u64;
    let visit = |path: &[i16], event: Event| match (path, event) {
        ([2, 4], Event::Binary(length)) => tree.name_bytes = length,
        ([2, 5], Event::Int(count)) => tree.n_children = count as u64,
        ([2], Event::StructEnd) if check_outcome.is_ok() => check_outcome = tree.close_element(),
        ([4, 1], Event::StructEnd) => memory += CHUNK_BYTES,
        ([_] | [_, _], Event::StructEnd) => memory += STRUCT_BYTES,
        _ => {}
    };
    let cause = "invalid footer: it is cut off, or a field has another type than the format gives it; if another program \
                 reads the file, save it again from there";
    walk(footer, FILE_METADATA, visit).ok_or_else(|| not_parquet(cause))?;
    check_outcome.map(|()| memory + tree.size.memory)
}

/// A schema in its stored form: a list in which each group precedes its children.
#[derive(Default)]
struct SchemaTree {
    size: SchemaSize,
    /// The open groups, each with its missing children and the bytes of its path.
    open_groups: Vec<(u64, usize)>,
    name_bytes: usize,
    n_children: u64,
}

impl SchemaTree {
    /// Counts the current element.
    fn close_element(&mut self) -> Result<()> {
        while self
            .open_groups
            .pop_if(|(n_missing_children, _)| *n_missing_children == 0)
            .is_some()
        {}
        let mut path_bytes = std::mem::take(&mut self.name_bytes);
        if let Some((n_missing_children, parent_bytes)) = self.open_groups.last_mut() {
            *n_missing_children -= 1;
            path_bytes += *parent_bytes;
        }
        self.size.add(self.open_groups.len(), path_bytes)?;
        check_columns(self.n_children)?;
        self.open_groups
            .push((std::mem::take(&mut self.n_children), path_bytes));
        Ok(())
    }
}

/// Decodes a footer that [`measure`] has accepted. Errors: `InvalidRequest`.
pub(crate) fn decode(footer: &[u8]) -> Result<ArrowReaderMetadata> {
    let options = ParquetMetaDataOptions::new()
        .with_column_stats_policy(ParquetStatisticsPolicy::SkipAll)
        .with_encoding_stats_policy(ParquetStatisticsPolicy::SkipAll)
        .with_size_stats_policy(ParquetStatisticsPolicy::SkipAll);
    let metadata = ParquetMetaDataReader::decode_metadata_with_options(footer, Some(&options));
    let metadata = Arc::new(with_counted_rows(metadata.map_err(not_parquet)?));
    if metadata.file_metadata().schema_descr().num_columns() == 0 {
        return Err(Error::invalid(
            "the file has no columns: expected at least one",
        ));
    }
    let key_values = metadata
        .file_metadata()
        .key_value_metadata()
        .into_iter()
        .flatten();
    let hints = key_values.filter(|pair| pair.key == ARROW_SCHEMA_META_KEY);
    for hint in hints.filter_map(|pair| pair.value.as_ref()) {
        let hint = STANDARD.decode(hint).map_err(not_parquet)?;
        ipc::message(match hint.as_slice() {
            [0xff, 0xff, 0xff, 0xff, _, _, _, _, rest @ ..] => rest,
            message => message,
        })?;
    }
    let hinted_metadata =
        ArrowReaderMetadata::try_new(Arc::clone(&metadata), ArrowReaderOptions::new());
    let hinted_metadata = hinted_metadata.map_err(not_parquet)?;
    let columns = metadata.file_metadata().schema_descr().columns().iter();
    let mut leaves = columns.map(|column| column.physical_type());
    let fields = hinted_metadata.schema().fields().iter();
    let fields: Fields = fields
        .map(|field| field_to_read(field, &mut leaves))
        .collect();
    let options = ArrowReaderOptions::new().with_schema(Arc::new(Schema::new(fields)));
    ArrowReaderMetadata::try_new(metadata, options).map_err(not_parquet)
}

/// Takes the file's number of rows from its row groups. Some programs declare 0, and the library would then read none.
fn with_counted_rows(metadata: ParquetMetaData) -> ParquetMetaData {
    let (file, groups) = (metadata.file_metadata(), metadata.row_groups().iter());
    let counted_file = FileMetaData::new(
        file.version(),
        groups.fold(0, |n_rows, group| {
            group.num_rows().max(0).saturating_add(n_rows)
        }),
        file.created_by().map(str::to_owned),
        file.key_value_metadata().cloned(),
        file.schema_descr_ptr(),
        file.column_orders().cloned(),
    );
    ParquetMetaData::new(counted_file, metadata.into_builder().take_row_groups())
}

/// The field with types that the library reads without expanding: a view does not repeat the entry of a dictionary, and a list
/// of any length does not pad its nulls. `leaves` has the stored types of this field's columns, and of the later ones.
fn field_to_read(field: &FieldRef, leaves: &mut dyn Iterator<Item = Type>) -> FieldRef {
    let kind = type_to_read(field.data_type(), leaves);
    Arc::new(field.as_ref().clone().with_data_type(kind))
}

fn type_to_read(kind: &DataType, leaves: &mut dyn Iterator<Item = Type>) -> DataType {
    match kind {
        DataType::Dictionary(_, entries) => type_to_read(entries, leaves),
        DataType::List(item)
        | DataType::LargeList(item)
        | DataType::ListView(item)
        | DataType::LargeListView(item)
        | DataType::FixedSizeList(item, _) => DataType::List(field_to_read(item, leaves)),
        DataType::Map(entries, is_sorted) => {
            DataType::Map(field_to_read(entries, leaves), *is_sorted)
        }
        DataType::Struct(fields) => DataType::Struct(
            fields
                .iter()
                .map(|field| field_to_read(field, leaves))
                .collect(),
        ),
        leaf => match (leaf, leaves.next()) {
            (DataType::Utf8 | DataType::LargeUtf8, _) => DataType::Utf8View,
            (DataType::Binary | DataType::LargeBinary, _) => DataType::BinaryView,
            // Spark's timestamps. In nanoseconds, those outside 1677 to 2262 would wrap around.
            (_, Some(Type::INT96)) => DataType::Timestamp(TimeUnit::Microsecond, None),
            _ => leaf.clone(),
        },
    }
}
