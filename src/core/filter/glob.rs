//! Translates globs, with the default semantics of the `globset` crate, into regular expressions over characters.
//!
//! `*` matches any text (including `/`), `?` one character, `[a-z]` and `[!a-z]` a character class, `{a,b}` any
//! alternative; `\` escapes the next character. `**` matches directories if it is a whole path component, and acts like
//! `*` elsewhere.

use std::iter::Peekable;
use std::str::Chars;

use crate::types::limits;

/// The regular expression equivalent to a glob; must be compiled with `.` matching newlines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GlobRegex {
    /// The expression.
    pub expression: String,
    /// The literal prefix of every match.
    pub prefix: String,
}

/// Translates a glob. Errors: a description of the syntax error.
pub fn translate(glob: &str) -> Result<GlobRegex, &'static str> {
    let mut parser = Parser {
        remaining_chars: glob.chars().peekable(),
        previous_char: None,
        tokens: Vec::new(),
        open_groups: Vec::new(),
    };
    parser.run()?;
    if !parser.open_groups.is_empty() {
        return Err("an opening `{` without its `}`");
    }
    Ok(anchor(&parser.tokens))
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Token {
    Literal(char),
    AnyChar,
    AnyText,
    /// `**/` at the start.
    AnyFolders,
    /// `/**/` in the middle.
    FoldersBetween,
    /// `/**` at the end.
    AllBelow,
    /// An already translated class or alternation.
    Expression(String),
}

/// An open alternation and the tokens that precede it.
struct Group {
    tokens_before: Vec<Token>,
    alternatives: Vec<String>,
}

struct Parser<'a> {
    remaining_chars: Peekable<Chars<'a>>,
    /// The previous character.
    previous_char: Option<char>,
    /// Tokens of the innermost alternative so far.
    tokens: Vec<Token>,
    open_groups: Vec<Group>,
}

impl Parser<'_> {
    fn run(&mut self) -> Result<(), &'static str> {
        while let Some(character) = self.remaining_chars.next() {
            let mut last_char = character;
            match character {
                '?' => self.tokens.push(Token::AnyChar),
                '*' => last_char = self.parse_stars(),
                '[' => {
                    let class = self.parse_class()?;
                    self.tokens.push(Token::Expression(class));
                    last_char = ']';
                }
                '{' => self.open_group()?,
                ',' if !self.open_groups.is_empty() => self.end_alternative(),
                '}' => self.close_group()?,
                '\\' => {
                    last_char = self
                        .remaining_chars
                        .next()
                        .ok_or("a `\\` with nothing after it")?;
                    self.tokens.push(Token::Literal(last_char));
                }
                other => self.tokens.push(Token::Literal(other)),
            }
            self.previous_char = Some(last_char);
        }
        Ok(())
    }

    /// Reads what follows a `*`; returns the last character read.
    fn parse_stars(&mut self) -> char {
        if self.remaining_chars.next_if_eq(&'*').is_none() {
            self.tokens.push(Token::AnyText);
            return '*';
        }
        let next_char = self.remaining_chars.peek().copied();
        let is_at_end = next_char.is_none()
            || (!self.open_groups.is_empty() && matches!(next_char, Some(',' | '}')));
        let token = match (self.tokens.is_empty(), self.previous_char, next_char) {
            (true, _, None | Some('/')) => Token::AnyFolders,
            (false, Some('/'), Some('/')) => Token::FoldersBetween,
            (false, Some('/'), _) if is_at_end => Token::AllBelow,
            _ => Token::AnyText,
        };
        match (self.tokens.last(), &token) {
            (_, Token::AnyText) => self.tokens.push(token),
            // `**` absorbs the preceding slash; consecutive `**` are redundant.
            (Some(Token::AnyFolders), _) => {}
            _ => {
                self.tokens.pop();
                self.tokens.push(token);
            }
        }
        let is_text = self.tokens.last() == Some(&Token::AnyText);
        let slash = self
            .remaining_chars
            .next_if(|next_char| *next_char == '/' && !is_text);
        slash.unwrap_or('*')
    }

    fn parse_class(&mut self) -> Result<String, &'static str> {
        let is_negated = self
            .remaining_chars
            .next_if(|next| matches!(next, '!' | '^'))
            .is_some();
        let mut ranges: Vec<(char, char)> = Vec::new();
        let mut in_range = false;
        loop {
            let character = self
                .remaining_chars
                .next()
                .ok_or("an opening `[` without its `]`")?;
            match (character, ranges.last_mut()) {
                (']', Some(_)) => break,
                (end, Some(range)) if in_range => {
                    range.1 = end;
                    if range.0 > range.1 {
                        return Err("a range in `[...]` that ends before it starts");
                    }
                    in_range = false;
                }
                ('-', Some(_)) => in_range = true,
                (single, _) => ranges.push((single, single)),
            }
        }
        if in_range {
            ranges.push(('-', '-'));
        }
        let mut class = String::from(if is_negated { "[^" } else { "[" });
        for (low, high) in ranges {
            class.push_str(&format!(
                "\\x{{{:x}}}-\\x{{{:x}}}",
                u32::from(low),
                u32::from(high)
            ));
        }
        class.push(']');
        Ok(class)
    }

    fn open_group(&mut self) -> Result<(), &'static str> {
        if self.open_groups.len() >= limits::GLOB_DEPTH_MAX {
            return Err("`{...}` nested too deep");
        }
        self.open_groups.push(Group {
            tokens_before: std::mem::take(&mut self.tokens),
            alternatives: Vec::new(),
        });
        Ok(())
    }

    fn end_alternative(&mut self) {
        let tokens = std::mem::take(&mut self.tokens);
        let expression: String = tokens.iter().map(expression).collect();
        // Empty alternatives are ignored.
        if let Some(group) = self
            .open_groups
            .last_mut()
            .filter(|_| !expression.is_empty())
        {
            group.alternatives.push(expression);
        }
    }

    fn close_group(&mut self) -> Result<(), &'static str> {
        self.end_alternative();
        let group = self
            .open_groups
            .pop()
            .ok_or("a closing `}` without its `{`")?;
        self.tokens = group.tokens_before;
        let mut expression = group.alternatives.join("|");
        if !expression.is_empty() {
            expression = format!("(?:{expression})");
        }
        self.tokens.push(Token::Expression(expression));
        Ok(())
    }
}

fn expression(token: &Token) -> String {
    match token {
        Token::Literal(character) => regex::escape(character.encode_utf8(&mut [0; 4])),
        Token::AnyChar => ".".to_owned(),
        Token::AnyText => ".*".to_owned(),
        Token::AnyFolders => "(?:/?|.*/)".to_owned(),
        Token::FoldersBetween => "(?:/|/.*/)".to_owned(),
        Token::AllBelow => "/.*".to_owned(),
        Token::Expression(expression) => expression.clone(),
    }
}

/// Anchors the expression at both ends. A leading or trailing wildcard is dropped with its anchor, which is faster.
fn anchor(tokens: &[Token]) -> GlobRegex {
    let literals = tokens.iter().map_while(|token| match token {
        Token::Literal(character) => Some(*character),
        _ => None,
    });
    let prefix = literals.collect();
    let (mut middle_tokens, mut start, mut end) = (tokens, "^", "$");
    if tokens == [Token::AnyFolders] {
        (middle_tokens, start, end) = (&[], "", "");
    }
    if let [Token::AnyText, rest @ ..] = middle_tokens {
        (middle_tokens, start) = (rest, "");
    }
    if let [rest @ .., Token::AnyText] = middle_tokens {
        (middle_tokens, end) = (rest, "");
    } else if middle_tokens.is_empty() && start.is_empty() {
        end = "";
    }
    let inner_regex: String = middle_tokens.iter().map(expression).collect();
    GlobRegex {
        expression: format!("{start}{inner_regex}{end}"),
        prefix,
    }
}
