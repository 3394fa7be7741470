//! The text indexes and vector codes of a chunk of the tail, which are dropped with the chunk.

use std::sync::Arc;

use crate::error::Result;
use crate::index::TextInMemory;
use crate::lsm::Chunk;
use crate::rows;
use crate::text::{Analyzer, has_other_spelling};
use crate::types::{Analysis, AttrId, DistanceMetric};
use crate::vector::leaves::MemoryList;

/// Chunks with fewer rows or dimensions are scanned about as fast without codes.
pub(crate) const CODED_ROWS_MIN: usize = 128;
pub(crate) const CODED_DIMS_MIN: usize = 32;

/// The text index of one attribute.
pub(crate) struct ChunkText {
    pub(crate) index: TextInMemory,
    /// The terms with accents or punctuation, ascending, which every search box looks through.
    pub(crate) other_spellings: Vec<Box<str>>,
}

impl ChunkText {
    /// Errors: `Internal`.
    pub(crate) fn of(chunk: &Chunk, attr: AttrId, analysis: Analysis) -> Result<Arc<Self>> {
        chunk.derived((attr, analysis), || {
            let mut analyzer = Analyzer::new(&analysis);
            let batches = std::slice::from_ref(chunk.rows());
            let index = TextInMemory::of(batches, attr, |texts, visit| {
                analyzer.tokenize(texts, visit)
            })?;
            let other_spellings = index.terms(&[String::new()], has_other_spelling)?;
            let term_bytes = other_spellings
                .iter()
                .map(|term| size_of_val(term) + term.len());
            let bytes = index.memory_bytes() + term_bytes.sum::<usize>() as u64;
            Ok((
                Self {
                    index,
                    other_spellings,
                },
                bytes,
            ))
        })
    }
}

/// Makes the codes of a chunk's vectors, if it has any.
pub(crate) fn encode_vectors(chunk: &Chunk, attr: AttrId, metric: DistanceMetric) {
    let Some(vectors) = rows::vectors(chunk.rows(), attr) else {
        return;
    };
    let null_rows = rows::vector_nulls(chunk.rows(), attr);
    let codes = MemoryList::new(metric, vectors.dims(), vectors.len(), |row, vector| {
        vectors.read(row, vector);
        null_rows.is_none_or(|nulls| nulls.is_valid(row))
    });
    if let Some(codes) = codes {
        let bytes = codes.memory_bytes() as u64;
        chunk.keep_codes(attr, codes, bytes);
    }
}
