//! Small valid inputs for each target.

use std::io::Write;
use std::sync::Arc;

use arrow_array::builder::{ListBuilder, StringBuilder};
use arrow_array::types::{Float32Type, Int64Type};
use arrow_array::*;
use arrow_ipc::writer::{DictionaryHandling, FileWriter, IpcWriteOptions, StreamWriter};
use flate2::write::GzEncoder;
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::basic::{Compression, Encoding};
use parquet::file::properties::{EnabledStatistics, WriterProperties, WriterVersion};

/// The claims of a token that may write.
pub(super) const WRITER: &str =
    r#"{"iss":"issuer","aud":"search","sub":"ada","exp":1767229200,"scope":"write:t"}"#;

fn texts(texts: &[&str]) -> Vec<Vec<u8>> {
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}

pub(super) fn csv() -> Vec<Vec<u8>> {
    let mut files = texts(&[
        "id,name,price,sold,on\n1,\"Bolt, \"\"M8\"\"\",1234.5,true,2024-03-31\n2,\"two\nlines\",1e-3,false,2024-04-01T09:05:07+02:00\n",
        "\u{feff}sep=;\r\nReport\r\n\r\nid;price;on;ok\r\na;1.234,5;31.03.2024;WAHR\r\nb;0,25;1.4.2024;FALSCH\r\n",
        "id\tvector\ttags\tweights\n1\t[0.5,1]\t[\"a\",\"b\"]\t7%\n2\t[1,-2]\t[]\tn/a\n",
    ]);
    files.push(
        "\u{feff}id|t\n1|Müller\n"
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect(),
    );
    files
}

pub(super) fn json() -> Vec<Vec<u8>> {
    texts(&[
        "{\"id\":1,\"t\":\"caf\\u00e9 \\ud83d\\ude00 and tea\",\"n\":-7,\"vector\":[0.5,1e3]}\n{\"id\":2,\"n\":null,\"vector\":[1,2]}\n",
        "[\n {\"id\": \"a\", \"o\": {\"x\": {\"y\": true}}, \"tags\": [\"a\", \"b\"]},\n {\"id\": \"b\", \"at\": \"2024-03-31T09:05:07Z\"}\n]",
        "{\"id\":18446744073709551615,\"vector\":\"AACAPwAAAEA=\",\"attributes\":{\"f\":1.5}}",
    ])
}

pub(crate) fn npy() -> Vec<Vec<u8>> {
    let file = |version: u8, kind: &str, numbers: &[u8]| {
        let header = format!("{{'descr': '{kind}', 'fortran_order': False, 'shape': (2, 2), }}\n");
        let length = (header.len() as u32).to_le_bytes();
        [
            b"\x93NUMPY",
            &[version, 0][..],
            &length[..2 * usize::from(version)],
            header.as_bytes(),
            numbers,
        ]
        .concat()
    };
    vec![
        file(1, "<f4", &[0x3f; 16]),
        file(2, "<f8", &[0x3f; 32]),
        file(1, "<f2", &[0x3c; 8]),
        [&[2, 0, 0, 0][..], &[0x3f; 8]].concat().repeat(3),
    ]
}

/// Six rows with a column of each layout.
fn batch() -> RecordBatch {
    let words = [
        Some("a text of more than twelve bytes"),
        None,
        Some("a text"),
        Some(""),
        Some("é"),
        Some("a text"),
    ];
    let mut tags = ListBuilder::new(StringBuilder::new());
    tags.extend(
        (0..6).map(|row| (row != 1).then(|| (0..row * 3).map(|at| Some(format!("tag {at}"))))),
    );
    let vectors = (0..6_u8).map(|row| Some([Some(f32::from(row)), Some(0.5)]));
    let lists = (0..6).map(|row| Some((0..row).map(Some)));
    let inner: ArrayRef = Arc::new(BooleanArray::from(vec![
        true, false, true, true, false, true,
    ]));
    let prices = Decimal128Array::from_iter_values(0..6).with_precision_and_scale(30, 2);
    let columns: [(&str, ArrayRef); 12] = [
        ("id", Arc::new(Int64Array::from_iter_values(1..=6))),
        ("text", Arc::new(StringArray::from_iter(words))),
        ("view", Arc::new(StringViewArray::from_iter(words))),
        ("category", Arc::new(Int8DictionaryArray::from_iter(words))),
        ("raw", Arc::new(LargeBinaryArray::from_iter(words))),
        ("tags", Arc::new(tags.finish())),
        (
            "vector",
            Arc::new(FixedSizeListArray::from_iter_primitive::<Float32Type, _, _>(vectors, 2)),
        ),
        (
            "scores",
            Arc::new(LargeListArray::from_iter_primitive::<Int64Type, _, _>(
                lists,
            )),
        ),
        (
            "part",
            Arc::new(StructArray::try_from(vec![("is", inner)]).expect("a struct")),
        ),
        (
            "at",
            Arc::new(TimestampMicrosecondArray::from_iter_values(
                (0..6).map(|row| row << 48),
            )),
        ),
        ("price", Arc::new(prices.expect("a decimal type"))),
        ("nothing", Arc::new(NullArray::new(6))),
    ];
    RecordBatch::try_from_iter_with_nullable(
        columns.map(|(name, column)| (name, column, name != "id")),
    )
    .expect("a batch")
}

/// The same rows in each file.
pub(crate) fn arrow() -> Vec<Vec<u8>> {
    let batch = batch();
    let options =
        || IpcWriteOptions::try_new(8, false, arrow_ipc::MetadataVersion::V5).expect("options");
    let stream = |options: IpcWriteOptions, parts: &[RecordBatch]| {
        let mut stream = StreamWriter::try_new_with_options(Vec::new(), &batch.schema(), options)
            .expect("a stream");
        parts
            .iter()
            .for_each(|part| stream.write(part).expect("written"));
        stream.into_inner().expect("whole")
    };
    let mut file =
        FileWriter::try_new_with_options(Vec::new(), &batch.schema(), options()).expect("a file");
    file.write(&batch).expect("written");
    // The first rows have a shorter dictionary, which a delta extends.
    let mut start = batch.slice(0, 2).columns().to_vec();
    start[3] = Arc::new(Int8DictionaryArray::from_iter([
        Some("a text of more than twelve bytes"),
        None,
    ]));
    let parts = [
        RecordBatch::try_new(batch.schema(), start).expect("a batch"),
        batch.slice(2, 0),
        batch.slice(2, 4),
    ];
    let legacy =
        IpcWriteOptions::try_new(8, true, arrow_ipc::MetadataVersion::V4).expect("options");
    vec![
        stream(options(), std::slice::from_ref(&batch)),
        stream(
            options().with_dictionary_handling(DictionaryHandling::Delta),
            &parts,
        ),
        stream(legacy, &parts),
        file.into_inner().expect("whole"),
    ]
}

/// The rows of [`arrow`] in each file.
pub(crate) fn parquet() -> Vec<Vec<u8>> {
    let batch = batch();
    let first = || WriterProperties::builder().set_statistics_enabled(EnabledStatistics::None);
    let second = || first().set_writer_version(WriterVersion::PARQUET_2_0);
    let ways = [
        first(),
        first()
            .set_dictionary_enabled(false)
            .set_column_encoding("text".into(), Encoding::DELTA_LENGTH_BYTE_ARRAY),
        first()
            .set_compression(Compression::SNAPPY)
            .set_write_batch_size(2)
            .set_data_page_row_count_limit(2),
        first()
            .set_compression(Compression::LZ4)
            .set_statistics_enabled(EnabledStatistics::Page)
            .set_write_page_header_statistics(true),
        second().set_dictionary_enabled(false),
        second().set_compression(Compression::GZIP(Default::default())),
        second()
            .set_compression(Compression::ZSTD(Default::default()))
            .set_max_row_group_row_count(Some(4)),
    ];
    let files = ways.into_iter().enumerate().map(|(at, way)| {
        let options = ArrowWriterOptions::new()
            .with_properties(way.build())
            .with_skip_arrow_metadata(at > 1);
        let mut file =
            ArrowWriter::try_new_with_options(Vec::new(), batch.schema(), options).expect("a file");
        file.write(&batch).expect("written");
        file.into_inner().expect("whole")
    });
    files.collect()
}

pub(super) fn compressed() -> Vec<Vec<u8>> {
    let (head, rows) = (b"id,t\n", b"1,a text\n".repeat(20));
    let gzip = |plain: &[u8]| {
        let mut packed = GzEncoder::new(Vec::new(), flate2::Compression::default());
        packed.write_all(plain).expect("packed");
        packed.finish().expect("packed")
    };
    let zstd = |plain: &[u8]| zstd::encode_all(plain, 1).expect("packed");
    vec![
        [gzip(head), gzip(&rows)].concat(),
        [zstd(head), zstd(&rows)].concat(),
    ]
}

pub(super) fn filter() -> Vec<Vec<u8>> {
    texts(&[
        r#"["And",[["n","Gte",2],["Not",["price","Lt",1.5]],["Or",[["open","Eq",true],["name","NotEq",null]]]]]"#,
        r#"["Or",[["id","In",[1,18446744073709551615]],["tags","ContainsAny",["a","t2"]],["scores","AnyGt",3]]]"#,
        r#"["Or",[["name","Regex","^n(a|e)+.{1,3}\\d$"],["name","IGlob","N[a-c]{me,p}*?"]]]"#,
        r#"["name","Fuzzy","name 12",{"max_edit_distance":[{"min_query_chars":6,"distance":1}]}]"#,
        r#"["And",[["title","ContainsAllTokens","rust we",{"last_as_prefix":true}],["title","ContainsTokenSequence","web servers"]]]"#,
        r#"["Or",[["at","Lte","2024-03-02T09:00:00.5+02:00"],["key","Eq","00000000-0000-4000-8000-000000000001"]]]"#,
    ])
}

pub(super) fn sql() -> Vec<Vec<u8>> {
    texts(&[
        "n >= 2 AND NOT (price < 1.5e0 OR \"name\" = 'it''s') AND open = true",
        "id NOT IN (1, 2) or tags CONTAINS ANY ('a', 'é') or ANY scores >= -3",
        "name GLOB 'n{a,b}*' AND name NOT REGEX '^a+' AND at IS NOT NULL AND at <> '2024-03-01'",
    ])
}

pub(super) fn search() -> Vec<Vec<u8>> {
    texts(&[
        "\"web servers\"~2 +rust -java price:<10",
        "(embeded OR café) AND NOT title:serv*^2.5 \"web serv\"*",
        "n:[2 TO 5} tags: IN [a t2] at:2024-03 open:yes price:* /ru.t/ size:xl \\(",
    ])
}

pub(super) fn claims() -> Vec<Vec<u8>> {
    texts(&[
        WRITER,
        r#"{"iss":"issuer","aud":["other","search"],"exp":1767229200.5,"nbf":0,"scope":["read:t*"],"elacsym:filter":"n > 1 AND tags CONTAINS 'a'"}"#,
        r#"{"iss":"issuer","aud":"search","exp":1767229200,"scope":"openid read:t","elacsym:filter":["n","In",[1,2]],"elacsym:hidden_attributes":["n"]}"#,
    ])
}

pub(super) fn token() -> Vec<Vec<u8>> {
    claims()
        .iter()
        .map(|claims| super::sign(claims).into_bytes())
        .collect()
}
