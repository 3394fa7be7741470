//! The text index of a chunk of the tail, which is built when it is searched and dropped with the chunk.

use std::sync::Arc;

use crate::error::Result;
use crate::index::TextInMemory;
use crate::lsm::Chunk;
use crate::text::{Analyzer, has_other_spelling};
use crate::types::{Analysis, AttrId};

/// The index of one attribute.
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
            let rows = std::slice::from_ref(chunk.rows());
            let index =
                TextInMemory::of(rows, attr, |texts, visit| analyzer.tokenize(texts, visit))?;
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
