//! The IVF index of a vector attribute in a segment.
//!
//! Format: `docs/format/vectors.md`.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use arrow_array::RecordBatch;

use super::executor::{Halves, PairExecutor};
use super::head::names;
use super::signs::{SignList, has_sign_list};
use super::space::{metric_code, read_floats};
use crate::error::Result;
use crate::format::frame::{Cursor, corrupt};
use crate::rows::{self, vectors::VectorColumn};
use crate::types::{AttrId, DistanceMetric, NamespaceSchema};
use crate::vector::ivf::{self, Cluster, Clusters, Reach, build};
use crate::vector::leaves::encode_sign_list;
use crate::vector::rabitq::{RowCodeBits, Space};

/// Minimum bytes of vectors for an index. An exact scan of this much takes about 50 microseconds.
const INDEXED_BYTES_MIN: u64 = 512 << 10;
/// Seed of the rotation, the samples and the initial centroids. Fixed, so that all segments share a space and a query is
/// prepared only once.
pub(super) const SEED: u64 = 1;
const ROW_NUMBER_BYTES: u64 = 4;

/// Clusters of other segments, by attribute. A new index reuses suitable centroids, so that a search ranks them only once.
pub type SharedClusters = BTreeMap<AttrId, Arc<VectorClusters>>;

/// Sections of the index file and parts of its footer, each with its name prefix.
type Sections = BTreeMap<&'static str, Vec<u8>>;

/// The sections of each vector attribute that has an index.
pub(super) type Codes = BTreeMap<AttrId, Sections>;

/// Whether `n_vectors` vectors are enough for an index.
pub fn is_indexed(n_vectors: u64, vector_bytes: usize) -> bool {
    n_vectors.saturating_mul(vector_bytes as u64) >= INDEXED_BYTES_MIN
}

/// Builds an index for each vector attribute with enough vectors.
pub(super) fn build_vector_indexes(
    chunks: &[RecordBatch],
    schema: &NamespaceSchema,
    shared: &SharedClusters,
    executor: &dyn PairExecutor,
) -> Codes {
    let vectors = schema.vectors().into_iter();
    let indexes = vectors.filter_map(|(_, attribute)| {
        let sections = build(
            chunks,
            attribute.id,
            schema.index_metric(attribute.id)?,
            shared,
            executor,
        )?;
        Some((attribute.id, sections))
    });
    indexes.collect()
}

/// Builds the index of one vector attribute; `None` if it has too few vectors.
fn build(
    chunks: &[RecordBatch],
    attr: AttrId,
    metric: DistanceMetric,
    shared_clusters: &SharedClusters,
    executor: &dyn PairExecutor,
) -> Option<Sections> {
    let vectors = Vectors::from_chunks(chunks, attr);
    if !is_indexed(vectors.rows.len() as u64, vectors.row_bytes) {
        return None;
    }
    let n_vectors = u32::try_from(vectors.rows.len()).ok()?;
    let read_vector = |vector_index: u32, out: &mut [f32]| vectors.read(vector_index, out);
    let shared_clusters = shared_clusters.get(&attr).filter(|shared| {
        let shape = (shared.space.metric(), shared.space.dims());
        shape == (metric, vectors.dims) && shared.is_reusable(n_vectors)
    });
    let space = match shared_clusters {
        Some(shared) => shared.space.clone(),
        None => build::space(metric, vectors.dims, n_vectors, SEED, read_vector),
    };
    let bits = RowCodeBits::Four;
    let shared_clusters = shared_clusters.map(|shared| &*shared.clusters);
    let index = build::build(
        &space,
        bits,
        n_vectors,
        SEED,
        shared_clusters,
        &Halves(executor),
        read_vector,
    );
    let head = encode_head(&space, bits, &index);
    let signs = has_sign_list(n_vectors.into(), space.padded_dims())
        .then(|| encode_sign_list(&space, &index, &Halves(executor), read_vector));
    let clusters = Clusters::new(&space, bits, index.centroids, index.clusters, index.reach);
    let mut scan = Vec::with_capacity(index.scan.len() + 4 * index.rows.len());
    for cluster in 0..clusters.len() {
        let codes = index.scan.get(clusters.scan_range(cluster));
        scan.extend_from_slice(codes.unwrap_or_default());
        let members = index
            .rows
            .get(clusters.slots(cluster))
            .into_iter()
            .flatten();
        for row in members.filter_map(|vector_index| vectors.row(*vector_index)) {
            scan.extend_from_slice(&row.to_le_bytes());
        }
    }
    let mut sections = Sections::from([
        (names::CLUSTERS, head),
        (names::SCAN_CODES, scan),
        (names::ROW_CODES, index.codes),
    ]);
    if let Some(signs) = signs.flatten() {
        let directory = SignList::encode_directory(&space, clusters.query_norm(), clusters.len());
        sections.extend([(names::SIGN_CODES, signs), (names::SIGNS, directory)]);
    }
    Some(sections)
}

/// The non-null vectors of several chunks, densely numbered.
pub(super) struct Vectors<'a> {
    pub(super) dims: usize,
    row_bytes: usize,
    /// The first row of each chunk, and its vectors.
    chunks: Vec<(u32, Option<VectorColumn<'a>>)>,
    /// The chunk of each vector, and its row in the segment.
    rows: Vec<(u32, u32)>,
}

impl<'a> Vectors<'a> {
    pub(super) fn from_chunks(chunks: &'a [RecordBatch], attr: AttrId) -> Self {
        let mut all_vectors = Self {
            dims: 0,
            row_bytes: 0,
            chunks: Vec::with_capacity(chunks.len()),
            rows: Vec::new(),
        };
        let mut start = 0;
        for (chunk_number, chunk) in (0..).zip(chunks) {
            let vectors = rows::vectors(chunk, attr);
            let nulls = rows::vector_nulls(chunk, attr);
            if let Some(vectors) = &vectors {
                all_vectors.dims = vectors.dims();
                all_vectors.row_bytes = vectors.dims() * vectors.element().bytes();
                let has_vector = |row: &usize| nulls.is_none_or(|nulls| nulls.is_valid(*row));
                let vector_rows = (0..vectors.len()).filter(has_vector);
                // A segment's row count fits in a u32.
                all_vectors
                    .rows
                    .extend(vector_rows.map(|row| (chunk_number, start + row as u32)));
            }
            all_vectors.chunks.push((start, vectors));
            start += chunk.num_rows() as u32;
        }
        all_vectors
    }

    pub(super) fn len(&self) -> u32 {
        self.rows.len() as u32
    }

    pub(super) fn row(&self, vector_index: u32) -> Option<u32> {
        self.rows.get(vector_index as usize).map(|(_, row)| *row)
    }

    pub(super) fn read(&self, vector_index: u32, out: &mut [f32]) {
        let Some((chunk, row)) = self.rows.get(vector_index as usize) else {
            return;
        };
        if let Some((start, Some(vectors))) = self.chunks.get(*chunk as usize) {
            vectors.read((row - start) as usize, out);
        }
    }
}

fn encode_head(space: &Space, bits: RowCodeBits, index: &ivf::Index) -> Vec<u8> {
    let header_fields = [
        metric_code(space.metric()),
        match bits {
            RowCodeBits::Four => 4,
            RowCodeBits::Eight => 8,
        },
        space.dims() as u32,
        index.clusters.len() as u32,
    ];
    let mut head = space.seed().to_le_bytes().to_vec();
    let reach = index.reach.clusters.iter().flatten();
    for number in header_fields.iter().chain(reach) {
        head.extend_from_slice(&number.to_le_bytes());
    }
    for cluster in &index.clusters {
        head.extend_from_slice(&cluster.rows.to_le_bytes());
        head.extend_from_slice(&cluster.radius.to_le_bytes());
        head.extend_from_slice(&cluster.spread.to_le_bytes());
    }
    for number in space.mean().iter().chain(&index.centroids) {
        head.extend_from_slice(&number.to_le_bytes());
    }
    head
}

/// The byte ranges of a vector index in the index file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VectorIndex {
    /// The input of [`VectorClusters::decode`].
    pub clusters: Range<u64>,
    /// The codes that a scan reads.
    pub scan_codes: Range<u64>,
    /// The finer codes of its candidates.
    pub row_codes: Range<u64>,
}

impl VectorIndex {
    /// Bytes of the scan codes and the row codes together.
    pub fn codes_bytes(&self) -> u64 {
        let sections = [&self.scan_codes, &self.row_codes].into_iter();
        sections.map(|section| section.end - section.start).sum()
    }
}

/// The decoded clusters of a vector attribute.
#[derive(Debug)]
pub struct VectorClusters {
    /// The space of its codes.
    pub space: Space,
    /// Centroids and code offsets.
    pub clusters: Arc<Clusters>,
    ranges: VectorIndex,
    /// Code ranges that are read as a unit, in ascending order.
    pieces: Vec<Range<u64>>,
}

/// Maximum size of a piece: the codes of consecutive, and thus nearby, clusters that are read and cached together. Looking up a
/// piece costs more than scanning a small cluster.
const PIECE_BYTES: u64 = 64 << 10;

impl VectorClusters {
    /// Decodes the clusters of an index of `n_vectors` vectors of `dims` dimensions.
    ///
    /// Errors: `Corrupted` naming `key` if they are inconsistent with the segment, each other or `metric`.
    pub fn decode(
        key: &str,
        ranges: &VectorIndex,
        (metric, dims, n_vectors): (DistanceMetric, u32, u32),
        bytes: &[u8],
    ) -> Result<Self> {
        let mut cursor = Cursor::new(key, bytes);
        let seed = cursor.u64()?;
        let check_field = |what: &str, expected: u32, found: u32| {
            if expected == found {
                Ok(())
            } else {
                Err(corrupt(key, what, expected, found))
            }
        };
        check_field("metric of vectors", metric_code(metric), cursor.u32()?)?;
        let bits = match cursor.u32()? {
            4 => RowCodeBits::Four,
            8 => RowCodeBits::Eight,
            other => return Err(corrupt(key, "bits of row codes", "4 or 8", other)),
        };
        check_field("dimensions of vectors", dims, cursor.u32()?)?;
        let n_clusters = cursor.u32()?;
        if !(1..=n_vectors).contains(&n_clusters) {
            let expected = format!("1 to {n_vectors}");
            return Err(corrupt(key, "clusters", expected, n_clusters));
        }
        let mut reach = Reach::default();
        for clusters in reach.clusters.iter_mut().flatten() {
            *clusters = cursor.u32()?;
        }
        let mut clusters = Vec::new();
        let mut n_rows = 0_u64;
        for _ in 0..n_clusters {
            let cluster = Cluster {
                rows: cursor.u32()?,
                radius: f32::from_bits(cursor.u32()?),
                spread: f32::from_bits(cursor.u32()?),
            };
            n_rows += u64::from(cluster.rows);
            clusters.push(cluster);
        }
        let all_have_rows = clusters.iter().all(|cluster| cluster.rows > 0);
        if !all_have_rows || n_rows != u64::from(n_vectors) {
            return Err(corrupt(key, "rows of clusters", n_vectors, n_rows));
        }
        let mean = read_floats(&mut cursor, dims as usize)?;
        let space = Space::new(metric, dims as usize, seed, &mean);
        let n_components = (n_clusters as usize).saturating_mul(space.padded_dims());
        let centroids = read_floats(&mut cursor, n_components)?;
        let clusters = Clusters::new(&space, bits, centroids, clusters, reach);
        let mut vector_clusters = Self {
            space,
            clusters: Arc::new(clusters),
            ranges: ranges.clone(),
            pieces: Vec::new(),
        };
        let last_cluster = vector_clusters.clusters.len() - 1;
        let ends = (
            vector_clusters.scan_codes(last_cluster).end,
            vector_clusters.row_codes(last_cluster).end,
        );
        let expected = (ranges.scan_codes.end, ranges.row_codes.end);
        let is_in_order = ranges.scan_codes.end <= ranges.row_codes.start;
        if ends != expected || !is_in_order || !cursor.is_empty() {
            let (expected, found) = (format!("{expected:?}"), format!("{ends:?}"));
            return Err(corrupt(key, "ends of codes", expected, found));
        }
        let scan = vector_clusters.runs(PIECE_BYTES, Self::scan_codes);
        let rows = vector_clusters.runs(PIECE_BYTES, Self::row_codes);
        vector_clusters.pieces = scan
            .into_iter()
            .chain(rows)
            .map(|(_, codes)| codes)
            .collect();
        Ok(vector_clusters)
    }

    /// Ranges of the index file that hold the scan codes and the row codes of all clusters.
    pub fn codes(&self) -> [Range<u64>; 2] {
        [
            self.ranges.scan_codes.clone(),
            self.ranges.row_codes.clone(),
        ]
    }

    /// Bytes of the codes of all clusters.
    pub fn codes_bytes(&self) -> u64 {
        self.ranges.codes_bytes()
    }

    /// The index file range of a cluster's scan codes and row numbers: the input of [`Self::split`].
    pub fn scan_codes(&self, cluster: usize) -> Range<u64> {
        let (codes, slots) = (
            self.clusters.scan_range(cluster),
            self.clusters.slots(cluster),
        );
        let code_offset = |codes: usize, slot: usize| {
            self.ranges.scan_codes.start + codes as u64 + slot as u64 * ROW_NUMBER_BYTES
        };
        code_offset(codes.start, slots.start)..code_offset(codes.end, slots.end)
    }

    /// Groups clusters into runs of at most `max_bytes`, but at least one cluster, and returns them with their byte ranges.
    /// `codes` is [`Self::scan_codes`] or [`Self::row_codes`].
    pub fn runs(
        &self,
        max_bytes: u64,
        codes: impl Fn(&Self, usize) -> Range<u64>,
    ) -> Vec<(Range<usize>, Range<u64>)> {
        let mut runs: Vec<(Range<usize>, Range<u64>)> = Vec::new();
        for cluster in 0..self.clusters.len() {
            let codes = codes(self, cluster);
            match runs.last_mut() {
                Some((clusters, run_bytes)) if codes.end - run_bytes.start <= max_bytes => {
                    clusters.end = cluster + 1;
                    run_bytes.end = codes.end;
                }
                _ => runs.push((cluster..cluster + 1, codes)),
            }
        }
        runs
    }

    /// The piece that contains a cluster's codes.
    pub fn piece_of(&self, codes: &Range<u64>) -> Range<u64> {
        let piece_index = self
            .pieces
            .partition_point(|piece| piece.end <= codes.start);
        self.pieces.get(piece_index).unwrap_or(codes).clone()
    }

    /// The index file range of a cluster's row codes.
    pub fn row_codes(&self, cluster: usize) -> Range<u64> {
        let codes = self.clusters.codes_range(cluster);
        let start = self.ranges.row_codes.start;
        start + codes.start as u64..start + codes.end as u64
    }

    /// Splits a cluster's bytes into scan codes and `u32` row numbers.
    pub fn split<'a>(&self, cluster: usize, bytes: &'a [u8]) -> (&'a [u8], &'a [u8]) {
        let codes = self.clusters.scan_range(cluster);
        bytes.split_at(codes.len().min(bytes.len()))
    }

    /// Whether an index of `n_vectors` vectors should reuse these centroids.
    pub fn is_reusable(&self, n_vectors: u32) -> bool {
        build::is_shared(n_vectors, &self.clusters)
    }

    /// Approximate memory usage in bytes.
    pub fn memory_bytes(&self) -> u64 {
        self.clusters.memory_bytes() as u64
    }
}
