//! Point reads, against Arrow's reader of the same file.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::*;

const STRING: AttributeType = AttributeType::Scalar(ScalarType::String);

type Dictionaries = BTreeMap<u64, Arc<PageValues>>;

fn plan(
    footer: &Footer,
    columns: (&[AttrId], bool),
    rows: &[u32],
    dictionaries: &Dictionaries,
) -> PointRead {
    let find = |offset| dictionaries.get(&offset).cloned();
    PointRead::plan(footer, columns, rows, find).unwrap()
}

fn fetch(file: &Bytes, read: &PointRead) -> Vec<Bytes> {
    read.ranges()
        .iter()
        .map(|range| slice(file, range))
        .collect()
}

fn dense_types() -> Vec<AttributeType> {
    let mut types = all_types();
    types.retain(|kind| !kind.is_sparse());
    types
}

#[test]
fn point_read_equals_a_column_read_for_every_type_with_and_without_known_dictionaries() {
    let few_types = [STRING, AttributeType::Array(ScalarType::Bool)];
    for (kind, types, n_rows) in [
        (IdKind::Uint, &dense_types()[..], 1),
        (IdKind::Uint, &dense_types(), 9_003),
        (IdKind::Uuid, &dense_types(), 9_003),
        (IdKind::String, &dense_types(), 70),
        // Two row groups.
        (IdKind::String, &few_types, 132_000),
    ] {
        let sample = sample(kind, types, n_rows, 3);
        let (attrs, mut seed, mut dictionaries) =
            (attrs(&sample.schema), Seed(n_rows), Dictionaries::new());
        for round in 0..12 {
            let (last_row, start) = (n_rows as u32 - 1, seed.below(n_rows) as u32);
            let mut rows: Vec<u32> = (0..20).map(|_| seed.below(n_rows) as u32).collect();
            rows.extend((start..=last_row).take(40).chain([0, last_row]));
            rows.sort_unstable();
            rows.dedup();
            let with_id = round % 2 == 0;
            let point_read = plan(&sample.footer, (&attrs, with_id), &rows, &dictionaries);
            let bytes = fetch(&sample.sealed.parquet, &point_read);
            let found = point_read.decode(&bytes).unwrap();
            let expected = joined(&read(&sample, &attrs, with_id, Some(&rows)));
            assert_eq!(found.batch, expected, "{kind:?} {n_rows} {round}");
            assert!(round == 0 || found.dictionaries.is_empty());
            dictionaries.extend(found.dictionaries);
        }
    }
}

#[test]
fn point_read_declines_sparse_vectors_and_rows_that_are_many_unsorted_or_absent() {
    let sample = sample(IdKind::Uint, &[STRING, AttributeType::Sparse], 300, 1);
    let attrs = attrs(&sample.schema);
    let is_planned = |attrs, rows: &[u32]| {
        PointRead::plan(&sample.footer, (attrs, true), rows, |_| None).is_some()
    };
    assert!(is_planned(&attrs[..1], &[1, 299]));
    assert!(!is_planned(&attrs, &[1, 299]));
    for rows in [&[][..], &[2, 1], &[1, 1], &[300], &Vec::from_iter(0..129)] {
        assert!(!is_planned(&attrs[..1], rows), "{rows:?}");
    }
}

#[test]
fn damaged_page_gives_an_error_or_rows_and_never_a_panic() {
    let sample = sample(IdKind::String, &dense_types(), 40, 2);
    let (attrs, rows, mut n_errors) = (attrs(&sample.schema), [0, 17, 39], 0);
    let new_plan = || plan(&sample.footer, (&attrs, true), &rows, &Dictionaries::new());
    let pieces = fetch(&sample.sealed.parquet, &new_plan());
    for (position, piece) in pieces.iter().enumerate() {
        for offset in 0..piece.len().min(48) {
            let (mut damaged_pieces, mut bytes) = (pieces.clone(), piece.to_vec());
            bytes[offset] ^= 1 << (offset % 8);
            damaged_pieces[position] = bytes.into();
            match new_plan().decode(&damaged_pieces) {
                Ok(found) => assert_eq!(found.batch.num_rows(), rows.len()),
                Err(_) => n_errors += 1,
            }
        }
    }
    assert!(n_errors > pieces.len(), "{n_errors}");
}

#[test]
fn ten_rows_decode_ten_small_pages_whatever_the_size_of_their_texts() {
    for text_bytes in [40, 350, 2_000, 30_000] {
        let (schema, mut seed) = (schema(IdKind::Uuid, &[STRING]), Seed(7));
        let n_rows = (2 << 20) / text_bytes;
        let mut text =
            || String::from_iter((0..text_bytes).map(|_| char::from(b'a' + seed.below(26) as u8)));
        let texts = arrow_array::StringArray::from_iter_values((0..n_rows).map(|_| text()));
        let ids: Vec<DocId> = (0..n_rows).map(|row| id(IdKind::Uuid, row)).collect();
        let columns = vec![rows::id_array(IdKind::Uuid, &ids).unwrap(), Arc::new(texts)];
        let batch = RecordBatch::try_new(rows::arrow_schema(&schema), columns).unwrap();
        let sealed = seal(&[batch], &schema).unwrap();
        let footer = Footer::open("idx", &sealed.footer, footer_bytes(&sealed)).unwrap();
        let rows = Vec::from_iter((0..10).map(|index| (index * n_rows / 10) as u32));
        let columns = (&attrs(&schema)[..], false);
        let first_read = plan(&footer, columns, &rows, &Dictionaries::new());
        let bytes = fetch(&sealed.parquet, &first_read);
        let found = first_read.decode(&bytes).unwrap();
        let mut column_read = ColumnRead::new(&footer, columns.0, false, Some(&rows)).unwrap();
        let expected = joined(&read_all(&mut column_read, &sealed.parquet).unwrap());
        assert_eq!(found.batch, expected, "{text_bytes}");
        let codec = footer
            .parquet()
            .metadata()
            .row_group(0)
            .column(1)
            .compression();
        let is_lz4 = codec == ::parquet::basic::Compression::LZ4_RAW;
        assert_eq!(is_lz4, text_bytes > 64, "{text_bytes}");
        let read = plan(
            &footer,
            columns,
            &rows,
            &found.dictionaries.into_iter().collect(),
        );
        let n_bytes = read.decoded_bytes();
        assert!(
            n_bytes <= 10 * (text_bytes + (16 << 10)),
            "{text_bytes}: {n_bytes}"
        );
    }
}

#[test]
fn id_blocks_give_the_id_of_any_row_and_have_their_checksums() {
    for kind in kinds() {
        let sample = sample(kind, &[], 3_001, 5);
        let (footer, rows) = (&sample.footer, Vec::from_iter(0..3_001));
        let mut ids = Vec::new();
        for read in footer.row_id_reads(&rows).unwrap() {
            let bytes = slice(&sample.sealed.index, &read.range);
            assert!(bytes.len() <= 8 << 10);
            assert_eq!(
                footer.id_checksum(&read.range),
                Some(crc32c::crc32c(&bytes))
            );
            let block = footer.id_block(&bytes).unwrap();
            ids.extend(
                read.rows
                    .iter()
                    .map(|row| block.id_of_row("idx", read.first_row, *row).unwrap()),
            );
        }
        assert_eq!(ids, rows::ids_of(rows::id_column(&sample.rows)), "{kind:?}");
    }
}
