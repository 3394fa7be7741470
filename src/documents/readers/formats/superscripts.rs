//! Keeps the mark of a footnote apart from its word. Other superscripts, as in `m2` and `1st`, belong to theirs. Pure.

/// Letters of the longest unit or variable, whose superscript is a power.
const SYMBOL_LETTERS_MAX: usize = 2;

/// The place at which a superscript begins or ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Edge {
    Start,
    End,
}

impl Edge {
    /// Whether a space must part the text before the edge from the character after it.
    pub(super) fn needs_space(self, before: &str, next: char) -> bool {
        match self {
            Self::Start => {
                let letters = before.chars().rev().take(SYMBOL_LETTERS_MAX + 1);
                let ends_word =
                    letters.filter(|letter| letter.is_alphabetic()).count() > SYMBOL_LETTERS_MAX;
                let ends_number = before
                    .strip_suffix(['.', ','])
                    .unwrap_or(before)
                    .ends_with(char::is_numeric);
                next.is_numeric() && (ends_word || ends_number)
            }
            Self::End => before.ends_with(char::is_numeric) && next.is_alphanumeric(),
        }
    }
}

/// Adds the spaces that the runs of a paragraph need. Each is given with whether it is a superscript.
pub(super) fn separate<'a>(runs: impl Iterator<Item = (&'a mut String, bool)>) {
    let mut before = String::new();
    let mut was_raised = false;
    for (text, is_raised) in runs {
        let Some(first) = text.chars().next() else {
            continue;
        };
        let edge = if is_raised { Edge::Start } else { Edge::End };
        if is_raised != was_raised && edge.needs_space(&before, first) {
            text.insert(0, ' ');
        }
        before.push_str(text);
        was_raised = is_raised;
    }
}
