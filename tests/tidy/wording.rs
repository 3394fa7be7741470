//! Wording of comments, type names and log messages.

use super::syntax::{closing, code_only, declarations, line_of, literal_end, words};

/// Markers of unfinished work and references to a development environment. Split so that this file passes the check.
const BANNED: &[&str] = &[
    concat!("to", "do!("),
    concat!("unimpl", "emented!("),
    concat!("FIX", "ME"),
    concat!("XX", "X:"),
    concat!("TO", "DO"),
    concat!("db", "g!("),
    concat!("#[ign", "ore"),
    concat!("age", "nt"),
    concat!("age", "nts"),
    concat!("session ", "id"),
    concat!("/wo", "rk/"),
    concat!("/ro", "ot/"),
    concat!("../sh", "ared"),
];

/// Exceptions to [`BANNED`]: file, word, reason.
const BANNED_ALLOWED: &[(&str, &str, &str)] = &[(
    ".ci/run",
    concat!("../sh", "ared"),
    "the optional directory of test data",
)];

/// First words of doc comments that paraphrase their subject instead of naming it.
const VAGUE_OPENERS: &[&str] = &[
    "What", "Whatever", "Who", "Whoever", "Whom", "Whose", "Which", "Where", "When", "Why", "How",
    "It", "Its", "One", "Some", "Those", "These", "That", "They", "Of",
];

/// Past participles that do not end in "ed". Forms that are also common nouns (`Bound`, `Run`, `Set`) are omitted.
const IRREGULAR_PARTICIPLES: &str = "\
    Begun Born Broken Brought Built Caught Chosen Dealt Done Drawn Forgotten Found Frozen Given Gone Got Grown Heard Held \
    Hidden Kept Known Laid Learnt Left Lent Lost Made Meant Met Paid Proven Rebuilt Rewritten Said Seen Sent Shown Sought \
    Spent Stolen Stuck Swept Taken Thrown Told Torn Unknown Unseen Woken Won Written";

/// Nouns that end like a participle.
const NOUNS: &[&str] = &[
    "Billing",
    "Clustering",
    "Embed",
    "Embedding",
    "Encoding",
    "Feed",
    "Finding",
    "Heading",
    "Keyring",
    "Meaning",
    "Paging",
    "Pinning",
    "Ranking",
    "Seed",
];

/// Checks that a file contains no banned word.
pub(crate) fn check_banned(path: &str, text: &str) -> Vec<String> {
    let mut violations = Vec::new();
    for word in BANNED {
        let exempt = BANNED_ALLOWED
            .iter()
            .any(|(file, allowed, _)| *file == path && allowed == word);
        for at in words(text, word).into_iter().filter(|_| !exempt) {
            // The name of an HTTP header.
            let before = text[..at].to_ascii_lowercase();
            if before.ends_with("user-") || before.ends_with("user_") {
                continue;
            }
            violations.push(format!(
                "{path}:{}: banned word `{word}`",
                line_of(text, at)
            ));
        }
    }
    violations
}

/// Checks that doc comments open with a noun or a verb.
pub(crate) fn check_doc_openers(path: &str, text: &str) -> Vec<String> {
    let mut violations = Vec::new();
    let mut in_comment = false;
    for (number, line) in (1..).zip(text.lines().map(str::trim_start)) {
        let doc = line.strip_prefix("///").or(line.strip_prefix("//!"));
        let ends_word = |c: char| !c.is_alphanumeric() && !matches!(c, '-' | '_');
        let first = doc.and_then(|doc| doc.trim_start().split(ends_word).next());
        if let Some(word) = first.filter(|word| !in_comment && VAGUE_OPENERS.contains(word)) {
            violations.push(format!(
                "{path}:{number}: doc comment opens with `{word}`: use a noun or a verb"
            ));
        }
        in_comment = doc.is_some();
    }
    violations
}

/// Checks that a `mod.rs` opens with a module comment.
pub(crate) fn check_mod_doc(path: &str, text: &str) -> Vec<String> {
    if !path.ends_with("/mod.rs") || text.starts_with("//! ") {
        return Vec::new();
    }
    vec![format!("{path}: does not open with a `//!` doc")]
}

/// Checks that no type is named by a bare participle: `ParsedQuery`, not `Parsed`.
pub(crate) fn check_type_names(path: &str, text: &str) -> Vec<String> {
    let code = code_only(text);
    declarations(&code, &["struct", "enum", "union", "trait", "type"])
        .into_iter()
        .filter(|(name, _)| is_bare_participle(name))
        .map(|(name, at)| {
            let line = line_of(&code, at);
            format!("{path}:{line}: type `{name}` is a bare participle: use a noun")
        })
        .collect()
}

fn is_bare_participle(name: &str) -> bool {
    let is_one_word = name.chars().skip(1).all(char::is_lowercase);
    let is_regular = name.ends_with("ed") || name.ends_with("ing");
    let is_irregular = IRREGULAR_PARTICIPLES.split(' ').any(|word| word == name);
    is_one_word && (is_regular || is_irregular) && !NOUNS.contains(&name)
}

/// Checks that log messages start in lower case and have no full stop.
pub(crate) fn check_log_form(path: &str, text: &str) -> Vec<String> {
    let code = code_only(text);
    let mut violations = Vec::new();
    for level in ["trace", "debug", "info", "warn", "error"] {
        for at in words(&code, level) {
            let open = at + level.len() + 1;
            if !code[at + level.len()..].starts_with("!(") {
                continue;
            }
            let end = open + closing(&code.as_bytes()[open..]);
            let Some(message) = message_of(text, open + 1, end) else {
                continue;
            };
            let line = line_of(text, at);
            if message.starts_with(|first: char| first.is_uppercase()) {
                violations.push(format!(
                    "{path}:{line}: log message starts upper case: {message:?}"
                ));
            }
            if message.ends_with('.') {
                violations.push(format!(
                    "{path}:{line}: log message ends with a full stop: {message:?}"
                ));
            }
        }
    }
    violations
}

/// The message of a log macro: its first string literal that follows `(` or `,`, not `=` or `:`.
fn message_of(text: &str, start: usize, end: usize) -> Option<&str> {
    let bytes = text.as_bytes();
    let mut at = start;
    let mut before = b'(';
    while at < end.min(bytes.len()) {
        let stop = literal_end(bytes, at);
        if bytes[at] == b'"' {
            if matches!(before, b'(' | b',') {
                return text.get(at + 1..stop - 1);
            }
            before = b'"';
        } else if stop == at && !bytes[at].is_ascii_whitespace() {
            before = bytes[at];
        }
        at = stop.max(at + 1);
    }
    None
}

#[test]
fn lint_reports_each_banned_word() {
    for word in BANNED {
        let text = format!("a line\nthen {word} here\n");
        assert!(
            !check_banned("src/a.rs", &text).is_empty(),
            "`{word}` is not found"
        );
    }
    let header = format!("the User-{} header and reage{}\n", "Agent", "nts");
    assert_eq!(check_banned("src/a.rs", &header), [""; 0]);
}

#[test]
fn lint_reports_a_doc_comment_that_starts_with_a_vague_word() {
    for word in VAGUE_OPENERS {
        let text = format!("//! {word} is here.\n\n    /// {word}.\n");
        assert_eq!(check_doc_openers("tests/a.rs", &text).len(), 2, "{word}");
    }
    for text in [
        "/// Whether it is open.",
        "/// One-based rank.",
        "/// `Some` if open.",
        "/// The log.\n///\n/// It grows.",
        "// It grows.",
    ] {
        assert_eq!(check_doc_openers("src/a.rs", text), [""; 0]);
    }
}

#[test]
fn lint_reports_a_module_without_a_doc_comment() {
    assert_eq!(
        check_mod_doc("src/engine/wal/mod.rs", "use std::fmt;\n").len(),
        1
    );
    assert_eq!(
        check_mod_doc("src/engine/wal/mod.rs", "//! The log.\n"),
        [""; 0]
    );
}

#[test]
fn lint_reports_a_bare_participle_as_a_type_name() {
    for text in [
        "pub struct Parsed;",
        "enum Found<T> {}",
        "type Waiting = u8;",
        "trait Hidden {}",
    ] {
        assert_eq!(check_type_names("src/a.rs", text).len(), 1, "{text}");
    }
    for text in [
        "struct ParsedQuery;",
        "struct RowMapping;",
        "struct Seed;",
        "enum Outcome { Found }",
        "// struct Parsed",
    ] {
        assert_eq!(check_type_names("src/a.rs", text), [""; 0]);
    }
}

#[test]
fn lint_reports_a_log_message_with_a_leading_capital_or_a_full_stop() {
    let text = "tracing::info!(seq = 1, name = \"A.\", \"Opened.\");\n";
    assert_eq!(check_log_form("src/a.rs", text).len(), 2);
    let text = "warn!(\n    target: \"Audit\",\n    \"slot is gone\"\n);\n";
    assert_eq!(check_log_form("src/a.rs", text), [""; 0]);
}
