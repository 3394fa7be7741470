//! A minimal scanner for Rust source. Blanking preserves byte offsets and line numbers.

/// Blanks comments and string and character literals.
pub(crate) fn code_only(text: &str) -> String {
    let bytes = text.as_bytes();
    let mut out = bytes.to_vec();
    let mut at = 0;
    while at < bytes.len() {
        let end = literal_end(bytes, at);
        if end == at {
            at += 1;
            continue;
        }
        for byte in &mut out[at..end] {
            if *byte != b'\n' {
                *byte = b' ';
            }
        }
        at = end;
    }
    String::from_utf8_lossy(&out).into_owned()
}

/// The end of the comment or literal that starts at `at`; `at` itself if none does.
pub(crate) fn literal_end(bytes: &[u8], at: usize) -> usize {
    let find = |from: usize, needle: &[u8]| {
        bytes
            .get(from..)
            .and_then(|rest| rest.windows(needle.len()).position(|part| part == needle))
            .map_or(bytes.len(), |found| from + found + needle.len())
    };
    let starts_word = at == 0 || !is_word(bytes[at - 1]) || bytes[at - 1] == b'b';
    match bytes[at] {
        b'/' if bytes.get(at + 1) == Some(&b'/') => find(at, b"\n").saturating_sub(1).max(at + 2),
        b'/' if bytes.get(at + 1) == Some(&b'*') => find(at + 2, b"*/"),
        b'"' => quoted_end(bytes, at),
        b'r' if starts_word => {
            let hashes = bytes[at + 1..]
                .iter()
                .take_while(|byte| **byte == b'#')
                .count();
            if bytes.get(at + 1 + hashes) != Some(&b'"') {
                return at;
            }
            let mut close = vec![b'"'];
            close.resize(1 + hashes, b'#');
            find(at + 2 + hashes, &close)
        }
        b'\'' => match bytes.get(at + 1) {
            Some(b'\\') => find(at + 3, b"'"),
            Some(byte) if *byte >= 0x80 => find(at + 2, b"'"),
            Some(_) if bytes.get(at + 2) == Some(&b'\'') => at + 3,
            _ => at,
        },
        _ => at,
    }
}

/// The end of the string literal that starts at `at`.
fn quoted_end(bytes: &[u8], at: usize) -> usize {
    let mut end = at + 1;
    while end < bytes.len() && bytes[end] != b'"' {
        end += if bytes[end] == b'\\' { 2 } else { 1 };
    }
    (end + 1).min(bytes.len())
}

fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}

/// The identifier at the start of `text`, after any whitespace; empty if there is none.
pub(crate) fn identifier(text: &str) -> &str {
    let text = text.trim_start();
    &text[..text.bytes().take_while(|byte| is_word(*byte)).count()]
}

/// Byte offsets of the whole-word occurrences of `word`.
pub(crate) fn words(text: &str, word: &str) -> Vec<usize> {
    let bytes = text.as_bytes();
    text.match_indices(word)
        .map(|(at, _)| at)
        .filter(|at| {
            let before = at.checked_sub(1).map(|index| bytes[index]);
            let after = bytes.get(at + word.len()).copied();
            let first = word.as_bytes()[0];
            let last = word.as_bytes()[word.len() - 1];
            let runs_on = |edge: u8, next: Option<u8>| is_word(edge) && next.is_some_and(is_word);
            !runs_on(first, before) && !runs_on(last, after)
        })
        .collect()
}

/// The line number of a byte offset, from 1.
pub(crate) fn line_of(text: &str, at: usize) -> usize {
    text.as_bytes()[..at]
        .iter()
        .filter(|byte| **byte == b'\n')
        .count()
        + 1
}

/// Splits code into shipped code and inline test modules, each blanked in the other.
pub(crate) fn split_tests(code: &str) -> (String, String) {
    let mut shipped = code.as_bytes().to_vec();
    let mut tests: Vec<u8> = shipped
        .iter()
        .map(|byte| if *byte == b'\n' { b'\n' } else { b' ' })
        .collect();
    for (start, _) in code.match_indices("#[cfg(test)]") {
        let rest = &code[start..];
        let (Some(open), semicolon) = (rest.find('{'), rest.find(';')) else {
            continue;
        };
        if !rest[..open].contains("mod ") || semicolon.is_some_and(|at| at < open) {
            continue;
        }
        let end = start + open + closing(&rest.as_bytes()[open..]);
        for at in start..end {
            tests[at] = code.as_bytes()[at];
            if shipped[at] != b'\n' {
                shipped[at] = b' ';
            }
        }
    }
    (
        String::from_utf8_lossy(&shipped).into_owned(),
        String::from_utf8_lossy(&tests).into_owned(),
    )
}

/// The length of the bracketed text at the start of `code`, which holds no literals.
fn closing(code: &[u8]) -> usize {
    let mut depth = 0_usize;
    for (at, byte) in code.iter().enumerate() {
        match byte {
            b'{' | b'(' | b'[' => depth += 1,
            b'}' | b')' | b']' => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth == 0 {
            return at + 1;
        }
    }
    code.len()
}

/// The segments of each path in the path or `use` tree that `code` starts with: `a::{b, c::d}` gives `a b` and `a c d`.
pub(crate) fn paths(code: &str) -> Vec<Vec<&str>> {
    let code = code.trim_start();
    if code.starts_with('{') {
        return group_items(code).into_iter().flat_map(paths).collect();
    }
    let name = identifier(code);
    let Some(rest) = code[name.len()..].strip_prefix("::") else {
        return vec![vec![name]];
    };
    let tails = paths(rest).into_iter();
    tails.map(|tail| [vec![name], tail].concat()).collect()
}

/// The comma-separated items in the braces that `code` starts with.
fn group_items(code: &str) -> Vec<&str> {
    let inner = &code[1..closing(code.as_bytes()) - 1];
    let (mut items, mut depth, mut start) = (Vec::new(), 0_i32, 0);
    for (at, byte) in inner.bytes().enumerate() {
        match byte {
            b'{' => depth += 1,
            b'}' => depth -= 1,
            b',' if depth == 0 => {
                items.push(&inner[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }
    items.push(&inner[start..]);
    items.retain(|item| !item.trim().is_empty());
    items
}

/// Names and byte offsets of the items that `code` declares with one of the keywords.
pub(crate) fn declarations<'a>(code: &'a str, keywords: &[&str]) -> Vec<(&'a str, usize)> {
    let mut found = Vec::new();
    for keyword in keywords {
        let offsets = words(code, keyword).into_iter();
        found.extend(offsets.map(|at| (identifier(&code[at + keyword.len()..]), at)));
    }
    found.retain(|(name, _)| !name.is_empty());
    found
}

/// Type names and byte offsets of the `impl` blocks that implement no trait.
pub(crate) fn inherent_impls(code: &str) -> Vec<(&str, usize)> {
    // Anywhere but at the start of an item, the keyword begins an `impl Trait` type.
    let starts_item = |at: &usize| {
        let before = code[..*at].trim_end();
        before.is_empty() || before.ends_with(['{', '}', ';', ']'])
    };
    let items = words(code, "impl").into_iter().filter(starts_item);
    items
        .filter_map(|at| {
            let header = header_words(&code[at + "impl".len()..]);
            let name = *header.last()?;
            (!header.contains(&"for")).then_some((name, at))
        })
        .collect()
}

/// The words of an item's header, without generics and the `where` clause.
fn header_words(item: &str) -> Vec<&str> {
    let mut found = Vec::new();
    let (mut at, mut depth) = (0, 0);
    while at < item.len() {
        let word = identifier(&item[at..]);
        match item.as_bytes()[at] {
            b'<' => depth += 1,
            b'>' if !item[..at].ends_with('-') => depth -= 1,
            byte if depth == 0 && (byte == b'{' || word == "where") => break,
            byte if depth == 0 && is_word(byte) => {
                found.push(word);
                at += word.len() - 1;
            }
            _ => {}
        }
        at += 1;
    }
    found
}

#[test]
fn code_only_blanks_literals_and_keeps_code() {
    let text =
        "let a = 'x'; let b: &'static str = r#\"q\" w\"#; // c\nlet d = '\\''; let e = \"\\\"f\";";
    let code = code_only(text);
    assert_eq!(code.len(), text.len());
    for kept in ["let a =", "&'static str =", "let d =", "let e ="] {
        assert!(code.contains(kept), "lost {kept:?} in {code:?}");
    }
    for blank in ["x'", "q", "// c", "f"] {
        assert!(!code.contains(blank), "kept {blank:?} in {code:?}");
    }
}

#[test]
fn use_tree_expands_to_its_paths() {
    let expanded = paths("a::{\n    b as x,\n    c::{self, D},\n};\nuse e::f;");
    let expanded: Vec<String> = expanded.iter().map(|path| path.join(" ")).collect();
    assert_eq!(expanded, ["a b", "a c self", "a c D"]);
}

#[test]
fn inherent_impls_are_distinguished_from_other_uses_of_impl() {
    for code in [
        "impl Log {}",
        "#[cfg(unix)]\nimpl crate::wal::Log<'_> {}",
        "impl<F: for<'a> Fn(&'a u8) -> Vec<u8>> Log<F> {}",
        "impl<F> Log<F>\nwhere\n    F: for<'a> Fn(&'a u8),\n{}",
        "impl dyn Log {}",
    ] {
        assert!(matches!(inherent_impls(code)[..], [("Log", _)]), "{code}");
    }
    for code in [
        "impl<T> From<T>\n    for Log {}",
        "fn f(a: impl Log) -> impl Log {}",
    ] {
        assert_eq!(inherent_impls(code), [], "{code}");
    }
}
