//! The definitions in source code, found by their keywords and their indentation. That needs no grammar for each language, and works
//! on code that does not compile.

use std::sync::LazyLock;

use regex::Regex;

use super::document::{Document, Element, label};

/// Bytes of a line in which a definition has its name.
const LINE_BYTES_MAX: usize = 300;
/// Definitions around another that are kept.
const DEPTH_MAX: usize = 8;
/// The beginnings of the comments and annotations that belong to the definition below them.
const PREFACES: [&str; 8] = ["//", "/*", "*", "#", "@", "--", "[", "template"];
/// Words that begin a statement that looks like a function's head.
const STATEMENTS: [&str; 18] = [
    "assert",
    "await",
    "case",
    "catch",
    "do",
    "else",
    "for",
    "foreach",
    "if",
    "lock",
    "new",
    "return",
    "switch",
    "synchronized",
    "throw",
    "using",
    "while",
    "yield",
];

const MODIFIERS: &str = r#"(?:(?:pub(?:\([^)]*\))?|export|default|public|private|protected|internal|static|abstract|final|sealed|async|unsafe|extern(?: "\w+")?|inline|override|open|data|case|suspend|declare|local|partial|const|typedef)\s+)*"#;
const NAME: &str = r"([\p{L}_$][\w$]*)";

fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("a valid pattern")
}

static KEYWORD: LazyLock<Regex> = LazyLock::new(|| {
    let keywords = "fn|def|defp|defmodule|class|struct|enum|union|trait|interface|type|module|namespace|function|func|fun|object|\
                    record|protocol|extension|message|service|rpc|sub|macro_rules!|#define";
    pattern(&format!(
        r"^{MODIFIERS}(?:{keywords})\*?\s+(?:\([^)]*\)\s*|<[^>]*>\s*|self\.)?{NAME}[?!]?\s*(?:[({{<:=;\[]|$|extends|implements|struct|interface|do\b|\d)"
    ))
});
/// The blocks of Rust that hold definitions.
static BLOCK: LazyLock<Regex> = LazyLock::new(|| {
    pattern(&format!(
        r"^{MODIFIERS}(?:impl(?:<.*?>)?\s+(?:.*\sfor\s+)?|mod\s+){NAME}[^;]*$"
    ))
});
static VARIABLE: LazyLock<Regex> = LazyLock::new(|| {
    pattern(&format!(
        r"^{MODIFIERS}(?:const|static|let|var|val)\s+{NAME}\s*[:=]"
    ))
});
static CONSTANT: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"^([A-Z][A-Z0-9_]+)\s*(?::[^=]+)?=[^=]"));
/// A type and a name before parameters, or a name and parameters before a brace.
static SIGNATURE: LazyLock<Regex> = LazyLock::new(|| {
    pattern(&format!(
        r"^(?:(?:[\w:<>\[\],.?*&]+\s+)+[*&]*(?:\w+::)*{NAME}\s*\([^;]*|{NAME}\s*\([^()]*\)(?::[^{{]+)?\s*\{{)$"
    ))
});

/// The way in which a language begins a function.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Syntax {
    /// Always with a keyword, as Python and Rust do.
    Keywords,
    /// Also with just its type or its name, as C and Java do.
    Signatures,
}

/// The name that a line without its indentation defines.
fn defined_name(line: &str, is_indented: bool, syntax: Syntax) -> Option<&str> {
    let line = &line[..line.floor_char_boundary(LINE_BYTES_MAX)];
    let find = |pattern: &Regex| {
        // Most lines define nothing, and this test is far quicker than the capture.
        let groups = pattern.is_match(line).then(|| pattern.captures(line))??;
        Some(groups.get(1).or(groups.get(2))?.as_str())
    };
    let first_word = line
        .split(|letter: char| !letter.is_alphanumeric() && letter != '_')
        .next()?;
    let is_statement = first_word.is_empty() || STATEMENTS.contains(&first_word);
    find(&KEYWORD)
        .or_else(|| find(&BLOCK))
        .or_else(|| {
            find(&VARIABLE).filter(|name| !is_indented || !name.contains(char::is_lowercase))
        })
        .or_else(|| (!is_indented).then(|| find(&CONSTANT))?)
        .or_else(|| (syntax == Syntax::Signatures && !is_statement).then(|| find(&SIGNATURE))?)
}

impl Document {
    /// Reads source code.
    pub fn code(text: &str, syntax: Syntax) -> Self {
        let mut document = Self::plain(text);
        let mut starts = vec![(0, Vec::new(), String::new())];
        let (mut open, mut offset, mut preface_start) = (Vec::<(usize, String)>::new(), 0, None);
        for line in document.text.split_inclusive('\n') {
            let (content, start) = (line.trim(), offset);
            let indentation = line.len() - line.trim_start().len();
            offset += line.len();
            if let Some(name) = defined_name(content, indentation > 0, syntax).map(label) {
                open.retain(|(outer_indentation, _)| *outer_indentation < indentation);
                open.truncate(DEPTH_MAX);
                let scope = open.iter().map(|(_, name)| name.clone()).collect();
                starts.push((preface_start.take().unwrap_or(start), scope, name.clone()));
                open.push((indentation, name));
            } else if PREFACES.iter().any(|preface| content.starts_with(preface)) {
                preface_start.get_or_insert(start);
            } else {
                preface_start = None;
            }
        }
        let ends = Vec::from_iter(
            starts
                .iter()
                .skip(1)
                .map(|(start, ..)| *start)
                .chain([offset]),
        );
        for ((start, scope, name), end) in starts
            .into_iter()
            .zip(ends)
            .filter(|((start, ..), end)| start < end)
        {
            document
                .elements
                .push((start..end, Element::Definition { scope, name }));
        }
        document
    }
}
