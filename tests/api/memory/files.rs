//! Small files that declare, or expand to, far more than a server has.

use std::io::Write;
use std::sync::Arc;

use arrow_array::builder::StringViewBuilder;
use arrow_array::*;
use arrow_buffer::OffsetBuffer;
use arrow_ipc::CompressionType;
use arrow_ipc::writer::{IpcWriteOptions, StreamWriter};
use arrow_schema::Field;
use flatbuffers::FlatBufferBuilder;

use crate::gzip;

const MIB: usize = 1 << 20;

/// An upload, and the status and a part of the answer that it must get.
pub(super) struct Upload {
    pub(super) what: &'static str,
    pub(super) format: &'static str,
    pub(super) is_zstd: bool,
    pub(super) body: Vec<u8>,
    pub(super) status: u16,
    pub(super) says: &'static str,
}

/// A zstd frame of some bytes and then `mib` MiB of one byte.
pub(super) fn zstd_run(start: &[u8], byte: u8, mib: usize) -> Vec<u8> {
    let header =
        |length: usize, kind: usize| [0, 8, 16].map(|shift| ((length << 3 | kind) >> shift) as u8);
    let run = [&header(128 << 10, 2)[..], &[byte]]
        .concat()
        .repeat(8 * mib);
    [
        b"\x28\xb5\x2f\xfd\0\x38",
        &header(start.len(), 0)[..],
        start,
        &run,
        &header(0, 1),
    ]
    .concat()
}

pub(super) fn stream(columns: Vec<(&str, ArrayRef)>) -> Vec<u8> {
    compressed_stream(columns, None)
}

fn compressed_stream(columns: Vec<(&str, ArrayRef)>, codec: Option<CompressionType>) -> Vec<u8> {
    let batch = RecordBatch::try_from_iter(columns).expect("a batch");
    let options = IpcWriteOptions::default().try_with_compression(codec);
    let stream =
        StreamWriter::try_new_with_options(Vec::new(), &batch.schema(), options.expect("a codec"));
    let mut stream = stream.expect("a stream");
    stream.write(&batch).expect("written");
    stream.into_inner().expect("whole")
}

fn column(column: impl Array + 'static) -> Vec<u8> {
    stream(vec![("t", Arc::new(column))])
}

/// A column that repeats one text of 1 MiB through its views.
pub(super) fn views(n_rows: usize) -> Vec<u8> {
    compressed_views(n_rows, None)
}

fn compressed_views(n_rows: usize, codec: impl Into<Option<CompressionType>>) -> Vec<u8> {
    let mut views = StringViewBuilder::new();
    let block = views.append_block(vec![b'x'; MIB].into());
    views.try_append_view(block, 0, MIB as u32).expect("a view");
    let (view, buffers, _) = views.finish().into_parts();
    // Built as bytes, because text is validated view by view.
    let views = BinaryViewArray::new(vec![view[0]; n_rows].into(), buffers, None);
    let mut stream = compressed_stream(vec![("t", Arc::new(views))], codec.into());
    let text = column(StringViewArray::from_iter_values(["x"]));
    let schema_end = schema_end(&text);
    stream[..schema_end].copy_from_slice(&text[..schema_end]);
    stream
}

/// A column that repeats one text of 1 MiB through its dictionary.
pub(super) fn dictionary(n_rows: usize) -> Int8DictionaryArray {
    let entries = Arc::new(StringArray::from_iter_values(["x".repeat(MIB)]));
    Int8DictionaryArray::new(vec![0; n_rows].into(), entries)
}

fn long_named_structs(n_rows: usize) -> StructArray {
    let field = Field::new("x".repeat(2_000), arrow_schema::DataType::Null, true);
    StructArray::new(
        vec![field].into(),
        vec![Arc::new(NullArray::new(n_rows))],
        None,
    )
}

fn one_list(items: impl Array + 'static) -> ListArray {
    let field = Arc::new(Field::new_list_field(items.data_type().clone(), true));
    ListArray::new(
        field,
        OffsetBuffer::from_lengths([items.len()]),
        Arc::new(items),
        None,
    )
}

fn schema_end(stream: &[u8]) -> usize {
    8 + u32::from_le_bytes(*stream[4..].first_chunk().expect("a length")) as usize
}

/// A stream of one integer column, up to the body of a batch with these buffers.
fn declared(body_bytes: i64, buffers: &[(i64, i64)], is_compressed: bool) -> Vec<u8> {
    let mut builder = FlatBufferBuilder::new();
    let buffers: Vec<_> = buffers
        .iter()
        .map(|(start, length)| arrow_ipc::Buffer::new(*start, *length))
        .collect();
    let batch = arrow_ipc::RecordBatchArgs {
        length: 1,
        nodes: Some(builder.create_vector(&[arrow_ipc::FieldNode::new(1, 0)])),
        buffers: Some(builder.create_vector(&buffers)),
        compression: is_compressed
            .then(|| arrow_ipc::BodyCompression::create(&mut builder, &Default::default())),
        ..Default::default()
    };
    let message = arrow_ipc::MessageArgs {
        version: arrow_ipc::MetadataVersion::V5,
        header_type: arrow_ipc::MessageHeader::RecordBatch,
        header: Some(arrow_ipc::RecordBatch::create(&mut builder, &batch).as_union_value()),
        bodyLength: body_bytes,
        ..Default::default()
    };
    let message = arrow_ipc::Message::create(&mut builder, &message);
    builder.finish(message, None);
    let (start, metadata) = (column(Int64Array::from(vec![1])), builder.finished_data());
    [
        &start[..schema_end(&start)],
        &[0xff; 4],
        &(metadata.len() as u32).to_le_bytes(),
        metadata,
    ]
    .concat()
}

/// A Thrift value: its type, and its bytes.
#[derive(Clone)]
struct Thrift(u8, Vec<u8>);

fn varint(value: u64) -> Vec<u8> {
    match value {
        0..0x80 => vec![value as u8],
        _ => [vec![value as u8 | 0x80], varint(value >> 7)].concat(),
    }
}

fn int(value: usize) -> Thrift {
    Thrift(5, varint(2 * value as u64))
}

fn name(text: &str) -> Thrift {
    Thrift(8, [&varint(text.len() as u64), text.as_bytes()].concat())
}

fn list(items: Vec<Thrift>) -> Thrift {
    let mut bytes = vec![0xf0 | items.first().map_or(12, |item| item.0)];
    bytes.extend(varint(items.len() as u64));
    bytes.extend(items.into_iter().flat_map(|item| item.1));
    Thrift(9, bytes)
}

fn fields(fields: impl IntoIterator<Item = (u8, Thrift)>) -> Thrift {
    let fields = fields
        .into_iter()
        .flat_map(|(number, value)| [vec![value.0, 2 * number], value.1].concat());
    Thrift(12, fields.chain([0]).collect())
}

// Numbers of `parquet.thrift`.
const INT32: usize = 1;
const BYTE_ARRAY: usize = 6;
const FIXED_LEN_BYTE_ARRAY: usize = 7;
const REQUIRED: usize = 0;
const OPTIONAL: usize = 1;
const REPEATED: usize = 2;
const PLAIN: usize = 0;
const DELTA_LENGTH_BYTE_ARRAY: usize = 6;
const DELTA_BYTE_ARRAY: usize = 7;
const RLE_DICTIONARY: usize = 8;
const UNCOMPRESSED: usize = 0;
const GZIP: usize = 2;
const LZ4: usize = 5;
const ZSTD: usize = 6;

fn group(n_children: usize) -> Thrift {
    fields([(3, int(REQUIRED)), (4, name("g")), (5, int(n_children))])
}

fn leaf(kind: usize, repetition: usize, more: &[(u8, Thrift)]) -> Thrift {
    let own = [(1, int(kind)), (3, int(repetition)), (4, name("t"))];
    fields(own.into_iter().chain(more.iter().cloned()))
}

fn text_leaf(repetition: usize) -> Thrift {
    leaf(BYTE_ARRAY, repetition, &[(6, int(0))])
}

fn parquet(schema: Vec<Thrift>, groups: Vec<Thrift>, pages: &[u8]) -> Vec<u8> {
    let footer = fields([
        (1, int(1)),
        (2, list(schema)),
        (3, int(1 << 20)),
        (4, list(groups)),
    ])
    .1;
    [
        b"PAR1",
        pages,
        &footer,
        &(footer.len() as u32).to_le_bytes(),
        b"PAR1",
    ]
    .concat()
}

/// A Parquet file of one column chunk.
fn chunk(leaf: Thrift, codec: usize, pages: &[Vec<u8>]) -> Vec<u8> {
    let pages = pages.concat();
    let sizes = [
        (4, codec),
        (5, 1),
        (6, pages.len()),
        (7, pages.len()),
        (9, 4),
    ]
    .map(|(number, value)| (number, int(value)));
    let metadata = fields(
        [(1, int(0)), (2, list(vec![int(0)]))]
            .into_iter()
            .chain(sizes),
    );
    let columns = list(vec![fields([(2, int(4)), (3, metadata)])]);
    parquet(
        vec![group(1), leaf],
        vec![fields([(1, columns), (2, int(0)), (3, int(1))])],
        &pages,
    )
}

fn page(
    kind: usize,
    n_values: usize,
    encoding: usize,
    plain_bytes: usize,
    stored: &[u8],
) -> Vec<u8> {
    let values = [(1, int(n_values)), (2, int(encoding))].into_iter();
    let values = match kind {
        0 => (5, fields(values.chain([(3, int(3)), (4, int(3))]))),
        _ => (7, fields(values)),
    };
    [
        &fields([
            (1, int(kind)),
            (2, int(plain_bytes)),
            (3, int(stored.len())),
            values,
        ])
        .1,
        stored,
    ]
    .concat()
}

fn data(n_values: usize, encoding: usize, bytes: &[u8]) -> Vec<u8> {
    page(0, n_values, encoding, bytes.len(), bytes)
}

fn prefixed(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_le_bytes(), bytes].concat()
}

/// Levels in runs of a count and a level.
fn levels(runs: &[(usize, u8)]) -> Vec<u8> {
    let runs = runs
        .iter()
        .flat_map(|(count, level)| [int(*count).1, vec![*level]].concat());
    prefixed(&runs.collect::<Vec<_>>())
}

/// The levels of one list of `length` values.
fn one_row(length: usize) -> Vec<u8> {
    [levels(&[(1, 0), (length - 1, 1)]), levels(&[(length, 1)])].concat()
}

/// Pages that repeat one value of 1 MiB through a dictionary, after these levels.
fn repeating(n_values: usize, levels: &[u8]) -> [Vec<u8>; 2] {
    let entry = prefixed(&vec![b'x'; MIB]);
    let keys = [levels, &[1], &int(n_values).1, &[0]].concat();
    [
        page(2, 1, PLAIN, entry.len(), &entry),
        data(n_values, RLE_DICTIONARY, &keys),
    ]
}

pub(super) fn parquet_dictionary(n_rows: usize) -> Vec<u8> {
    chunk(text_leaf(REQUIRED), UNCOMPRESSED, &repeating(n_rows, &[]))
}

/// Delta-encoded lengths: `first`, and then `rest` until there are `count`.
fn lengths(count: usize, first: i64, rest: i64) -> Vec<u8> {
    let zigzag = |value: i64| varint((value << 1 ^ value >> 63) as u64);
    let (step, least) = (rest - first, (rest - first).min(0));
    let steps = (0..128).map(|at| (if at == 0 { step } else { 0 } - least) as u32);
    let header = [
        varint(128),
        varint(1),
        varint(count as u64),
        zigzag(first),
        zigzag(least),
        vec![32],
    ];
    let mut bytes = header.concat();
    bytes.extend(steps.flat_map(u32::to_le_bytes));
    // The later blocks have steps of no bits.
    bytes.extend([0, 0].repeat((count - 1).div_ceil(128) - 1));
    bytes
}

/// Values that each repeat the first one, of 1 MiB, as their prefix.
fn prefixes(n_values: usize) -> Vec<u8> {
    [
        lengths(n_values, 0, MIB as i64),
        lengths(n_values, MIB as i64, 0),
        vec![b'x'; MIB],
    ]
    .concat()
}

pub(super) fn parquet_prefixes(n_rows: usize) -> Vec<u8> {
    chunk(
        text_leaf(REQUIRED),
        UNCOMPRESSED,
        &[data(n_rows, DELTA_BYTE_ARRAY, &prefixes(n_rows))],
    )
}

/// The LZ4 of early Parquet libraries: a frame.
fn lz4_frame(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
    encoder.write_all(bytes).expect("written");
    encoder.finish().expect("a frame")
}

/// A valid file with a value below `depth` groups.
pub(super) fn parquet_nested(depth: usize) -> Vec<u8> {
    let mut schema = vec![group(1); depth + 1];
    schema.push(leaf(INT32, REQUIRED, &[]));
    parquet(schema, Vec::new(), &[])
}

#[rustfmt::skip]
pub(super) fn all() -> Vec<Upload> {
    const MOST: usize = i32::MAX as usize;
    const QUOTA_IS_FULL: &str = "max_storage_bytes";
    let upload = |what, format, body, status, says| Upload { what, format, is_zstd: false, body, status, says };
    let zstd = |upload: Upload| Upload { is_zstd: true, ..upload };
    let plain = |leaf, pages: &[Vec<u8>]| chunk(leaf, UNCOMPRESSED, pages);
    let integers = || leaf(INT32, REQUIRED, &[]);
    let names: Vec<String> = (1..1_000).map(|at| format!("c{at}")).collect();
    let entries: Vec<String> = (0..4_000).map(|at| format!("\"{at}\":1")).collect();
    let endless = [varint(128), varint(1), varint(1 << 40), vec![0]].concat();
    // The walk takes the count for text of no length, and the library the length for a count.
    let disguised = fields([(4, name("g")), (5, Thrift(8, vec![0]))]);
    vec![
        upload("a deep schema", "parquet", parquet_nested(1_000), 413, "levels of nesting"),
        upload("a group of 2^31 columns", "parquet", parquet(vec![group(MOST)], vec![], &[]), 413, "columns"),
        upload("a field of another type", "parquet", parquet(vec![disguised], vec![], &[]), 400, "not Parquet"),
        upload("rows without columns", "parquet", parquet(vec![group(0)], vec![fields([(1, list(vec![])), (2, int(0)), (3, int(1 << 60))])], &[]), 400, "no columns"),
        upload("a footer of 4 GiB", "parquet", b"PAR1\0\xff\xff\xff\xffPAR1".to_vec(), 400, "not Parquet"),
        upload("one text in 2,000 rows", "parquet", parquet_dictionary(2_000), 429, QUOTA_IS_FULL),
        upload("one text 4,000 times in a row", "parquet", plain(text_leaf(REPEATED), &repeating(4_000, &one_row(4_000))), 413, "a row is"),
        upload("one prefix in 4,000 rows", "parquet", parquet_prefixes(4_000), 429, QUOTA_IS_FULL),
        upload("one prefix 4,000 times in a row", "parquet", plain(text_leaf(REPEATED), &[data(4_000, DELTA_BYTE_ARRAY, &[one_row(4_000), prefixes(4_000)].concat())]), 413, "a row group"),
        upload("one long decimal in 4,000 rows", "parquet", plain(leaf(BYTE_ARRAY, REQUIRED, &[(6, int(5)), (7, int(0)), (8, int(9))]), &repeating(4_000, &[])), 400, "Parquet"),
        upload("a list of 2^31 values", "parquet", plain(leaf(INT32, REPEATED, &[]), &[data(MOST, PLAIN, &one_row(MOST))]), 413, "a row group"),
        upload("nulls of 1 GiB each", "parquet", plain(leaf(FIXED_LEN_BYTE_ARRAY, OPTIONAL, &[(2, int(1 << 30))]), &[data(9, PLAIN, &levels(&[(9, 0)]))]), 413, "a row group"),
        upload("a dictionary of 2^31 entries", "parquet", plain(integers(), &[page(2, MOST, PLAIN, 4, &[0; 4])]), 413, "a row group"),
        upload("2^40 lengths", "parquet", plain(text_leaf(REQUIRED), &[data(1, DELTA_LENGTH_BYTE_ARRAY, &endless)]), 400, "not Parquet"),
        upload("2^40 suffixes", "parquet", plain(text_leaf(REQUIRED), &[data(2, DELTA_BYTE_ARRAY, &[lengths(2, 0, 0), endless].concat())]), 400, "not Parquet"),
        upload("a page of 2 GiB", "parquet", chunk(integers(), ZSTD, &[page(0, 1, PLAIN, MOST, &zstd_run(&[], 0, 2_047))]), 413, "a row group"),
        upload("a page of 4 bytes and 3 GiB", "parquet", chunk(integers(), GZIP, &[page(0, 1, PLAIN, 4, &gzip(&vec![0; MIB]).repeat(3_072))]), 400, "not Parquet"),
        upload("a frame of 4 bytes and 16 MiB", "parquet", chunk(integers(), LZ4, &[page(0, 1, PLAIN, 4, &lz4_frame(&vec![0; 16 * MIB]))]), 400, "larger than it declares"),
        upload("a frame of its declared size", "parquet", chunk(integers(), LZ4, &[page(0, 1, PLAIN, 4, &lz4_frame(&[7; 4]))]), 200, "\"rows_upserted\":1,"),
        upload("text that is not UTF-8", "parquet", plain(leaf(BYTE_ARRAY, REQUIRED, &[(6, int(19))]), &[data(1, PLAIN, &prefixed(b"\xff"))]), 400, "UTF-8"),
        upload("a list of 2^31 nulls", "arrow", column(one_list(NullArray::new(MOST))), 413, "values"),
        upload("2^60 rows of nulls", "arrow", column(NullArray::new(1 << 60)), 413, "values"),
        upload("one entry in 4,000 rows", "arrow", column(dictionary(4_000)), 429, QUOTA_IS_FULL),
        upload("one entry 4,000 times in a row", "arrow", column(one_list(dictionary(4_000))), 413, "a row is"),
        upload("one view in 100,000 rows", "arrow", views(100_000), 413, "the text of a batch"),
        upload("the same with LZ4", "arrow", compressed_views(100_000, CompressionType::LZ4_FRAME), 413, "the text of a batch"),
        upload("the same with zstd", "arrow", compressed_views(100_000, CompressionType::ZSTD), 413, "the text of a batch"),
        upload("a long name in each of many objects", "arrow", column(one_list(long_named_structs(500_000))), 413, "a row is"),
        upload("buffers that overlap", "arrow", [declared(8, &[(0, 8), (0, 8)], false), vec![1; 8]].concat(), 400, "not Arrow"),
        upload("a buffer that expands to 1 TB", "arrow", [&declared(16, &[(0, 0), (0, 16)], true)[..], &(1_u128 << 40).to_le_bytes()].concat(), 413, "a batch"),
        upload("metadata of 2 GiB", "arrow", b"\xff\xff\xff\xff\xff\xff\xff\x7f".to_vec(), 400, "not Arrow"),
        upload("a footer of 2 GiB", "arrow", b"ARROW1\0\0\xff\xff\xff\x7fARROW1".to_vec(), 400, "not Arrow"),
        zstd(upload("a batch of 1 TB", "arrow", zstd_run(&declared(1 << 40, &[], false), 0, 2_048), 413, "smaller batches")),
        zstd(upload("a window of 2 GiB", "csv", b"\x28\xb5\x2f\xfd\0\xa8\x01\0\0".to_vec(), 400, "not zstd")),
        upload("short rows below 1,000 names", "csv", format!("id,{}\n{}", names.join(","), "1\n".repeat(400_000)).into(), 400, "attribute name"),
        upload("the same with its separator", "csv", format!("sep=,\nid,{}\n{}", names.join(","), "1\n".repeat(12_000)).into(), 200, "OK"),
        upload("short rows below a long one", "csv", format!("sep=,\nid,t\n1,a,{}\n{}", "x".repeat(MIB), "1\n".repeat(4_000)).into(), 400, "line 3"),
        zstd(upload("a row of four million cells", "csv", zstd_run(b"id", b',', 4), 413, "a row is")),
        upload("a long name above many", "json", format!("{{\"o\":{{\"{}\":{{{}}}}}}}", "x".repeat(MIB), entries.join(",")).into(), 400, "attribute name"),
        zstd(upload("four million vectors", "npy", zstd_run(b"\x93NUMPY\x01\0\x3f\0{'descr': '<f2', 'fortran_order': False, 'shape': (4194304, 1)}", 0x3c, 8), 429, "Vector quota")),
    ]
}
