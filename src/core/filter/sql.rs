//! Parser for SQL-like filters such as `category = 'tech' AND year >= 2020`. Translates to the JSON syntax, so that both
//! share one set of limits; `nulls.rs` then applies SQL's null semantics.
//!
//! `NOT` binds tighter than `AND`, `AND` tighter than `OR`. Keywords are case-insensitive.

mod lex;
mod nulls;

use serde_json::{Value as Json, json};

use self::lex::{Lexer, Token};
use crate::error::{Error, Result};
use crate::types::filter::Filter;
use crate::types::limits;

/// Parses the SQL-like filter under the request key `root`.
///
/// Errors: `Malformed` for a syntax error; otherwise as [`super::parse_at`].
pub(super) fn parse_sql(root: &str, text: &str) -> Result<Filter> {
    if text.len() > limits::FILTER_TEXT_BYTES_MAX {
        return Err(Error::invalid(format!(
            "`{root}`: a filter as text has at most {} bytes, found {}",
            limits::FILTER_TEXT_BYTES_MAX,
            text.len()
        )));
    }
    let mut parser = Parser {
        lexer: Lexer::new(root, text)?,
    };
    let filter = parser.disjunction(1)?;
    match parser.lexer.peek() {
        Token::End => super::parse_at(root, &filter).map(nulls::where_true),
        _ => Err(parser.lexer.expected("`AND`, `OR` or the end")),
    }
}

struct Parser<'a> {
    lexer: Lexer<'a>,
}

impl Parser<'_> {
    /// Parses `a OR b ...`; `depth` is an upper bound on the nesting level of the result.
    fn disjunction(&mut self, depth: usize) -> Result<Json> {
        let mut children = vec![self.conjunction(depth + 1)?];
        while self.lexer.take_word("OR")? {
            children.push(self.conjunction(depth + 1)?);
        }
        Ok(combine("Or", children))
    }

    fn conjunction(&mut self, depth: usize) -> Result<Json> {
        let mut children = vec![self.unary(depth + 1)?];
        while self.lexer.take_word("AND")? {
            children.push(self.unary(depth + 1)?);
        }
        Ok(combine("And", children))
    }

    fn unary(&mut self, depth: usize) -> Result<Json> {
        if depth > limits::FILTER_DEPTH_MAX {
            return Err(Error::invalid(format!(
                "`{}`: a filter has at most {} levels",
                self.lexer.root(),
                limits::FILTER_DEPTH_MAX
            )));
        }
        if self.lexer.take_word("NOT")? {
            return Ok(json!(["Not", self.unary(depth + 1)?]));
        }
        if self.lexer.take_symbol("(")? {
            let inner_filter = self.disjunction(depth)?;
            self.lexer.expect_symbol(")")?;
            return Ok(inner_filter);
        }
        if self.lexer.take_word("ANY")? {
            let name = self.name()?;
            let op = match self.comparison()? {
                Some("Lt") => "AnyLt",
                Some("Lte") => "AnyLte",
                Some("Gt") => "AnyGt",
                Some("Gte") => "AnyGte",
                _ => return Err(self.lexer.expected("`<`, `<=`, `>` or `>=` after `ANY`")),
            };
            return Ok(json!([name, op, self.value()?]));
        }
        let name = self.name()?;
        self.test(name)
    }

    /// Parses the operator and operand after an attribute name.
    fn test(&mut self, name: String) -> Result<Json> {
        if let Some(op) = self.comparison()? {
            return Ok(json!([name, op, self.value()?]));
        }
        if self.lexer.take_word("IS")? {
            let op = if self.lexer.take_word("NOT")? {
                "NotEq"
            } else {
                "Eq"
            };
            if !self.lexer.take_word("NULL")? {
                return Err(self.lexer.expected("`NULL`"));
            }
            return Ok(json!([name, op, null]));
        }
        let is_negated = self.lexer.take_word("NOT")?;
        let test = if self.lexer.take_word("IN")? {
            json!([name, "In", self.list()?])
        } else if self.lexer.take_word("CONTAINS")? {
            if self.lexer.take_word("ANY")? {
                json!([name, "ContainsAny", self.list()?])
            } else {
                json!([name, "Contains", self.value()?])
            }
        } else if self.lexer.take_word("GLOB")? {
            json!([name, "Glob", self.value()?])
        } else if self.lexer.take_word("IGLOB")? {
            json!([name, "IGlob", self.value()?])
        } else if self.lexer.take_word("REGEX")? {
            json!([name, "Regex", self.value()?])
        } else {
            let operators = "an operator (`=`, `!=`, `<`, `<=`, `>`, `>=`, `IN`, `IS`, `CONTAINS`, `GLOB`, \
                             `IGLOB`, `REGEX`)";
            return Err(self.lexer.expected(operators));
        };
        Ok(if is_negated {
            json!(["Not", test])
        } else {
            test
        })
    }

    fn comparison(&mut self) -> Result<Option<&'static str>> {
        let symbols = [
            ("==", "Eq"),
            ("=", "Eq"),
            ("!=", "NotEq"),
            ("<>", "NotEq"),
            ("<=", "Lte"),
            ("<", "Lt"),
            (">=", "Gte"),
            (">", "Gt"),
        ];
        for (symbol, op) in symbols {
            if self.lexer.take_symbol(symbol)? {
                return Ok(Some(op));
            }
        }
        Ok(None)
    }

    fn name(&mut self) -> Result<String> {
        let name = match self.lexer.peek() {
            Token::Word(word) if !lex::is_keyword(word) => (*word).to_owned(),
            Token::Name(name) => name.clone(),
            _ => return Err(self.lexer.expected("the name of an attribute")),
        };
        self.lexer.advance()?;
        Ok(name)
    }

    fn value(&mut self) -> Result<Json> {
        let value = match self.lexer.peek() {
            Token::Text(text) => Json::String(text.clone()),
            Token::Number(number) => Json::Number(number.clone()),
            Token::Word(word) if word.eq_ignore_ascii_case("TRUE") => Json::Bool(true),
            Token::Word(word) if word.eq_ignore_ascii_case("FALSE") => Json::Bool(false),
            Token::Word(word) if word.eq_ignore_ascii_case("NULL") => Json::Null,
            Token::Symbol("(") => return self.list(),
            _ => {
                let values =
                    "a value ('text', a number, `TRUE`, `FALSE`, `NULL` or a list in parentheses)";
                return Err(self.lexer.expected(values));
            }
        };
        self.lexer.advance()?;
        Ok(value)
    }

    fn list(&mut self) -> Result<Json> {
        self.lexer.expect_symbol("(")?;
        let mut items = Vec::new();
        if self.lexer.take_symbol(")")? {
            return Ok(Json::Array(items));
        }
        loop {
            if matches!(self.lexer.peek(), Token::Symbol("(")) {
                return Err(self.lexer.expected("a scalar value"));
            }
            items.push(self.value()?);
            if self.lexer.take_symbol(")")? {
                return Ok(Json::Array(items));
            }
            self.lexer.expect_symbol(",")?;
        }
    }
}

/// Combines filters with `op`; a single filter is returned unwrapped.
fn combine(op: &str, mut children: Vec<Json>) -> Json {
    match children.pop() {
        Some(only) if children.is_empty() => only,
        Some(last) => {
            children.push(last);
            json!([op, children])
        }
        None => json!([op, []]),
    }
}
