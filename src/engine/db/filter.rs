//! The builder of filters.

use std::ops::Not;

use super::document::Literal;
use crate::error::{Error, Result};
use crate::rows::raw;
use crate::types::filter::{CompareOp, Filter as Tree, ListOp, PatternOp, TokenOp};
use crate::types::limits;

/// A predicate on attributes or `id`. Combine with [`and`](Self::and), [`or`](Self::or) and `!`.
///
/// A missing attribute equals [`Literal::NULL`] and is less than every other value.
#[derive(Debug, Clone)]
#[must_use]
pub struct Filter {
    tree: Tree,
    /// Nesting level. Parsed text, which has a limit of its own, counts as one.
    depth: usize,
}

impl Filter {
    /// Parses SQL-like text such as `genre = 'novel' AND year >= 1900`. As in SQL, comparisons skip missing values.
    ///
    /// Errors: `Malformed` for a syntax error, `InvalidRequest` beyond a limit.
    pub fn parse(text: &str) -> Result<Self> {
        crate::filter::parse_at("filter", &text.into()).map(Self::leaf)
    }

    /// Matches values equal to `value`.
    pub fn eq(attribute: &str, value: impl Into<Literal>) -> Self {
        Self::compare(attribute, CompareOp::Eq, value.into())
    }

    /// Matches values other than `value`.
    pub fn ne(attribute: &str, value: impl Into<Literal>) -> Self {
        Self::compare(attribute, CompareOp::NotEq, value.into())
    }

    /// Matches values less than `value`.
    pub fn lt(attribute: &str, value: impl Into<Literal>) -> Self {
        Self::compare(attribute, CompareOp::Lt, value.into())
    }

    /// Matches values less than or equal to `value`.
    pub fn lte(attribute: &str, value: impl Into<Literal>) -> Self {
        Self::compare(attribute, CompareOp::Lte, value.into())
    }

    /// Matches values greater than `value`.
    pub fn gt(attribute: &str, value: impl Into<Literal>) -> Self {
        Self::compare(attribute, CompareOp::Gt, value.into())
    }

    /// Matches values greater than or equal to `value`.
    pub fn gte(attribute: &str, value: impl Into<Literal>) -> Self {
        Self::compare(attribute, CompareOp::Gte, value.into())
    }

    /// Matches any of `values`, or lists that contain one.
    pub fn is_in(attribute: &str, values: impl IntoIterator<Item: Into<Literal>>) -> Self {
        Self::leaf(Tree::In {
            attribute: attribute.to_owned(),
            values: values.into_iter().map(|value| value.into().0).collect(),
            negated: false,
        })
    }

    /// Matches lists that contain `element`.
    pub fn contains(attribute: &str, element: impl Into<Literal>) -> Self {
        Self::leaf(Tree::List {
            attribute: attribute.to_owned(),
            op: ListOp::Contains,
            value: element.into().0,
        })
    }

    /// Matches full-text attributes that contain all tokens of `text`.
    pub fn all_tokens(attribute: &str, text: &str) -> Self {
        Self::tokens(attribute, TokenOp::All, text)
    }

    /// Matches full-text attributes that contain any token of `text`.
    pub fn any_token(attribute: &str, text: &str) -> Self {
        Self::tokens(attribute, TokenOp::Any, text)
    }

    /// Matches full-text attributes that contain the tokens of `text` in sequence.
    pub fn phrase(attribute: &str, text: &str) -> Self {
        Self::tokens(attribute, TokenOp::Sequence, text)
    }

    /// Matches whole strings against a glob.
    pub fn glob(attribute: &str, pattern: &str) -> Self {
        Self::pattern(attribute, PatternOp::Glob, pattern)
    }

    /// Matches substrings against a regular expression. Needs [`Attribute::regex`](super::Attribute::regex).
    pub fn regex(attribute: &str, pattern: &str) -> Self {
        Self::pattern(attribute, PatternOp::Regex, pattern)
    }

    /// Matches if both filters do.
    pub fn and(self, other: Self) -> Self {
        let (mut children, depth) = match self.tree {
            Tree::And(children) => (children, self.depth),
            tree => (vec![tree], self.depth + 1),
        };
        children.push(other.tree);
        Self::branch(Tree::And(children), depth.max(other.depth + 1))
    }

    /// Matches if either filter does.
    pub fn or(self, other: Self) -> Self {
        let (mut children, depth) = match self.tree {
            Tree::Or(children) => (children, self.depth),
            tree => (vec![tree], self.depth + 1),
        };
        children.push(other.tree);
        Self::branch(Tree::Or(children), depth.max(other.depth + 1))
    }

    fn compare(attribute: &str, op: CompareOp, value: Literal) -> Self {
        Self::leaf(Tree::Compare {
            attribute: attribute.to_owned(),
            op,
            value: value.0,
        })
    }

    fn tokens(attribute: &str, op: TokenOp, text: &str) -> Self {
        Self::leaf(Tree::Tokens {
            attribute: attribute.to_owned(),
            op,
            value: Literal::from(text).0,
            last_as_prefix: false,
        })
    }

    fn pattern(attribute: &str, op: PatternOp, pattern: &str) -> Self {
        Self::leaf(Tree::Pattern {
            attribute: attribute.to_owned(),
            op,
            value: Literal::from(pattern).0,
        })
    }

    fn leaf(tree: Tree) -> Self {
        Self { tree, depth: 1 }
    }

    /// Keeps only the depth of a tree beyond the limit: it will be rejected, and even dropping it could overflow the stack.
    fn branch(tree: Tree, depth: usize) -> Self {
        let tree = if depth <= limits::FILTER_DEPTH_MAX {
            tree
        } else {
            Tree::Or(Vec::new())
        };
        Self { tree, depth }
    }

    pub(super) fn into_tree(self) -> Result<Tree> {
        check_limit("levels", self.depth, limits::FILTER_DEPTH_MAX)?;
        check_size(&self.tree)?;
        Ok(self.tree)
    }
}

impl Not for Filter {
    type Output = Self;

    fn not(self) -> Self {
        Self::branch(Tree::Not(Box::new(self.tree)), self.depth + 1)
    }
}

/// Checks the numbers of nodes and patterns of a tree whose depth is bounded.
pub(super) fn check_size(tree: &Tree) -> Result<()> {
    check_limit("nodes", count_nodes(tree), limits::FILTER_NODES_MAX)?;
    check_limit("patterns", tree.patterns(), limits::FILTER_PATTERNS_MAX)
}

fn check_limit(unit: &str, count: usize, limit: usize) -> Result<()> {
    if count > limit {
        return Err(Error::invalid(format!(
            "a filter has at most {limit} {unit}, found {count}"
        )));
    }
    Ok(())
}

/// Counts the nodes of a tree and the elements of its list operands.
fn count_nodes(tree: &Tree) -> usize {
    1 + match tree {
        Tree::And(children) | Tree::Or(children) => children.iter().map(count_nodes).sum(),
        Tree::Not(child) => count_nodes(child),
        Tree::In { values, .. } => values.len(),
        Tree::Compare { value, .. } | Tree::List { value, .. } => raw::list_len(value).unwrap_or(0),
        _ => 0,
    }
}
