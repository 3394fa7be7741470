//! Cuts a text into overlapping chunks, at the largest boundaries that fit: headings, paragraphs, sentences, words. Pure.

use std::collections::BTreeMap;

use text_splitter::{ChunkConfig, MarkdownSplitter, TextSplitter};
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

use crate::error::{Error, Result};

const DEFAULT_CHUNK_SIZE: u32 = 1_000;

/// The limits of a chunk, in characters.
#[derive(Debug, Clone, Copy)]
pub(super) struct ChunkSizes {
    pub(super) max: usize,
    pub(super) overlap: usize,
}

/// A part of a file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Chunk {
    /// Depends on the file's name and on the text, so a chunk that only moves keeps its stored vector.
    pub(super) id: String,
    pub(super) text: String,
    /// The line on which it starts, from 1.
    pub(super) line: usize,
}

/// The chunks of one file.
#[derive(Debug)]
pub(super) struct ChunkedFile {
    pub(super) source: String,
    /// Tells these chunks from those of another content, or of other sizes.
    pub(super) digest: String,
    pub(super) chunks: Vec<Chunk>,
}

impl ChunkSizes {
    /// Errors: `InvalidRequest` unless the overlap is at most half of a chunk.
    pub(super) fn new(max: Option<u32>, overlap: Option<u32>) -> Result<Self> {
        let max = max.unwrap_or(DEFAULT_CHUNK_SIZE);
        let overlap = overlap.unwrap_or(max * 15 / 100);
        if overlap > max / 2 {
            return Err(Error::invalid(format!(
                "--chunk-overlap: expected at most half of --chunk-size, {}, found {overlap}",
                max / 2
            )));
        }
        Ok(Self {
            max: max as usize,
            overlap: overlap as usize,
        })
    }
}

/// Cuts a file. Its line ends do not matter.
pub(super) fn cut(source: &str, text: &str, is_markdown: bool, sizes: ChunkSizes) -> ChunkedFile {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let config = ChunkConfig::new(sizes.max).with_overlap(sizes.overlap);
    let config = config.unwrap_or_else(|_| ChunkConfig::new(sizes.max));
    let parts: Vec<(usize, &str)> = match is_markdown {
        true => MarkdownSplitter::new(config).chunk_indices(&text).collect(),
        false => TextSplitter::new(config).chunk_indices(&text).collect(),
    };
    let (mut repeats, mut line, mut counted_bytes) = (BTreeMap::new(), 1, 0);
    let mut chunks = Vec::new();
    for (start, part) in parts
        .into_iter()
        .filter(|(_, part)| !part.trim().is_empty())
    {
        line += text[counted_bytes.min(start)..start].matches('\n').count();
        counted_bytes = counted_bytes.max(start);
        let n_repeats: &mut usize = repeats.entry(part).or_default();
        let id = xxh3_128(format!("{source}\0{n_repeats}\0{part}").as_bytes());
        *n_repeats += 1;
        chunks.push(Chunk {
            id: format!("{id:032x}"),
            text: part.to_owned(),
            line,
        });
    }
    let listing: String = chunks
        .iter()
        .map(|chunk| format!("{} {} ", chunk.id, chunk.line))
        .collect();
    ChunkedFile {
        source: source.to_owned(),
        digest: format!("{:016x}", xxh3_64(listing.as_bytes())),
        chunks,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZES: ChunkSizes = ChunkSizes {
        max: 40,
        overlap: 15,
    };

    #[test]
    fn chunks_overlap_cover_every_word_and_name_their_first_line() {
        let text: String = (1..=50).map(|line| format!("w{line} é\n")).collect();
        for is_markdown in [false, true] {
            let chunks = cut("a", &text, is_markdown, SIZES).chunks;
            for chunk in &chunks {
                assert!(chunk.text.chars().count() <= SIZES.max, "{chunk:?}");
                let line = text.lines().nth(chunk.line - 1).expect("a line");
                assert!(
                    line.ends_with(chunk.text.lines().next().expect("a text")),
                    "{chunk:?}"
                );
            }
            let count = |line: &str| {
                chunks
                    .iter()
                    .filter(|chunk| chunk.text.contains(line))
                    .count()
            };
            assert!(text.lines().all(|line| count(line) >= 1));
            assert!(text.lines().any(|line| count(line) == 2));
        }
    }

    #[test]
    fn ids_are_distinct_and_survive_an_insertion_and_other_line_ends() {
        let text = "The same paragraph, said twice.\n\nThe same paragraph, said twice.\n";
        let file = cut("a", text, false, SIZES);
        assert_ne!(file.chunks[0].id, file.chunks[1].id);
        assert_eq!(
            cut("a", &text.replace('\n', "\r\n"), false, SIZES).digest,
            file.digest
        );
        let longer_file = cut(
            "a",
            &format!("A new paragraph comes first.\n\n{text}"),
            false,
            SIZES,
        );
        assert_eq!(longer_file.chunks[1].id, file.chunks[0].id);
        assert_ne!(longer_file.digest, file.digest);
    }
}
