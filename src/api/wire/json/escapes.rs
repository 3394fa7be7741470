//! Pre-scans a body for escaped strings and lone surrogates.
//!
//! An emoji is written `\ud83d\ude00`. Truncating text by UTF-16 code units can leave a lone surrogate, which is read as U+FFFD,
//! the replacement character.

/// The escape substituted for a lone surrogate: U+FFFD in unusual casing, so that the id parser can detect and reject it.
const REPLACEMENT: &[u8] = br"\uFfFd";

/// The result of the pre-scan.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Escapes {
    /// Byte length of the longest string that contains an escape, or 0.
    pub(crate) longest_string_bytes: usize,
    /// Whether the body contains a lone surrogate.
    pub(crate) has_lone_surrogates: bool,
}

/// Scans a body. Nearly free if it contains no backslash.
pub(crate) fn scan(body: &[u8]) -> Escapes {
    let mut escapes = Escapes::default();
    if !body.contains(&b'\\') {
        return escapes;
    }
    let mut remaining_bytes = body.iter().enumerate();
    while let Some((start, _)) = remaining_bytes.find(|(_, byte)| **byte == b'"') {
        let mut has_escape = false;
        let mut end = body.len();
        while let Some((idx, byte)) = remaining_bytes.next() {
            match byte {
                b'\\' => {
                    let (len, is_lone_surrogate) = measure_escape(&body[idx..]);
                    has_escape = true;
                    escapes.has_lone_surrogates |= is_lone_surrogate;
                    // The backslash is already consumed.
                    remaining_bytes.nth(len - 2);
                }
                b'"' => {
                    end = idx;
                    break;
                }
                _ => {}
            }
        }
        if has_escape {
            escapes.longest_string_bytes = escapes.longest_string_bytes.max(end - start);
        }
    }
    escapes
}

/// Copies a body with lone surrogates replaced, preserving byte offsets.
pub(crate) fn replace_lone_surrogates(body: &[u8]) -> Vec<u8> {
    let mut text = body.to_vec();
    let mut offset = 0;
    while let Some(remaining_bytes) = text.get_mut(offset..)
        && let Some(backslash_offset) = remaining_bytes.iter().position(|byte| *byte == b'\\')
    {
        let (len, is_lone_surrogate) = measure_escape(&remaining_bytes[backslash_offset..]);
        if is_lone_surrogate {
            remaining_bytes[backslash_offset..backslash_offset + len].copy_from_slice(REPLACEMENT);
        }
        offset += backslash_offset + len;
    }
    text
}

/// Whether a JSON string contains a replaced surrogate.
pub(crate) fn has_replaced_surrogate(text: &str) -> bool {
    let mut windows = text.as_bytes().windows(REPLACEMENT.len());
    text.contains('\\') && windows.any(|window| window == REPLACEMENT)
}

/// Length of the leading escape (at least 2), and whether it is a lone surrogate.
fn measure_escape(text: &[u8]) -> (usize, bool) {
    // The second hex digit distinguishes high surrogates (8 to b) from low ones.
    let surrogate = |offset: usize| match text.get(offset..offset + 6)? {
        [b'\\', b'u', b'd' | b'D', digits @ ..] if digits.iter().all(u8::is_ascii_hexdigit) => {
            Some(digits[0].to_ascii_lowercase()).filter(|digit| !(b'0'..=b'7').contains(digit))
        }
        _ => None,
    };
    match surrogate(0) {
        None => (2, false),
        Some(b'8' | b'9' | b'a' | b'b') if surrogate(6).is_some_and(|digit| digit >= b'c') => {
            (12, false)
        }
        Some(_) => (6, true),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lone_surrogate_escapes_are_replaced_and_valid_pairs_are_kept() {
        for (text, expected_text) in [
            (r#""\ud83d\ude00""#, r#""\ud83d\ude00""#),
            (r#""\ud83d""#, r#""\uFfFd""#),
            (r#""\uDE00 \uD83D""#, r#""\uFfFd \uFfFd""#),
            (r#""\ude00\ud83d""#, r#""\uFfFd\uFfFd""#),
            (r#""\ud83d\ud83d\ude00""#, r#""\uFfFd\ud83d\ude00""#),
            (r#""\\ud83d""#, r#""\\ud83d""#),
            (r#""\\\ud83d""#, r#""\\\uFfFd""#),
            (r#""\ud7ff\ue000\u00e9\n""#, r#""\ud7ff\ue000\u00e9\n""#),
            (r#""\ud83""#, r#""\ud83""#),
            (r#""\ud8zz""#, r#""\ud8zz""#),
            (r#""a\"#, r#""a\"#),
        ] {
            let repaired_text =
                String::from_utf8(replace_lone_surrogates(text.as_bytes())).expect("UTF-8");
            assert_eq!(repaired_text, expected_text);
            assert_eq!(
                scan(text.as_bytes()).has_lone_surrogates,
                text != expected_text,
                "{text}"
            );
            assert_eq!(
                has_replaced_surrogate(&repaired_text),
                text != expected_text,
                "{text}"
            );
        }
    }

    #[test]
    fn longest_string_length_counts_only_strings_with_escapes() {
        let longest_string_bytes = |text: &str| scan(text.as_bytes()).longest_string_bytes;
        assert_eq!(longest_string_bytes(r#"{"a long name":"plain"}"#), 0);
        assert_eq!(longest_string_bytes(r#"{"a long name":"a\n","b":"\""}"#), 4);
        assert_eq!(longest_string_bytes(r#"{"a":"\ud83d\ude00"}"#), 13);
        assert_eq!(longest_string_bytes(r#"{"a":"\u"#), 3);
    }
}
