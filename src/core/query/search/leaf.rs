//! Accessors for the leaves of the grammar's syntax tree.

use std::ops::Bound;

use tantivy_query_grammar::{
    Delimiter, Occur, UserInputAst, UserInputBound, UserInputLeaf, UserInputLiteral,
};

use crate::types::filter::TermRange;

/// The largest slop; the gap between the elements of a list is larger.
const SLOP_MAX: u32 = 1_000;

/// A word or phrase to search for.
#[derive(Debug, Clone, Copy)]
pub(super) struct Literal<'a> {
    pub(super) text: &'a str,
    /// The slop of a quoted phrase.
    pub(super) slop: Option<u32>,
    pub(super) is_prefix: bool,
}

impl<'a> Literal<'a> {
    pub(super) fn from_input(literal: &'a UserInputLiteral) -> Self {
        let slop = (literal.delimiter != Delimiter::None).then_some(literal.slop.min(SLOP_MAX));
        // The grammar leaves `*` and Lucene's `~1` in a word, and `*` in a phrase whose quote is still open.
        let text = match literal.phrase.rsplit_once('~') {
            Some((word, edits))
                if slop.is_none() && edits.bytes().all(|byte| byte.is_ascii_digit()) =>
            {
                word
            }
            _ => &literal.phrase,
        };
        Self {
            text: text.trim_end_matches('*'),
            slop,
            is_prefix: literal.prefix || text.ends_with('*'),
        }
    }

    pub(super) fn word(text: &'a str) -> Self {
        Self {
            text,
            slop: None,
            is_prefix: false,
        }
    }

    pub(super) fn phrase(text: &'a str) -> Self {
        Self {
            slop: Some(0),
            ..Self::word(text)
        }
    }

    pub(super) fn label(self, attribute: &str) -> String {
        let star = if self.is_prefix { "*" } else { "" };
        if self
            .text
            .chars()
            .all(|character| character.is_alphanumeric() || "-._".contains(character))
        {
            format!("{attribute}:{}{star}", self.text)
        } else {
            format!("{attribute}:\"{}\"{star}", self.text.replace('"', "\\\""))
        }
    }
}

pub(super) fn leaf_field(leaf: &UserInputLeaf) -> Option<&str> {
    match leaf {
        UserInputLeaf::Literal(literal) => literal.field_name.as_deref(),
        UserInputLeaf::Range { field, .. }
        | UserInputLeaf::Set { field, .. }
        | UserInputLeaf::Regex { field, .. } => field.as_deref(),
        UserInputLeaf::Exists { field } => Some(field),
        UserInputLeaf::All => None,
    }
}

/// The word of an operand that has no quotes, attribute or boost, and is neither excluded nor one of several alternatives.
pub(super) fn plain_word(sign: Option<Occur>, ast: &UserInputAst) -> Option<Literal<'_>> {
    let (None | Some(Occur::Must), UserInputAst::Leaf(leaf)) = (sign, ast) else {
        return None;
    };
    match &**leaf {
        UserInputLeaf::Literal(literal) if literal.field_name.is_none() => {
            Some(Literal::from_input(literal)).filter(|word| word.slop.is_none())
        }
        _ => None,
    }
}

pub(super) fn is_unqualified(ast: &UserInputAst) -> bool {
    matches!(ast, UserInputAst::Leaf(leaf) if leaf_field(leaf).is_none())
}

/// The attribute of a leaf that tests for equality.
pub(super) fn equality_attribute(ast: &UserInputAst) -> Option<&str> {
    match ast {
        UserInputAst::Leaf(leaf)
            if matches!(
                **leaf,
                UserInputLeaf::Literal(_) | UserInputLeaf::Set { .. }
            ) =>
        {
            leaf_field(leaf)
        }
        _ => None,
    }
}

pub(super) fn bound(bound: &UserInputBound) -> Bound<String> {
    // The grammar keeps the quotes of a bound.
    let text = bound.term_str().trim_matches(['"', '\'']).to_owned();
    match bound {
        UserInputBound::Inclusive(_) => Bound::Included(text),
        UserInputBound::Exclusive(_) => Bound::Excluded(text),
        UserInputBound::Unbounded => Bound::Unbounded,
    }
}

pub(super) fn format_range(range: &TermRange) -> String {
    match range {
        (Bound::Unbounded, Bound::Unbounded) => "*".to_owned(),
        (Bound::Included(low), Bound::Unbounded) => format!(">={low}"),
        (Bound::Excluded(low), Bound::Unbounded) => format!(">{low}"),
        (Bound::Unbounded, Bound::Included(high)) => format!("<={high}"),
        (Bound::Unbounded, Bound::Excluded(high)) => format!("<{high}"),
        (Bound::Included(low), Bound::Included(high)) => format!("[{low} TO {high}]"),
        (Bound::Included(low), Bound::Excluded(high)) => format!("[{low} TO {high}}}"),
        (Bound::Excluded(low), Bound::Included(high)) => format!("{{{low} TO {high}]"),
        (Bound::Excluded(low), Bound::Excluded(high)) => format!("{{{low} TO {high}}}"),
    }
}
