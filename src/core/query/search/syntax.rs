//! Parses typed text with tantivy's lenient grammar, after removing what people do not mean as syntax.

use tantivy_query_grammar::{Occur, UserInputAst, parse_query_lenient};

use crate::types::limits::TEXT_QUERY_CHARS_MAX;

/// Maximum groups and negations. The parser recurses on each.
const NESTING_MAX: usize = 24;
/// Maximum restarts of the parser after a character that ends the query early, such as an unmatched `)`.
const RESTARTS_MAX: usize = 32;
/// The parser's message for such a character.
const UNPARSED_MESSAGE: &str = "unparsed end of query";

/// Parses any text; `None` if it is blank. Appends what it repaired to `warnings`.
pub(super) fn parse(
    text: &str,
    last_as_prefix: bool,
    warnings: &mut Vec<String>,
) -> Option<UserInputAst> {
    if text.chars().nth(TEXT_QUERY_CHARS_MAX).is_some() {
        warnings.push(format!(
            "only the first {TEXT_QUERY_CHARS_MAX} characters were searched"
        ));
    }
    let text: String = text
        .chars()
        .take(TEXT_QUERY_CHARS_MAX)
        .map(normalize_character)
        .collect();
    if text.trim().is_empty() {
        return None;
    }
    let mut clean_text = limit_nesting(&drop_dashes(&text), warnings);
    if last_as_prefix && is_unfinished(&text) {
        clean_text.push('*');
    }
    let (mut remaining_text, mut parts) = (clean_text.as_str(), Vec::new());
    for _ in 0..RESTARTS_MAX {
        let (part, errors) = parse_query_lenient(remaining_text);
        parts.push(part);
        let end = errors
            .iter()
            .find(|error| error.message == UNPARSED_MESSAGE)
            .map_or(remaining_text.len(), |error| error.pos);
        let problems = errors
            .iter()
            .filter(|error| error.message != UNPARSED_MESSAGE);
        warnings.extend(
            problems.map(|error| format!("syntax repaired: {}", error.message.replace('\\', ""))),
        );
        let mut unparsed_chars = remaining_text.get(end..).unwrap_or_default().chars();
        let Some(stray) = unparsed_chars.next() else {
            remaining_text = "";
            break;
        };
        warnings.push(format!("`{stray}` was ignored"));
        remaining_text = unparsed_chars.as_str();
    }
    if !remaining_text.is_empty() {
        warnings.push("the end of the text was ignored: it has too many syntax errors".to_owned());
    }
    Some(match <[UserInputAst; 1]>::try_from(parts) {
        // The grammar drops the sign of a sole operand.
        Ok([only @ UserInputAst::Leaf(_)]) if clean_text.trim_start().starts_with('+') => {
            only.unary(Occur::Must)
        }
        Ok([only]) => only,
        Err(parts) => UserInputAst::Clause(parts.into_iter().flat_map(operands).collect()),
    })
}

fn operands(ast: UserInputAst) -> Vec<(Option<Occur>, UserInputAst)> {
    match ast {
        UserInputAst::Clause(operands) => operands,
        other => vec![(None, other)],
    }
}

/// Undoes the substitutions of word processors, phones and East Asian input methods.
fn normalize_character(character: char) -> char {
    match character {
        '\u{201c}' | '\u{201d}' | '\u{201e}' | '\u{ab}' | '\u{bb}' | '\u{ff02}' => '"',
        '\u{2212}' => '-',
        '\u{ff1a}' => ':',
        '\u{200b}' | '\u{feff}' => ' ',
        other if other.is_whitespace() || other.is_control() => ' ',
        other => other,
    }
}

/// Removes dashes and plus signs that stand alone, outside quotes: `Turner - the sea` excludes nothing.
fn drop_dashes(text: &str) -> String {
    let mut is_quoted = false;
    let words = text.split(' ').filter(|word| {
        is_quoted ^= (word.matches('"').count() - word.matches("\\\"").count()) % 2 == 1;
        is_quoted || !word.chars().all(|character| matches!(character, '-' | '+'))
    });
    words.collect::<Vec<_>>().join(" ")
}

/// Drops parentheses, and turns `NOT` into a word, if there are too many of them.
fn limit_nesting(text: &str, warnings: &mut Vec<String>) -> String {
    if text.matches('(').count() + text.matches("NOT ").count() <= NESTING_MAX {
        return text.to_owned();
    }
    warnings.push(format!(
        "parentheses and NOT were read as text: expected at most {NESTING_MAX}"
    ));
    text.replace(['(', ')'], " ").replace("NOT ", "not ")
}

/// Whether the text ends inside a word, rather than after it or in a number that modifies it.
fn is_unfinished(text: &str) -> bool {
    let last_word = text.rsplit(' ').next().unwrap_or_default();
    let is_syntax = last_word.contains(['^', '~', '<', '>', '[', '{'])
        || matches!(last_word, "AND" | "OR" | "NOT" | "TO" | "IN");
    last_word.ends_with(char::is_alphabetic) && !is_syntax
}
