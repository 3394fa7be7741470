//! The quoting of cells, and the faults that show that a table does not follow it.

/// The way in which a table protects the separators and line breaks in its cells.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QuoteStyle {
    /// By quotes, and a quote within them is doubled: RFC 4180.
    Double,
    /// By quotes, and a quote within them may follow a backslash.
    Backslash,
    /// Not at all: a quote is a character like any other.
    None,
}

/// A quoted cell that does not end as it must.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum QuoteFault {
    /// Text follows its closing quote, on the line where it began.
    TextAfterQuote,
    /// A cell has no closing quote, or text follows one on a later line: it may have swallowed rows.
    Unclosed,
}

impl QuoteStyle {
    /// All, the most usual first.
    pub const ALL: [Self; 3] = [Self::Double, Self::Backslash, Self::None];

    /// The name in the option `quoting`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Double => "double",
            Self::Backslash => "backslash",
            Self::None => "none",
        }
    }

    /// The quotings that are tried for a table that names none. Without quotes, commas and semicolons could not occur in text.
    pub(super) fn guesses(separator: u8) -> &'static [Self] {
        match separator {
            b'\t' | b'|' => &Self::ALL,
            _ => &[Self::Double, Self::Backslash],
        }
    }

    /// Picks the first quoting under which the beginning of a table has no fault.
    pub(super) fn detect(text: &[u8], separator: u8, is_whole: bool) -> Self {
        let fits = |quoting: &Self| {
            let fault = quoting.first_fault(text, separator);
            fault.is_none_or(|(_, _, is_at_end)| is_at_end && !is_whole)
        };
        let mut guesses = Self::guesses(separator).iter().copied();
        guesses.find(fits).unwrap_or(Self::Double)
    }

    /// The first fault in a text that begins with a row, the offset of its cell, and whether the text ends within that.
    pub(super) fn first_fault(
        self,
        text: &[u8],
        separator: u8,
    ) -> Option<(QuoteFault, usize, bool)> {
        if self == Self::None {
            return None;
        }
        let ends_cell = |byte: &u8| matches!(byte, b'\n' | b'\r') || *byte == separator;
        let mut offset = 0;
        while let Some(distance) = text[offset..].iter().position(|byte| *byte == b'"') {
            let start = offset + distance;
            offset = start + 1;
            if !text[..start].last().is_none_or(ends_cell) {
                continue;
            }
            let Some(end) = self.closing_quote(text, offset) else {
                return Some((QuoteFault::Unclosed, start, true));
            };
            offset = end + 1;
            if !text[offset..]
                .iter()
                .find(|byte| **byte != b' ')
                .is_none_or(ends_cell)
            {
                let fault = match text[start..end]
                    .iter()
                    .any(|byte| matches!(byte, b'\n' | b'\r'))
                {
                    true => QuoteFault::Unclosed,
                    false => QuoteFault::TextAfterQuote,
                };
                return Some((fault, start, false));
            }
        }
        None
    }

    fn closing_quote(self, text: &[u8], mut offset: usize) -> Option<usize> {
        loop {
            match (*text.get(offset)?, text.get(offset + 1)) {
                (b'\\', _) if self == Self::Backslash => offset += 2,
                (b'"', Some(b'"')) => offset += 2,
                (b'"', _) => return Some(offset),
                _ => offset += 1,
            }
        }
    }
}
