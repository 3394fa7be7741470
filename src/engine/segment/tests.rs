//! Tests segment reads against a bucket that counts requests and injects faults.

mod select;

use std::sync::Arc;

use arrow_array::RecordBatch;
use bytes::Bytes;
use futures::future::join_all;
use futures::stream::TryStreamExt;

use super::{SegmentBatch, SegmentFile, SegmentReader};
use crate::error::{Code, ErrorKind};
use crate::filter::RowMask;
use crate::format::segment::{object_ref, seal};
use crate::lsm::{Deletions, Segment, SegmentId};
use crate::rows::{self, RowsBuilder};
use crate::runtime::ComputePool;
use crate::store::Bucket;
use crate::store::cache::{BlockCache, CacheLimits, CachedFile, Purpose, ScanShare};
use crate::store::count::CountingLayer;
use crate::store::fault::{FaultLayer, FaultRates, ReadFault};
use crate::store::object::ObjectBucket;
use crate::telemetry::Metrics;
use crate::types::{
    AttrId, AttributeType, DocId, IdKind, NamespaceSchema, ScalarType, Value, VectorElement, WalSeq,
};

/// Seals rows and puts both files into a bucket, as segment `n` of claim 1.
pub(crate) async fn store(
    bucket: &dyn Bucket,
    n: u32,
    batches: &[RecordBatch],
    schema: &NamespaceSchema,
) -> Arc<Segment> {
    let sealed = seal(batches, schema).expect("rows that fit their schema");
    let paths = ["parquet", "idx"].map(|end| format!("seg/{n}.{end}"));
    let [parquet, index] = &paths;
    for (path, bytes) in [(parquet, &sealed.parquet), (index, &sealed.index)] {
        bucket.put(path, bytes.clone()).await.expect("it is stored");
    }
    Arc::new(Segment {
        id: SegmentId {
            claim: WalSeq(1),
            n,
        },
        parquet: object_ref(parquet.clone(), &sealed.parquet),
        index: object_ref(index.clone(), &sealed.index),
        footer: sealed.footer,
        rows: sealed.rows,
        logical_bytes: sealed.logical_bytes,
        stats: sealed.stats,
        unindexed: sealed.unindexed.clone(),
        texts: None,
        tenant: None,
        vector_indexes: Vec::new(),
        deletions: Deletions::default(),
    })
}

pub(crate) fn cache(bucket: Arc<dyn Bucket>) -> Arc<BlockCache> {
    cache_of(bucket, CacheLimits::of_total(64 << 20))
}

fn cache_of(bucket: Arc<dyn Bucket>, limits: CacheLimits) -> Arc<BlockCache> {
    let metrics = Metrics::new().expect("names are unique");
    Arc::new(BlockCache::new(bucket, None, limits, metrics.cache))
}

struct Setup {
    faulty: Arc<FaultLayer>,
    counting: Arc<CountingLayer>,
    segment: Arc<Segment>,
    schema: NamespaceSchema,
    rows: RecordBatch,
}

const DIMS: usize = 256;
const N_ROWS: u64 = 6_000;
const NUMBER: AttrId = AttrId(0);
const TEXT: AttrId = AttrId(1);
const VECTOR: AttrId = AttrId(2);

/// Ids are the even numbers; every seventh row has no vector, every third no text.
impl Setup {
    async fn new() -> Self {
        let mut schema = NamespaceSchema {
            id_kind: Some(IdKind::Uint),
            ..NamespaceSchema::default()
        };
        let dims = DIMS as u32;
        for (name, kind) in [
            ("number", AttributeType::Scalar(ScalarType::Int)),
            ("text", AttributeType::Scalar(ScalarType::String)),
            (
                "vector",
                AttributeType::Vector {
                    dims,
                    element: VectorElement::F32,
                },
            ),
        ] {
            schema.add(name, kind, true).expect("a legal attribute");
        }
        let mut builder = RowsBuilder::new(&schema, N_ROWS as usize);
        for row in 0..N_ROWS {
            let mut values = vec![(NUMBER, Value::Int(row as i64 % 100))];
            if row % 3 != 0 {
                // Long enough that columns take several windows.
                let text = format!("{row} ").repeat(700);
                values.push((TEXT, Value::String(text.into())));
            }
            if row % 7 != 0 {
                let components = (0..DIMS).map(|dim| (row * 31 + dim as u64) as f32);
                values.push((VECTOR, Value::Vector(components.collect())));
            }
            builder
                .push_row(DocId::Uint(row * 2), &values)
                .expect("values of their types");
        }
        let rows = builder.finish().expect("a legal batch").1;
        let bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
        let segment = store(&*bucket, 0, std::slice::from_ref(&rows), &schema).await;
        let faulty = Arc::new(FaultLayer::new(bucket, FaultRates::default(), 1));
        let counting = Arc::new(CountingLayer::new(Arc::clone(&faulty) as Arc<dyn Bucket>));
        Self {
            faulty,
            counting,
            segment,
            schema,
            rows,
        }
    }

    fn reader(&self) -> SegmentReader {
        let cache = cache(Arc::clone(&self.counting) as Arc<dyn Bucket>);
        self.reader_of(&cache, &self.segment)
    }

    fn reader_of(&self, cache: &Arc<BlockCache>, segment: &Arc<Segment>) -> SegmentReader {
        let bucket: Arc<dyn Bucket> = Arc::clone(&self.counting) as Arc<dyn Bucket>;
        let compute = Arc::new(ComputePool::new(2).expect("threads start"));
        SegmentReader::new(bucket, Arc::clone(cache), compute, Arc::clone(segment))
    }

    fn gets(&self) -> u64 {
        self.counting.snapshot().requests()
    }

    /// Flips one bit of a stored file.
    async fn damage(&self, path: &str, offset: u64) {
        let get_outcome = self.faulty.get(path).await.expect("it is there");
        let mut bytes = get_outcome.into_bytes().expect("it is there").to_vec();
        bytes[offset as usize] ^= 1;
        let put = self.faulty.put(path, Bytes::from(bytes)).await;
        put.expect("it is stored");
    }

    async fn columns(
        &self,
        reader: &SegmentReader,
        attrs: &[AttrId],
        rows: Option<Vec<u32>>,
    ) -> crate::error::Result<Vec<SegmentBatch>> {
        let rows = rows.map(Into::into);
        let batches = reader
            .columns(attrs, true, rows, &Purpose::Rows, Ok)
            .await?;
        batches.try_collect().await
    }

    async fn vectors(
        &self,
        reader: &SegmentReader,
        mask: &RowMask,
    ) -> crate::error::Result<Vec<(u32, Vec<f32>)>> {
        let each = |pieces: &[super::VectorPiece]| {
            let mut row_vectors = Vec::new();
            for piece in pieces {
                let vectors = piece.vectors();
                for row in piece.rows() {
                    if let Some(position) = piece.at(row) {
                        row_vectors.push((
                            row,
                            vectors[position * DIMS..(position + 1) * DIMS].to_vec(),
                        ));
                    }
                }
            }
            Ok(row_vectors)
        };
        let windows = reader.vectors(VECTOR, DIMS, mask, &Purpose::Rows, each);
        let windows = windows.await?;
        let windows: Vec<Vec<(u32, Vec<f32>)>> = windows.try_collect().await?;
        Ok(windows.concat())
    }
}

#[tokio::test]
async fn concurrent_and_repeated_footer_reads_cost_one_request() {
    let setup = Setup::new().await;
    let reader = setup.reader();
    let footers = join_all((0..8).map(|_| reader.footer())).await;
    assert!(footers.iter().all(Result::is_ok));
    assert_eq!(setup.gets(), 1);
    assert_eq!(setup.counting.snapshot().get_range, 1);
    let footer = reader.clone().footer().await.expect("it is kept");
    assert_eq!((u64::from(footer.rows()), setup.gets()), (N_ROWS, 1));
    let read_bytes = setup.counting.snapshot().read_bytes;
    assert_eq!(read_bytes, setup.segment.footer.bytes);
}

#[tokio::test]
async fn evicted_footer_is_read_again() {
    let setup = Setup::new().await;
    let schema = setup.schema.clone();
    let rows = std::slice::from_ref(&setup.rows);
    let other_segment = store(&*setup.faulty, 1, rows, &schema).await;
    let footer = setup.reader().footer().await.expect("it is there");
    let footer_bytes = footer.memory_bytes() as u64;
    for (room, expected) in [(2 * footer_bytes + 1_000, 2), (2 * footer_bytes - 1, 6)] {
        let limits = CacheLimits {
            decoded_bytes: room,
            ..CacheLimits::of_total(64 << 20)
        };
        let cache = cache_of(Arc::clone(&setup.counting) as Arc<dyn Bucket>, limits);
        let readers =
            [&setup.segment, &other_segment].map(|segment| setup.reader_of(&cache, segment));
        let gets_before = setup.gets();
        for _ in 0..3 {
            for reader in &readers {
                let footer = reader.footer().await.expect("it is there");
                assert_eq!(&**footer.key(), reader.segment().index.path);
                reader.footer().await.expect("the newest stays");
            }
        }
        assert_eq!(
            setup.gets() - gets_before,
            expected,
            "room for {room} bytes"
        );
    }
}

#[tokio::test]
async fn oversized_scan_is_refetched_and_does_not_evict_id_blocks() {
    let setup = Setup::new().await;
    let all_rows = RowMask::all(N_ROWS as usize);
    let ids: Vec<DocId> = (0..N_ROWS).map(|row| DocId::Uint(row * 2)).collect();
    // 5 MiB of vectors; a scan may cache half of 12 MiB, or half of 3 MiB.
    for (total_bytes, expected) in [(16 << 20, 0), (4 << 20, 2 << 20)] {
        let limits = CacheLimits::of_total(total_bytes);
        let cache = cache_of(Arc::clone(&setup.counting) as Arc<dyn Bucket>, limits);
        let reader = setup.reader_of(&cache, &setup.segment);
        reader.find(&ids).await.expect("rows");
        let mut refetched_bytes = 0;
        for _ in 0..3 {
            let bytes_before = setup.counting.snapshot().read_bytes;
            let scan = Purpose::Scan(ScanShare::new(cache.scan_bytes()));
            let windows = reader.vectors(VECTOR, DIMS, &all_rows, &scan, |_| Ok(()));
            let windows: Vec<()> = windows
                .await
                .expect("vectors")
                .try_collect()
                .await
                .expect("all");
            assert!(windows.len() > 1);
            refetched_bytes = setup.counting.snapshot().read_bytes - bytes_before;
            assert!(cache.used_bytes() <= total_bytes);
        }
        assert!(
            refetched_bytes >= expected && (refetched_bytes > 0) == (expected > 0),
            "{refetched_bytes} bytes again"
        );
        let gets_before = setup.gets();
        reader.find(&ids).await.expect("rows");
        assert_eq!(setup.gets(), gets_before, "ids are kept");
    }
}

#[tokio::test]
async fn warmed_vectors_become_resident_only_in_unused_memory() {
    const BLOCK_BYTES: usize = 64 << 10;
    let setup = Setup::new().await;
    // 6 MiB of vectors, beside the blocks of another file.
    for (is_warmed, n_other_blocks, is_resident) in
        [(true, 1, true), (true, 420, false), (false, 600, true)]
    {
        let bucket = Arc::clone(&setup.counting) as Arc<dyn Bucket>;
        let cache = cache_of(bucket, CacheLimits::of_total(40 << 20));
        let bytes = Bytes::from(vec![0; n_other_blocks * BLOCK_BYTES]);
        let other_file = CachedFile {
            path: "seg/other.parquet".into(),
            bytes: bytes.len() as u64,
            hash: 1,
            sums: Some(vec![crc32c::crc32c(&bytes[..BLOCK_BYTES]); n_other_blocks].into()),
        };
        cache.take_blocks(&other_file, 0, &bytes);
        let reader = setup.reader_of(&cache, &setup.segment);
        if is_warmed {
            let warm_up = reader.warm(SegmentFile::Documents, u64::MAX, |_| ());
            warm_up.await.expect("a warm-up");
        }
        reader.load_vectors(VECTOR).await.expect("vectors");
        let found = reader.resident_vectors(VECTOR).is_some();
        assert_eq!(found, is_resident, "beside {n_other_blocks} blocks");
    }
}

#[tokio::test]
async fn footer_corrupted_in_transit_is_refetched_once() {
    let setup = Setup::new().await;
    setup.faulty.script_reads([(1, ReadFault::Flip(20))]);
    assert!(setup.reader().footer().await.is_ok());
    assert_eq!(setup.gets(), 2);
}

#[tokio::test]
async fn corrupt_stored_footer_fails_with_the_object_name() {
    let setup = Setup::new().await;
    let (path, place) = (&setup.segment.index.path, setup.segment.footer);
    setup.damage(path, place.offset + place.bytes / 2).await;
    let gets_before = setup.gets();
    let error = setup.reader().footer().await.expect_err("it is damaged");
    assert_eq!(error.kind(), ErrorKind::Corrupted);
    assert!(error.message().contains("seg/0.idx"), "{}", error.message());
    assert_eq!(setup.gets() - gets_before, 2);
}

#[tokio::test]
async fn find_maps_ids_to_rows_and_reads_nothing_for_ids_out_of_range() {
    let setup = Setup::new().await;
    let reader = setup.reader();
    let outside_ids = [DocId::Uint(N_ROWS * 2), DocId::Uint(u64::MAX)];
    assert_eq!(
        reader.find(&outside_ids).await.expect("no row"),
        [None, None]
    );
    assert_eq!(setup.gets(), 0, "the range of ids said no");
    let all_ids: Vec<DocId> = (0..N_ROWS * 2 + 10).rev().map(DocId::Uint).collect();
    let found_rows = reader.find(&all_ids).await.expect("rows");
    for (id, row) in all_ids.iter().zip(found_rows) {
        let DocId::Uint(id) = id else {
            panic!("an id of another kind");
        };
        let expected = (id % 2 == 0 && *id < N_ROWS * 2).then_some((id / 2) as u32);
        assert_eq!(row, expected, "id {id}");
    }
    assert_eq!(setup.gets(), 2, "the footer and the blocks of ids");
    reader.find(&all_ids).await.expect("rows");
    assert_eq!(setup.gets(), 2, "now they are kept");
}

#[tokio::test]
async fn lookups_by_id_and_by_row_share_their_cached_id_blocks() {
    let setup = Setup::new().await;
    let cache = cache(Arc::clone(&setup.counting) as Arc<dyn Bucket>);
    let reader = setup.reader_of(&cache, &setup.segment);
    let ids = [DocId::Uint(14)];
    assert_eq!(reader.find(&ids).await.expect("rows"), [Some(7)]);
    let used_bytes = cache.used_bytes();
    assert_eq!(reader.ids_of(&[7]).await.expect("ids"), Some(ids.to_vec()));
    assert_eq!(cache.used_bytes(), used_bytes);
}

#[tokio::test]
async fn column_reads_of_all_or_selected_rows_return_the_written_values() {
    let setup = Setup::new().await;
    let reader = setup.reader();
    let scattered_rows: Vec<u32> = (0..N_ROWS as u32).filter(|row| row % 611 < 3).collect();
    let attrs = [NUMBER, TEXT, VECTOR, AttrId(9)];
    for rows in [None, Some(scattered_rows), Some(vec![])] {
        let batches = setup.columns(&reader, &attrs, rows.clone()).await;
        let batches = batches.expect("batches");
        let row_numbers = batches.iter().flat_map(|batch| {
            let row_number = |index| batch.rows.number(index).expect("a row");
            (0..batch.batch.num_rows()).map(row_number)
        });
        let expected = rows.unwrap_or_else(|| (0..N_ROWS as u32).collect());
        assert_eq!(row_numbers.collect::<Vec<_>>(), expected);
        for SegmentBatch { rows, batch } in &batches {
            let row_numbers: Vec<u32> = (0..rows.len())
                .filter_map(|index| rows.number(index))
                .collect();
            let expected_rows = rows::take_rows(&setup.rows, &row_numbers).expect("rows in range");
            for index in 0..batch.num_rows() {
                let id = |batch| rows::id_at(rows::id_column(batch), index);
                assert_eq!(id(batch), id(&expected_rows));
                for attr in attrs {
                    let value = |batch| rows::value_at(batch, attr, index);
                    assert_eq!(
                        value(batch),
                        value(&expected_rows),
                        "row {index} attribute {attr:?}"
                    );
                }
            }
        }
    }
    let gets_before = setup.gets();
    setup.columns(&reader, &attrs, None).await.expect("batches");
    assert_eq!(setup.gets(), gets_before, "now they are kept");
}

#[tokio::test]
async fn vector_read_fetches_only_pages_with_requested_rows() {
    let setup = Setup::new().await;
    let reader = setup.reader();
    let n_rows = N_ROWS as usize;
    let all_vectors = setup.vectors(&reader, &RowMask::all(n_rows)).await;
    let all_vectors = all_vectors.expect("vectors");
    let expected: Vec<u32> = (0..N_ROWS as u32).filter(|row| row % 7 != 0).collect();
    assert_eq!(
        all_vectors.iter().map(|(row, _)| *row).collect::<Vec<_>>(),
        expected
    );
    for (row, vector) in &all_vectors {
        let value = rows::value_at(&setup.rows, VECTOR, *row as usize);
        assert_eq!(value, Value::Vector(vector.as_slice().into()), "row {row}");
    }

    // A cold read of one row fetches only its page's blocks, not the whole column.
    let counts_before = setup.counting.snapshot();
    let fresh_reader = setup.reader();
    let one_row = RowMask::from_fn(n_rows, |row| row == 3_001);
    let one_vector = setup
        .vectors(&fresh_reader, &one_row)
        .await
        .expect("vectors");
    assert!(one_vector.iter().any(|(row, _)| *row == 3_001));
    let cost = setup.counting.snapshot() - counts_before;
    assert_eq!(cost.requests(), 2, "the footer and one page");
    let page_bytes = cost.read_bytes - setup.segment.footer.bytes;
    assert!(page_bytes < 512 << 10, "{page_bytes}");

    let no_vectors = setup.vectors(&fresh_reader, &RowMask::none(n_rows)).await;
    assert!(no_vectors.expect("nothing to read").is_empty());
    let wrong_dims_read =
        fresh_reader.vectors(VECTOR, DIMS + 1, &one_row, &Purpose::Rows, |_| Ok(()));
    let wrong_dims_read = wrong_dims_read.await;
    let error = wrong_dims_read.err().expect("other dimensions");
    assert_eq!(error.kind(), ErrorKind::Corrupted);
}

#[tokio::test]
async fn corrupt_parquet_file_fails_with_the_object_name() {
    let setup = Setup::new().await;
    let path = &setup.segment.parquet.path;
    setup.damage(path, setup.segment.parquet.bytes / 2).await;
    let reader = setup.reader();
    let n_rows = N_ROWS as usize;
    let columns = setup.columns(&reader, &[NUMBER, TEXT, VECTOR], None).await;
    let error = columns.expect_err("it is damaged");
    assert_eq!(error.kind(), ErrorKind::Corrupted);
    assert!(
        error.message().contains("seg/0.parquet"),
        "{}",
        error.message()
    );
    let vectors = setup.vectors(&reader, &RowMask::all(n_rows)).await;
    assert_eq!(
        vectors.expect_err("it is damaged").kind(),
        ErrorKind::Corrupted
    );
}

#[tokio::test]
async fn missing_segment_file_fails_with_object_missing_and_its_path() {
    let setup = Setup::new().await;
    let reader = setup.reader();
    reader.footer().await.expect("still there");
    let (parquet, index) = (&setup.segment.parquet.path, &setup.segment.index.path);
    for path in [parquet, index] {
        setup.faulty.delete(path).await.expect("it is gone");
    }
    let columns = setup.columns(&reader, &[NUMBER], None).await;
    let find = reader.find(&[DocId::Uint(0)]).await;
    let opening = setup.reader();
    for (path, error) in [
        (parquet, columns.expect_err("no documents")),
        (index, find.expect_err("no ids")),
        (index, opening.footer().await.expect_err("no footer")),
    ] {
        assert_eq!(error.code(), Code::ObjectMissing);
        assert!(error.object() == Some(path.as_str()), "{error:?}");
    }
}
