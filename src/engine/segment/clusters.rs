//! Codes of a segment's vectors, cluster by cluster.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::reader::SegmentReader;
use super::resident::Codes;
use crate::error::Result;
use crate::format::segment::{SignList, VectorClusters};
use crate::types::{AttrId, DistanceMetric};
use crate::vector::ivf::Slots;

/// Bytes of scan codes per read when building the row-to-slot map.
const SLOTS_READ_BYTES: u64 = 4 << 20;

/// The codes of one cluster.
#[derive(Debug, Clone)]
pub struct ClusterCodes {
    /// Scan codes, and the rows of its slots.
    pub scan: Bytes,
    /// Row codes.
    pub rows: Bytes,
}

impl ClusterCodes {
    /// Borrows the codes.
    pub fn as_codes(&self) -> Codes<'_> {
        Codes {
            scan: &self.scan,
            rows: &self.rows,
        }
    }
}

impl SegmentReader {
    /// Opens the clusters of a vector attribute, with one read on a cache miss. `None` if the attribute has no index.
    /// Errors: as `footer`, and from the cache. Cancel safe.
    pub async fn clusters(
        &self,
        attr: AttrId,
        metric: DistanceMetric,
    ) -> Result<Option<Arc<VectorClusters>>> {
        if let Some(clusters) = self.cached_clusters(attr) {
            return Ok(Some(clusters));
        }
        let files = self.open_cached().await?;
        let footer = &files.footer;
        let Some((index, pages)) = footer.vector_index(attr).zip(footer.vector_pages(attr)) else {
            return Ok(None);
        };
        let bytes = self.index_source(&files, index.clusters.clone()).await?;
        let (path, shape) = (
            Arc::clone(footer.key()),
            (metric, pages.dims(), pages.values()),
        );
        let decode = move || VectorClusters::decode(&path, &index, shape, &bytes);
        let clusters = self
            .run(decode)
            .await?
            .map_err(|error| self.with_index_context(error))?;
        let clusters = Arc::new(clusters);
        let n_bytes = clusters.memory_bytes();
        self.cache()
            .keep_decoded(&self.clusters_key(attr), Arc::clone(&clusters), n_bytes);
        Ok(Some(clusters))
    }

    /// The clusters of a vector attribute, if cached.
    pub fn cached_clusters(&self, attr: AttrId) -> Option<Arc<VectorClusters>> {
        self.cache()
            .decoded_by((self.shortcuts(), attr.0), || self.clusters_key(attr))
    }

    fn clusters_key(&self, attr: AttrId) -> Arc<str> {
        format!("{}#{}", self.path(), attr.0).into()
    }

    /// Fetches the codes of some clusters, in the order given.
    ///
    /// Errors: as `footer`, and from the cache. Cancel safe.
    pub async fn cluster_codes(
        &self,
        clusters: &VectorClusters,
        cluster_numbers: &[usize],
    ) -> Result<Vec<ClusterCodes>> {
        let scan = cluster_numbers
            .iter()
            .map(|cluster| clusters.scan_codes(*cluster));
        let rows = cluster_numbers
            .iter()
            .map(|cluster| clusters.row_codes(*cluster));
        let ranges: Vec<_> = scan.chain(rows).collect();
        let mut scan = self.codes(clusters, &ranges).await?;
        let rows = scan.split_off(cluster_numbers.len());
        let codes = scan.into_iter().zip(rows);
        Ok(codes
            .map(|(scan, rows)| ClusterCodes { scan, rows })
            .collect())
    }

    /// Fetches the scan codes of consecutive clusters, in their order. Errors: as `footer`, and from the cache. Cancel safe.
    pub async fn scan_codes(
        &self,
        clusters: &VectorClusters,
        cluster_numbers: Range<usize>,
    ) -> Result<Vec<Bytes>> {
        let ranges = cluster_numbers.map(|cluster| clusters.scan_codes(cluster));
        self.codes(clusters, &Vec::from_iter(ranges)).await
    }

    /// Fetches the centroids of a list of signs, then some of its pieces. Errors: as `footer`, and from the cache. Cancel safe.
    pub async fn signs(&self, list: &SignList, pieces: &[usize]) -> Result<Vec<Bytes>> {
        let files = self.open_cached().await?;
        let mut ranges = vec![list.centroids.clone()];
        ranges.extend(pieces.iter().map(|piece| list.piece(*piece)));
        self.index_pieces(&files, &ranges).await
    }

    /// Fetches the row codes of some clusters, in the order given. Errors: as `footer`, and from the cache. Cancel safe.
    pub async fn row_codes(
        &self,
        clusters: &VectorClusters,
        cluster_numbers: &[usize],
    ) -> Result<Vec<Bytes>> {
        let ranges = cluster_numbers
            .iter()
            .map(|cluster| clusters.row_codes(*cluster));
        let ranges: Vec<_> = ranges.collect();
        self.codes(clusters, &ranges).await
    }

    /// Fetches codes in the order of `ranges`, slicing each from its cached piece.
    async fn codes(&self, clusters: &VectorClusters, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        let files = self.open_cached().await?;
        let pieces = ranges.iter().map(|codes| clusters.piece_of(codes));
        let mut pieces: Vec<_> = pieces.collect();
        pieces.sort_unstable_by_key(|piece| piece.start);
        pieces.dedup();
        // Cache regardless of size: the next query will reuse some of it.
        let piece_bytes = self.index_pieces(&files, &pieces).await?;
        let slice = |codes: &Range<u64>| {
            let piece_index = pieces.partition_point(|piece| piece.end <= codes.start);
            let offset = |at_byte: u64| (at_byte - pieces[piece_index].start) as usize;
            piece_bytes[piece_index].slice(offset(codes.start)..offset(codes.end))
        };
        Ok(ranges.iter().map(slice).collect())
    }

    /// The row-to-slot map of a vector attribute. Building it reads all scan codes, so it is cached.
    /// Errors: as `footer`, and from the cache. Cancel safe.
    pub async fn slots(&self, attr: AttrId, clusters: &VectorClusters) -> Result<Arc<Slots>> {
        let files = self.open_cached().await?;
        let key: Arc<str> = format!("{}#{}/slots", files.footer.key(), attr.0).into();
        if let Some(slots) = self.cache().decoded(&key) {
            return Ok(slots);
        }
        let mut slots = Slots::new(self.segment().rows as usize);
        for (run, range) in clusters.runs(SLOTS_READ_BYTES, VectorClusters::scan_codes) {
            let start = range.start;
            let bytes = self.index_source(&files, range).await?;
            for cluster in run {
                let codes = clusters.scan_codes(cluster);
                let codes = (codes.start - start) as usize..(codes.end - start) as usize;
                let (_, rows) = clusters.split(cluster, bytes.get(codes).unwrap_or_default());
                slots.fill(clusters.clusters.slots(cluster).start, rows);
            }
        }
        let slots = Arc::new(slots);
        self.cache()
            .keep_decoded(&key, Arc::clone(&slots), slots.bytes());
        Ok(slots)
    }
}
