//! Splits plain text into overlapping pieces, at the largest boundaries that fit: paragraphs, lines, sentences, words.

use std::ops::Range;

use text_splitter::{ChunkConfig, ChunkSizer, TextSplitter};

use crate::error::{Error, Result};
use crate::models::{InputGauge, UnreadTexts};

const DEFAULT_CHUNK_SIZE: u32 = 1_000;
/// The splitter takes quadratic time, so it is given this many bytes for each character of a chunk: four chunks, or more.
const WINDOW_BYTES_PER_CHAR: usize = 16;

/// The limits of a chunk, in characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChunkSizes {
    /// The length.
    pub max: usize,
    /// The text that it repeats of the one before.
    pub overlap: usize,
}

impl ChunkSizes {
    /// Errors: `InvalidRequest` for a size out of range, or an overlap of more than half of it.
    pub fn new(max: Option<u32>, overlap: Option<u32>) -> Result<Self> {
        let max = max.unwrap_or(DEFAULT_CHUNK_SIZE);
        if !(10..=1_000_000).contains(&max) {
            return Err(Error::invalid(format!(
                "the size of a chunk: expected 10 to 1000000, found {max}"
            )));
        }
        let overlap = overlap.unwrap_or(max * 15 / 100);
        if overlap > max / 2 {
            return Err(Error::invalid(format!(
                "the overlap of chunks: expected at most half of their size, {}, found {overlap}",
                max / 2
            )));
        }
        Ok(Self {
            max: max as usize,
            overlap: overlap as usize,
        })
    }
}

/// The limits by which texts are cut.
#[derive(Debug)]
pub struct Chunker {
    pub(super) sizes: ChunkSizes,
    gauge: Option<InputGauge>,
}

/// The size of a piece behind a fixed beginning, in steps of the room that is left.
struct Sizer<'a> {
    chunker: &'a Chunker,
    lead: &'a str,
    lead_size: usize,
    room: usize,
    n_steps: usize,
}

impl ChunkSizer for Sizer<'_> {
    fn size(&self, text: &str) -> usize {
        let size = self
            .chunker
            .size(&[self.lead, text].concat())
            .saturating_sub(self.lead_size);
        size.saturating_mul(self.n_steps).div_ceil(self.room)
    }
}

impl Chunker {
    /// With a `gauge`, chunks also fit its model.
    pub fn new(sizes: ChunkSizes, gauge: Option<InputGauge>) -> Self {
        Self { sizes, gauge }
    }

    /// Counts a chunk if the model would not read it whole.
    pub fn check(&self, text: &str) -> UnreadTexts {
        let gauge = self.gauge.as_ref();
        gauge.map(|gauge| gauge.check(text)).unwrap_or_default()
    }

    /// The characters of a text, or more if it fills a larger share of the model's input than of a chunk.
    pub(super) fn size(&self, text: &str) -> usize {
        let n_chars = text.chars().count();
        match &self.gauge {
            Some(gauge) if n_chars <= self.sizes.max => {
                n_chars.max((gauge.share(text) * self.sizes.max as f64).ceil() as usize)
            }
            _ => n_chars,
        }
    }

    pub(super) fn fits(&self, text: &str) -> bool {
        self.size(text) <= self.sizes.max
    }

    /// Whether a text leaves enough room to begin chunks with.
    pub(super) fn may_lead(&self, text: &str) -> bool {
        self.size(text) <= self.sizes.max / 2
    }

    /// Splits a range of a text into up to `limit` pieces, each of which fits behind `lead`. Their ends have no white space.
    pub(super) fn split(
        &self,
        (text, range): (&str, Range<usize>),
        lead: &str,
        overlap: usize,
        limit: usize,
    ) -> Vec<Range<usize>> {
        let range = trim(text, range);
        if self.window_end(text, &range) == range.end
            && self.fits(&[lead, &text[range.clone()]].concat())
        {
            return Vec::from_iter((!range.is_empty()).then_some(range));
        }
        let splitter = self.splitter(lead, overlap);
        let (mut pieces, mut start) = (Vec::<Range<usize>>::new(), range.start);
        while start < range.end && pieces.len() < limit {
            let end = self.window_end(text, &(start..range.end));
            let (n_earlier, n_wanted) = (pieces.len(), (limit - pieces.len()).saturating_add(1));
            let found = splitter.chunk_indices(&text[start..end]).take(n_wanted);
            pieces
                .extend(found.map(|(offset, piece)| start + offset..start + offset + piece.len()));
            // The window may have cut its last piece short.
            let is_open = |last: &mut Range<usize>| end < range.end && last.start > start;
            let has_new_pieces = pieces.len() > n_earlier;
            let open_piece = has_new_pieces.then(|| pieces.pop_if(is_open)).flatten();
            start = open_piece.map_or(end, |piece| piece.start);
        }
        pieces.truncate(limit);
        pieces
    }

    fn splitter<'a>(&'a self, lead: &'a str, overlap: usize) -> TextSplitter<Sizer<'a>> {
        let lead_size = if lead.is_empty() { 0 } else { self.size(lead) };
        let room = self.sizes.max.saturating_sub(lead_size).max(1);
        // The splitter does not measure a text that has fewer bytes than its capacity.
        let safe_bytes = self
            .gauge
            .as_ref()
            .map_or(usize::MAX, InputGauge::safe_bytes);
        let n_steps = (room * safe_bytes.min(self.sizes.max) / self.sizes.max).max(1);
        let config = ChunkConfig::new(n_steps).with_overlap(overlap.min(room / 2) * n_steps / room);
        let config = config.unwrap_or_else(|_| ChunkConfig::new(n_steps));
        TextSplitter::new(config.with_sizer(Sizer {
            chunker: self,
            lead,
            lead_size,
            room,
            n_steps,
        }))
    }

    fn window_end(&self, text: &str, range: &Range<usize>) -> usize {
        text.floor_char_boundary(range.start + WINDOW_BYTES_PER_CHAR * self.sizes.max)
            .min(range.end)
    }
}

/// A range without the white space at its ends.
pub(super) fn trim(text: &str, range: Range<usize>) -> Range<usize> {
    let part = text[range.clone()].trim_start();
    let start = range.end - part.len();
    start..start + part.trim_end().len()
}
