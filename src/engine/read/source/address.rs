//! The addresses of rows and parts within a source.

/// The address of a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(in crate::read) enum RowAddress {
    Tail { chunk: usize, row: usize },
    Segment { segment: usize, row: u32 },
}

/// A row that codes have selected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::read) struct CandidateRow {
    /// The number of its segment.
    pub(in crate::read) segment: usize,
    pub(in crate::read) row: u32,
}

/// Identifies a part of a source: a tail chunk or a segment.
#[derive(Debug, Clone, Copy)]
pub(in crate::read) enum PartId {
    Tail(usize),
    Segment(usize),
}

impl RowAddress {
    /// The row's part, and its number within that part.
    pub(in crate::read) fn part(self) -> (PartId, u32) {
        match self {
            // A chunk's row count fits in a u32.
            Self::Tail { chunk, row } => (PartId::Tail(chunk), row as u32),
            Self::Segment { segment, row } => (PartId::Segment(segment), row),
        }
    }
}

impl PartId {
    /// The address of a row of this part.
    pub(in crate::read) fn address(self, row: u32) -> RowAddress {
        match self {
            Self::Tail(chunk) => RowAddress::Tail {
                chunk,
                row: row as usize,
            },
            Self::Segment(segment) => RowAddress::Segment { segment, row },
        }
    }
}
