//! Parses typed text with tantivy's lenient grammar, after removing what people do not mean as syntax.

use tantivy_query_grammar::{Occur, UserInputAst, parse_query_lenient};

use crate::types::limits::TEXT_QUERY_CHARS_MAX;

/// Maximum groups and negations. The parser recurses on each.
const NESTING_MAX: usize = 24;
/// Maximum restarts of the parser after a character that ends the query early, such as an unmatched `)`.
const RESTARTS_MAX: usize = 32;
/// The parser's message for such a character.
const UNPARSED_MESSAGE: &str = "unparsed end of query";

const OPERATORS: [&str; 5] = ["AND", "OR", "NOT", "TO", "IN"];
const BRACKETS: [char; 6] = ['[', ']', '{', '}', '<', '>'];

type Operands = Vec<(Option<Occur>, UserInputAst)>;

/// Parses any text to the operands of its root, or `None` if it is blank. Also returns warnings about what it repaired.
pub(super) fn parse(
    text: &str,
    last_as_prefix: bool,
    is_attribute: &dyn Fn(&str) -> bool,
) -> (Option<Operands>, Vec<String>) {
    let mut warnings = Vec::new();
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
        return (None, warnings);
    }
    let clean_text = drop_punctuation(&text, is_attribute, &mut warnings);
    let mut clean_text = limit_nesting(&clean_text, &mut warnings);
    if last_as_prefix {
        mark_unfinished_word(&mut clean_text);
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
    let operands = match <[UserInputAst; 1]>::try_from(parts) {
        // The grammar drops the sign of a sole operand.
        Ok([only @ UserInputAst::Leaf(_)]) if clean_text.trim_start().starts_with('+') => {
            vec![(Some(Occur::Must), only)]
        }
        Ok([only]) => operands(only),
        Err(parts) => parts.into_iter().flat_map(operands).collect(),
    };
    (Some(operands), warnings)
}

/// Rewrites a text so that all of it parses as words.
pub(super) fn escape(text: &str) -> String {
    let text: String = text.chars().map(normalize_character).collect();
    let words =
        text.split(|character| " \"`^~*()\\".contains(character) || BRACKETS.contains(&character));
    let words = words.map(|word| {
        match word
            .trim_start_matches(['-', '+', '\'', '/', '!', ':'])
            .trim_end_matches(':')
        {
            word if OPERATORS.contains(&word) => word.to_lowercase(),
            word => word.replace(':', "\\:"),
        }
    });
    let escaped_text = words.collect::<Vec<_>>().join(" ");
    // A text of nothing but signs must not match every row, as a blank one does.
    match escaped_text.trim().is_empty() && !text.trim().is_empty() {
        true => "?".to_owned(),
        false => escaped_text,
    }
}

fn operands(ast: UserInputAst) -> Operands {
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

/// Removes the signs outside quotes that cannot be meant as syntax: in `Turner - the sea`, `commit --amend`, `Note: read this`
/// and `[untitled]`.
fn drop_punctuation(
    text: &str,
    is_attribute: &dyn Fn(&str) -> bool,
    warnings: &mut Vec<String>,
) -> String {
    let (mut words, mut is_quoted) = (Vec::new(), false);
    let all_words: Vec<&str> = text.split(' ').collect();
    for (position, word) in all_words.iter().copied().enumerate() {
        let was_quoted = is_quoted;
        is_quoted ^= (word.matches('"').count() - word.matches("\\\"").count()) % 2 == 1;
        if was_quoted || is_quoted {
            words.push(word);
            continue;
        }
        if !word.is_empty() && word.chars().all(|sign| matches!(sign, '-' | '+')) {
            continue;
        }
        let word = word
            .strip_prefix("--")
            .map_or(word, |option| option.trim_start_matches('-'));
        let Some(label) = word
            .strip_suffix(':')
            .filter(|label| !label.ends_with('\\'))
        else {
            words.push(word);
            continue;
        };
        let name = label.trim_start_matches(['+', '-', '(']);
        let next_word = all_words[position + 1..]
            .iter()
            .find(|word| !word.is_empty());
        let is_condition = is_attribute(name)
            && match next_word {
                Some(next_word) => {
                    *next_word == "IN" || next_word.starts_with(['[', '{', '<', '>', '('])
                }
                // Its value is yet to be typed.
                None => position > 0,
            };
        if is_attribute(name) && !is_condition {
            warnings.push(format!(
                "`{name}:` was searched as a word: to search that attribute, put the value right after the colon"
            ));
        }
        words.push(if is_condition { word } else { label });
    }
    let text = words.join(" ");
    match text.contains(':') {
        true => text,
        false => text.replace(BRACKETS, " "),
    }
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

/// Makes the last word a prefix if the text ends inside it, rather than after it or in a number that modifies it.
fn mark_unfinished_word(text: &mut String) {
    let start = text.rfind(' ').map_or(0, |space| space + 1);
    let is_in_range = text.rfind(['[', '{']) > text.rfind([']', '}']);
    let last_word = &text[start..];
    let has_open_end = match last_word.contains(':') {
        // The value of a condition may be a number or a date.
        true => last_word.ends_with(char::is_alphabetic),
        // Tokenizers keep these signs inside words and numbers.
        false => last_word
            .trim_end_matches(['.', ',', '\'', '_'])
            .ends_with(char::is_alphanumeric),
    };
    if !has_open_end || is_in_range || last_word.contains(['^', '~', '<', '>']) {
        return;
    }
    // An operator without an operand begins a word in capitals.
    if OPERATORS.contains(&last_word) {
        text[start..].make_ascii_lowercase();
    }
    text.push('*');
}
