//! The kinds of data in the files of a segment.

use crate::types::AttrId;

/// A kind of data in a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Region {
    /// A Parquet column; `None` for the ids.
    Column(Option<AttrId>),
    /// The id blocks.
    Ids,
    /// The checksums of single vectors.
    Checksums(AttrId),
    /// The scan codes of all clusters.
    ScanCodes(AttrId),
    /// The row codes of all clusters.
    RowCodes(AttrId),
    /// The signs in the order of the rows, with their centroids.
    Signs(AttrId),
    /// The positions of a text index.
    Positions(AttrId),
    /// The posting lists of a text index.
    Postings(AttrId),
    /// The term dictionary of a text index.
    Terms(AttrId),
    /// The field lengths of a text index.
    Lengths(AttrId),
    /// The index of a filterable attribute or of sparse vectors.
    Index(AttrId),
    /// The centroids of a vector index.
    Centroids(AttrId),
}
