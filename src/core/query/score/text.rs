//! The text clauses of a rank expression.

use std::sync::Arc;

use crate::error::{Error, Result};
use crate::query::attribute::not_found;
use crate::query::request::ScoreExpr;
use crate::rows::ComputedColumn;
use crate::text::{self, QueryTokens, TextQueryError};
use crate::types::document::RawValue;
use crate::types::{AttrId, FullText, NamespaceSchema, limits};

/// A BM25 clause. Scores depend on corpus statistics, so they are computed before the expression is evaluated and passed in as
/// an extra column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TextClause {
    /// The text attribute.
    pub attr: AttrId,
    /// The column that holds the scores.
    pub column: AttrId,
    /// The analyzer and BM25 settings.
    pub settings: FullText,
    /// The sorted, distinct tokens.
    pub tokens: Arc<[Box<str>]>,
    /// The frequency of each token in the query.
    pub times: Vec<u32>,
    /// The last token, if it is a prefix.
    pub prefix: Option<Box<str>>,
}

impl TextClause {
    /// Creates a clause whose scores go to the extra column `number`.
    pub fn new(attr: AttrId, settings: FullText, query_tokens: QueryTokens, number: usize) -> Self {
        let counts = query_tokens.counts();
        Self {
            attr,
            column: ComputedColumn::TextScore(number).id(),
            settings,
            times: counts.iter().map(|(_, times)| *times).collect(),
            tokens: counts.into_iter().map(|(token, _)| token).collect(),
            prefix: query_tokens.prefix.map(|(_, prefix)| prefix),
        }
    }

    /// Binds the text of `expr` to attribute `name`, adds it to `clauses` unless it is a duplicate, and returns its score column.
    ///
    /// Errors: `InvalidRequest` if the attribute is unknown or lacks full-text search, or the query is not text or too long.
    pub(in crate::query) fn bind(
        name: &str,
        expr: &ScoreExpr,
        schema: &NamespaceSchema,
        clauses: &mut Vec<Arc<Self>>,
    ) -> Result<AttrId> {
        let attribute = schema.get(name).ok_or_else(|| not_found(name))?;
        let Some(settings) = attribute.full_text else {
            return Err(Error::invalid(format!(
                "cannot rank by BM25 on attribute `{name}`: it needs `full_text_search` in the schema"
            )));
        };
        let query_tokens = match expr {
            ScoreExpr::Text {
                query,
                last_as_prefix,
                ..
            } => text::parse(&settings.analysis, query, *last_as_prefix)
                .map_err(|error| invalid_query(name, query, error))?,
            ScoreExpr::Terms { terms, .. } => terms.clone(),
            _ => return Err(Error::internal("a score without text was bound as text")),
        };
        let clause = Self::new(attribute.id, settings, query_tokens, clauses.len());
        let is_same_clause = |other: &&Arc<Self>| {
            let column = other.column;
            Self {
                column,
                ..clause.clone()
            } == ***other
        };
        if let Some(existing) = clauses.iter().find(is_same_clause) {
            return Ok(existing.column);
        }
        let column = clause.column;
        clauses.push(Arc::new(clause));
        Ok(column)
    }
}

fn invalid_query(name: &str, query: &RawValue, error: TextQueryError) -> Error {
    let max_chars = limits::TEXT_QUERY_CHARS_MAX;
    Error::invalid(match error {
        TextQueryError::Type(expected) => format!(
            "invalid input `{}` for rank_by field \"{name}\", expecting {expected}",
            query.type_name()
        ),
        TextQueryError::Length(length) => format!(
            "query text for attribute `{name}`: expected at most {max_chars} characters, found {length}"
        ),
    })
}
