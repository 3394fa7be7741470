//! The legacy tokenizers, which split on non-alphanumeric characters.

use std::ops::Range;

/// A span between two split points.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Piece {
    pub(super) range: Range<usize>,
    /// Whether the span bypasses the pipeline: it is an emoji or contains ideographs.
    pub(super) bypasses_pipeline: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Letter,
    Ideograph,
    Emoji,
    Other,
}

fn kind(character: char) -> Kind {
    match character {
        '\u{3400}'..='\u{4dbf}'
        | '\u{4e00}'..='\u{9fff}'
        | '\u{f900}'..='\u{faff}'
        | '\u{20000}'..='\u{3ffff}' => Kind::Ideograph,
        letter if letter.is_alphanumeric() => Kind::Letter,
        '\u{2600}'..='\u{27bf}' | '\u{2b00}'..='\u{2bff}' | '\u{1f000}'..='\u{1faff}' => {
            Kind::Emoji
        }
        _ => Kind::Other,
    }
}

/// Splits a text; `ideographs_alone` makes each ideograph a piece, and `emoji` each emoji.
pub(super) fn split(
    text: &str,
    ideographs_alone: bool,
    emoji: bool,
) -> impl Iterator<Item = Piece> + '_ {
    let mut characters = text.char_indices().peekable();
    std::iter::from_fn(move || {
        loop {
            let (start, first) = characters.next()?;
            let mut end = start + first.len_utf8();
            let first = kind(first);
            let stands_alone = match first {
                Kind::Other => continue,
                Kind::Emoji if !emoji => continue,
                Kind::Emoji => true,
                Kind::Ideograph => ideographs_alone,
                Kind::Letter => false,
            };
            let mut bypasses_pipeline = first != Kind::Letter;
            let extends_piece = |kind: Kind| match kind {
                Kind::Letter => true,
                Kind::Ideograph => !ideographs_alone,
                Kind::Emoji | Kind::Other => false,
            };
            while !stands_alone
                && let Some((offset, next)) =
                    characters.next_if(|(_, character)| extends_piece(kind(*character)))
            {
                end = offset + next.len_utf8();
                bypasses_pipeline |= kind(next) == Kind::Ideograph;
            }
            return Some(Piece {
                range: start..end,
                bypasses_pipeline,
            });
        }
    })
}
