//! Lexer for SQL-like filters: words, literals and symbols, with their byte offsets.

use serde_json::Number;

use crate::error::{Error, Fact, Result};

/// Reserved words; double-quote one to use it as an attribute name.
const KEYWORDS: [&str; 14] = [
    "AND", "OR", "NOT", "IN", "IS", "NULL", "TRUE", "FALSE", "CONTAINS", "ANY", "GLOB", "IGLOB",
    "REGEX", "LIKE",
];

/// Operators and punctuation, longest first.
const SYMBOLS: [&str; 11] = ["==", "!=", "<>", "<=", ">=", "=", "<", ">", "(", ")", ","];

/// Whether a word is reserved.
pub(super) fn is_keyword(word: &str) -> bool {
    KEYWORDS
        .iter()
        .any(|keyword| keyword.eq_ignore_ascii_case(word))
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Token<'a> {
    /// Letters, digits, `_` and `.`, starting with a letter or `_`.
    Word(&'a str),
    /// A name in double quotes.
    Name(String),
    /// Text in single quotes.
    Text(String),
    Number(Number),
    Symbol(&'static str),
    End,
}

/// A lexer with one token of lookahead.
pub(super) struct Lexer<'a> {
    /// The filter's request key, for error messages.
    root: &'a str,
    text: &'a str,
    /// Byte range of the next token.
    start: usize,
    end: usize,
    next_token: Token<'a>,
}

impl<'a> Lexer<'a> {
    pub(super) fn new(root: &'a str, text: &'a str) -> Result<Self> {
        let mut lexer = Self {
            root,
            text,
            start: 0,
            end: 0,
            next_token: Token::End,
        };
        lexer.advance()?;
        Ok(lexer)
    }

    /// The filter's request key, for error messages.
    pub(super) fn root(&self) -> &'a str {
        self.root
    }

    pub(super) fn peek(&self) -> &Token<'a> {
        &self.next_token
    }

    /// Consumes the next token.
    pub(super) fn advance(&mut self) -> Result<()> {
        let remaining_text = self.text[self.end..].trim_start();
        self.start = self.text.len() - remaining_text.len();
        let (token, len) = self.scan_token(remaining_text)?;
        self.next_token = token;
        self.end = self.start + len;
        Ok(())
    }

    /// Consumes a keyword if it comes next.
    pub(super) fn take_word(&mut self, keyword: &str) -> Result<bool> {
        let is_next_token =
            matches!(&self.next_token, Token::Word(word) if word.eq_ignore_ascii_case(keyword));
        if is_next_token {
            self.advance()?;
        }
        Ok(is_next_token)
    }

    /// Consumes a symbol if it comes next.
    pub(super) fn take_symbol(&mut self, symbol: &str) -> Result<bool> {
        let is_next_token = matches!(&self.next_token, Token::Symbol(next) if *next == symbol);
        if is_next_token {
            self.advance()?;
        }
        Ok(is_next_token)
    }

    /// Consumes a required symbol. Errors: `Malformed` if another token comes next.
    pub(super) fn expect_symbol(&mut self, symbol: &str) -> Result<()> {
        if self.take_symbol(symbol)? {
            return Ok(());
        }
        Err(self.expected(&format!("`{symbol}`")))
    }

    /// Builds the error for an unexpected token.
    pub(super) fn expected(&self, what: &str) -> Error {
        let found_text: String = self.text[self.start..self.end].chars().take(64).collect();
        let found_text = match self.next_token {
            Token::End => "the end".to_owned(),
            _ => format!("`{found_text}`"),
        };
        self.malformed(&format!("expected {what}, found {found_text}"))
    }

    fn malformed(&self, what: &str) -> Error {
        let root = self.root;
        Error::malformed(format!("`{root}`: at byte {}: {what}", self.start))
            .with_fact(Fact::Path(root.into()))
    }

    fn scan_token(&self, remaining_text: &'a str) -> Result<(Token<'a>, usize)> {
        let Some(first) = remaining_text.chars().next() else {
            return Ok((Token::End, 0));
        };
        match first {
            '\'' => {
                let (text, len) = self.quoted(remaining_text, '\'')?;
                Ok((Token::Text(text), len))
            }
            '"' => {
                let (name, len) = self.quoted(remaining_text, '"')?;
                Ok((Token::Name(name), len))
            }
            '0'..='9' | '-' => {
                let follows_exponent =
                    |offset: usize| remaining_text[..offset].ends_with(['e', 'E']);
                let is_token_char = |offset: usize, character: char| {
                    character.is_ascii_alphanumeric()
                        || character == '.'
                        || (matches!(character, '+' | '-')
                            && (offset == 0 || follows_exponent(offset)))
                };
                let len = prefix_len(remaining_text, is_token_char);
                let parsed_number = remaining_text[..len].parse();
                let parsed_number =
                    parsed_number.map_err(|_| self.malformed("expected a number"))?;
                Ok((Token::Number(parsed_number), len))
            }
            letter if letter.is_alphabetic() || letter == '_' => {
                let is_token_char = |_, character: char| {
                    character.is_alphanumeric() || matches!(character, '_' | '.')
                };
                let len = prefix_len(remaining_text, is_token_char);
                Ok((Token::Word(&remaining_text[..len]), len))
            }
            other => {
                let symbol = SYMBOLS
                    .into_iter()
                    .find(|symbol| remaining_text.starts_with(symbol));
                let symbol = symbol
                    .ok_or_else(|| self.malformed(&format!("unexpected character `{other}`")))?;
                Ok((Token::Symbol(symbol), symbol.len()))
            }
        }
    }

    /// Reads a quoted string, in which a quote is escaped by doubling; returns its content and its length with the quotes.
    fn quoted(&self, rest: &str, quote: char) -> Result<(String, usize)> {
        let mut content = String::new();
        let mut chars = rest.char_indices().skip(1).peekable();
        while let Some((offset, character)) = chars.next() {
            let is_escaped_quote =
                character == quote && chars.next_if(|(_, next)| *next == quote).is_some();
            if character == quote && !is_escaped_quote {
                return Ok((content, offset + 1));
            }
            content.push(character);
        }
        Err(self.malformed(&format!("an opening {quote} without a closing one")))
    }
}

/// Byte length of the longest prefix whose characters satisfy `is_part`.
fn prefix_len(rest: &str, is_part: impl Fn(usize, char) -> bool) -> usize {
    let end = rest
        .char_indices()
        .find(|(offset, character)| !is_part(*offset, *character));
    end.map_or(rest.len(), |(offset, _)| offset)
}
