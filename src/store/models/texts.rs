//! The texts that a model is sent: prefixed, cut and batched. Pure.

use std::ops::Range;

use crate::config::ModelSettings;

/// The estimate before a call, and for a provider that reports no tokens.
const BYTES_PER_TOKEN: usize = 4;

/// The estimated tokens of a text of this size.
pub(super) fn n_tokens(n_bytes: usize) -> u64 {
    n_bytes.div_ceil(BYTES_PER_TOKEN) as u64
}

/// The side of a search that a text is on. Many models embed the two differently.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TextRole {
    /// The text that is searched for.
    Query,
    /// A text that is searched.
    Document,
}

/// The prefix of a text, and as much of the text as fits behind it. Leading white space goes first, or only that might be left.
pub(super) fn parts<'a>(
    settings: &'a ModelSettings,
    role: TextRole,
    text: &'a str,
) -> [&'a str; 2] {
    let prefix = match role {
        TextRole::Query => &settings.query_prefix,
        TextRole::Document => &settings.document_prefix,
    };
    let prefix = prefix.as_deref().unwrap_or_default();
    let max_bytes = usize::try_from(settings.max_text_bytes).unwrap_or(usize::MAX);
    let room = max_bytes.saturating_sub(prefix.len());
    let text = if text.len() > room {
        text.trim_start()
    } else {
        text
    };
    [prefix, &text[..text.floor_char_boundary(room)]]
}

/// Whether a text that [`parts`] has made leaves no room for another character, as one that was cut does.
pub(super) fn is_full(settings: &ModelSettings, text: &str) -> bool {
    (text.len() + char::MAX.len_utf8()) as u64 > settings.max_text_bytes
}

/// Divides texts of these sizes into calls. A text above the limit of a batch goes alone.
pub(super) fn batches(
    settings: &ModelSettings,
    sizes: impl Iterator<Item = usize>,
) -> Vec<Range<usize>> {
    let (mut batches, mut batch_bytes) = (Vec::<Range<usize>>::new(), 0);
    for (index, bytes) in sizes.enumerate() {
        batch_bytes += bytes as u64;
        match batches.last_mut() {
            Some(batch)
                if batch.len() < settings.max_batch_texts
                    && batch_bytes <= settings.max_batch_bytes =>
            {
                batch.end += 1;
            }
            _ => {
                batches.push(index..index + 1);
                batch_bytes = bytes as u64;
            }
        }
    }
    batches
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_text_is_cut_between_characters_and_keeps_its_prefix() {
        let settings = ModelSettings {
            query_prefix: Some("q: ".to_owned()),
            max_text_bytes: 8,
            ..ModelSettings::default()
        };
        assert_eq!(parts(&settings, TextRole::Query, "ééé"), ["q: ", "éé"]);
        assert_eq!(parts(&settings, TextRole::Document, " ééé"), ["", " ééé"]);
        assert_eq!(
            parts(&settings, TextRole::Document, "         a"),
            ["", "a"]
        );
    }

    #[test]
    fn batches_respect_both_limits_and_cover_every_text() {
        let settings = ModelSettings {
            max_batch_texts: 3,
            max_batch_bytes: 10,
            ..ModelSettings::default()
        };
        let sizes = [1, 1, 1, 1, 9, 1, 20, 1];
        assert_eq!(
            batches(&settings, sizes.into_iter()),
            [0..3, 3..5, 5..6, 6..7, 7..8]
        );
    }
}
