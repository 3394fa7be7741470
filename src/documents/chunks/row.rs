//! Chunks as the rows of a namespace.

use std::collections::BTreeMap;

use serde_json::{Map, Value};
use xxhash_rust::xxh3::xxh3_128;

use super::cut::Chunk;
use super::document::{Document, Place, label};

/// The attribute with the path of the file.
pub const SOURCE: &str = "source";
/// The attribute with the file's title, or else its name.
pub const TITLE: &str = "title";
/// The attribute with [`Chunk::headings`].
pub const HEADINGS: &str = "headings";
/// The attribute with the names that source code defines, each as separate words.
pub const DEFINED_WORDS: &str = "defined_words";
/// The attribute with the first line, if the file has no pages.
pub const LINE: &str = "line";
/// The attribute with the page.
pub const PAGE: &str = "page";
/// The attribute with the number of the chunk in its file, from 0.
pub const CHUNK: &str = "chunk";
/// The attribute with the folder that a relative source starts from.
pub const ROOT: &str = "source_root";
/// The attribute that tells one version of a file, and one way to cut it, from another.
pub const DIGEST: &str = "digest";
/// The attribute with the number of chunks in the file.
pub const CHUNK_COUNT: &str = "chunk_count";
/// The attribute by which a stored vector is found for a text.
pub const TEXT_DIGEST: &str = "text_digest";
/// The attribute with the text, unless the user names another.
pub const DEFAULT_TEXT: &str = "text";
/// The name under which queries compute the matching sentences.
pub const HIGHLIGHTS: &str = "highlights";

/// The attributes that are searched beside the text.
pub const CONTEXT: [&str; 4] = [SOURCE, TITLE, HEADINGS, DEFINED_WORDS];
/// The properties of front matter that are searched too.
pub const SEARCHED_PROPERTIES: [&str; 5] =
    ["aliases", "description", "keywords", "summary", "tags"];
/// The attributes that only an import needs.
pub const BOOKKEEPING: [&str; 4] = [ROOT, DIGEST, CHUNK_COUNT, TEXT_DIGEST];
/// The attributes that order the chunks of a file.
pub const POSITION: [&str; 3] = [LINE, PAGE, CHUNK];
/// The chunks of each file that a search shows by default.
pub const SHOWN_PER_FILE: u32 = 3;

/// The attribute with the text, among the `searchable` ones; `None` unless the schema is one of chunks.
pub fn text_attribute<'a>(
    has: impl Fn(&str) -> bool,
    searchable: impl Iterator<Item = &'a str>,
) -> Option<&'a str> {
    let texts = searchable.filter(|name| !CONTEXT.contains(name));
    let text = texts.min_by_key(|name| (*name != DEFAULT_TEXT, SEARCHED_PROPERTIES.contains(name)));
    text.filter(|_| [SOURCE, HEADINGS, CHUNK].into_iter().all(has))
}

/// The attribute for a property of front matter, which must not take the place of another.
pub fn property_attribute(name: &str, text_attribute: &str) -> String {
    let own_names = [
        &CONTEXT[..],
        &BOOKKEEPING,
        &POSITION,
        &["id", "vector", HIGHLIGHTS, text_attribute],
    ];
    let is_taken = own_names.concat().contains(&name)
        || name.is_empty()
        || name.starts_with('$')
        || name.starts_with("embed_");
    [if is_taken { "front_matter." } else { "" }, name].concat()
}

/// The value of [`TEXT_DIGEST`].
pub fn text_digest(text: &str) -> String {
    format!("{:032x}", xxh3_128(text.as_bytes()))
}

/// `HTTP Response Parser` for `HTTPResponseParser`. As words, the parts of a name rank above the same words in a comment.
fn as_words(name: &str) -> String {
    let (letters, mut words) = (Vec::from_iter(name.chars()), String::new());
    for (index, letter) in letters.iter().enumerate() {
        let (previous, next) = (letters[..index].last(), letters.get(index + 1));
        let ends_capitals = previous.is_some_and(|previous| previous.is_uppercase())
            && next.is_some_and(|next| next.is_lowercase());
        if letter.is_uppercase()
            && (ends_capitals || previous.is_some_and(|previous| !previous.is_uppercase()))
        {
            words.push(' ');
        }
        words.push(if letter.is_alphanumeric() {
            *letter
        } else {
            ' '
        });
    }
    label(&words)
}

/// The rows of a file's chunks, without its front matter. An id depends on the source and the text alone, so it survives an edit
/// elsewhere in the file.
pub fn rows(
    source: &str,
    document: &Document,
    chunks: Vec<Chunk>,
    text_attribute: &str,
) -> Vec<Map<String, Value>> {
    let file_name = source.rsplit('/').next().unwrap_or(source);
    let file_name = [".gz", ".zst"]
        .iter()
        .find_map(|ending| file_name.strip_suffix(ending))
        .unwrap_or(file_name);
    let stem = file_name
        .rsplit_once('.')
        .map_or(file_name, |(stem, _)| stem);
    let title = (document.title.clone())
        .unwrap_or_else(|| label(if stem.is_empty() { file_name } else { stem }));
    let mut repeats: BTreeMap<u128, usize> = BTreeMap::new();
    let row = |(number, chunk): (usize, Chunk)| {
        let n_repeats = repeats.entry(xxh3_128(chunk.text.as_bytes())).or_default();
        let id = xxh3_128(format!("{source}\0{n_repeats}\0{}", chunk.text).as_bytes());
        *n_repeats += 1;
        let place = match chunk.place {
            Place::Line(line) => (LINE, line.into()),
            Place::Page(page) => (PAGE, page.into()),
        };
        let headings = (!chunk.headings.is_empty()).then(|| (HEADINGS, chunk.headings.into()));
        let words = (!chunk.definitions.is_empty()).then(|| {
            (
                DEFINED_WORDS,
                chunk
                    .definitions
                    .iter()
                    .map(|name| as_words(name))
                    .collect(),
            )
        });
        let fields: [(&str, Value); 5] = [
            ("id", format!("{id:032x}").into()),
            (SOURCE, source.into()),
            (TITLE, title.as_str().into()),
            (CHUNK, number.into()),
            place,
        ];
        let fields = fields
            .into_iter()
            .chain(headings)
            .chain(words)
            .chain([(text_attribute, chunk.text.into())]);
        fields
            .map(|(name, value)| (name.to_owned(), value))
            .collect()
    };
    chunks.into_iter().enumerate().map(row).collect()
}
