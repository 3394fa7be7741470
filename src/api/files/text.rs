//! Streaming conversion of a text file to UTF-8.
//!
//! The encoding is that of the byte order mark, or else the one that the user names, or else UTF-8. No code page is guessed: any bytes
//! are valid in most of them, so a wrong guess would store garbled text.

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

use crate::error::{Error, Result};

/// Bytes from which a sample for [`is_utf8_despite`] may end within a character.
pub(crate) const SAMPLE_BYTES: usize = 64 << 10;

/// Streaming decoder for a text file.
#[derive(Debug)]
pub struct Text {
    decoder: Decoder,
    n_line_breaks: usize,
}

impl Text {
    /// Creates a decoder for an encoding such as `shift_jis`, by default UTF-8. Errors: `InvalidRequest` for an unknown name.
    pub fn new(encoding: Option<&str>) -> Result<Self> {
        let name = encoding.unwrap_or(UTF_8.name());
        let encoding = Encoding::for_label(name.as_bytes()).ok_or_else(|| {
            Error::invalid(format!(
                "encoding: expected a name such as `utf-8`, `windows-1252` or `shift_jis`, found `{name}`"
            ))
        })?;
        Ok(Self {
            decoder: encoding.new_decoder(),
            n_line_breaks: 0,
        })
    }

    /// Decodes the next bytes to UTF-8. `is_last` marks the end of the input, after which no call may follow.
    ///
    /// Errors: `InvalidRequest` naming the invalid line.
    pub fn push(&mut self, bytes: &[u8], is_last: bool) -> Result<String> {
        let capacity = self
            .decoder
            .max_utf8_buffer_length_without_replacement(bytes.len());
        let capacity = capacity.ok_or_else(|| Error::invalid("the text is too long"))?;
        let mut text = String::with_capacity(capacity);
        let (outcome, _) = self
            .decoder
            .decode_to_string_without_replacement(bytes, &mut text, is_last);
        // A value may hold a zero, but no header does. UTF-16 without a mark and UTF-32 can pass for other encodings, with many zeros.
        if self.n_line_breaks == 0 && text.lines().next().is_some_and(|line| line.contains('\0')) {
            return Err(binary_data());
        }
        self.n_line_breaks += text.bytes().filter(|byte| *byte == b'\n').count();
        if outcome != DecoderResult::InputEmpty {
            return Err(Error::invalid(format!(
                "line {}: the text is not valid {}: save the file as UTF-8, or specify its encoding \
                 (`encoding`, such as windows-1252 for Western European text from Windows, windows-1251, gbk or shift_jis)",
                self.n_line_breaks + 1,
                self.decoder.encoding().name()
            )));
        }
        Ok(text)
    }
}

/// Decodes a whole document. Errors: as [`Text::new`] and [`Text::push`], and for a zero in any line.
pub fn decode(bytes: &[u8], encoding: Option<&str>) -> Result<String> {
    let text = Text::new(encoding)?.push(bytes, true)?;
    if text.contains('\0') {
        return Err(binary_data());
    }
    Ok(text)
}

fn binary_data() -> Error {
    Error::invalid(
        "expected text, found binary data: save a file in UTF-16 or UTF-32 as UTF-8, or specify its encoding (`encoding`, such as utf-16le)",
    )
}

/// Whether a text is UTF-8 although another encoding is named, as for all files of a folder.
pub fn is_utf8_despite(named: &str, sample: &[u8]) -> bool {
    // UTF-16 and ISO-2022-JP may consist of the bytes of ASCII, with its control characters.
    let is_control = |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace();
    let is_other = sample.contains(&0) || (sample.is_ascii() && sample.iter().any(is_control));
    let is_valid = match std::str::from_utf8(sample) {
        Ok(_) => true,
        Err(error) => error.error_len().is_none() && sample.len() >= SAMPLE_BYTES,
    };
    is_valid && !is_other && Encoding::for_label(named.as_bytes()) != Some(UTF_8)
}

#[cfg(test)]
mod tests {
    use encoding_rs::WINDOWS_1252;

    use super::*;

    const TABLE: &str = "id,name\r\n1,Müller – 5 €\r\n";

    fn decoded(bytes: &[u8], encoding: Option<&str>, step: usize) -> Result<String> {
        let mut decoder = Text::new(encoding)?;
        let mut text = String::new();
        for chunk in bytes.chunks(step) {
            text += &decoder.push(chunk, false)?;
        }
        Ok(text + &decoder.push(b"", true)?)
    }

    fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(order).collect()
    }

    fn utf32(text: &str, order: fn(u32) -> [u8; 4]) -> Vec<u8> {
        text.chars().map(u32::from).flat_map(order).collect()
    }

    #[test]
    fn marked_and_named_encodings_decode_to_the_same_text_at_any_chunk_size() {
        let marked = format!("\u{feff}{TABLE}");
        for (bytes, encoding) in [
            (TABLE.as_bytes().to_vec(), None),
            (marked.as_bytes().to_vec(), None),
            (marked.as_bytes().to_vec(), Some("windows-1252")),
            (utf16(&marked, u16::to_le_bytes), None),
            (utf16(&marked, u16::to_be_bytes), None),
            (utf16(&marked, u16::to_be_bytes), Some("gbk")),
            (utf16(TABLE, u16::to_le_bytes), Some("utf-16le")),
            (utf16(TABLE, u16::to_be_bytes), Some("utf-16be")),
            (WINDOWS_1252.encode(TABLE).0.into_owned(), Some(" latin1 ")),
        ] {
            for step in [1, 2, 3, 5, 1_000] {
                let text = decoded(&bytes, encoding, step).expect("text");
                assert_eq!(text, TABLE, "{:?} by {step}", &bytes[..8]);
            }
        }
        let japanese = decoded(b"\x93\xfa\x96{", Some("shift_jis"), 1);
        assert_eq!(japanese.expect("text"), "日本");
        assert_eq!(decoded(b"id\n\0", None, 1).expect("text"), "id\n\0");
        assert!(Text::new(Some("klingon")).is_err());
    }

    #[test]
    fn other_encodings_and_invalid_bytes_are_refused_with_the_way_out() {
        let binary = "expected text, found binary data";
        for (bytes, cause) in [
            (
                WINDOWS_1252.encode(TABLE).0.into_owned(),
                "line 2: the text is not valid UTF-8",
            ),
            (b"1,\xc3\xa9\n2,\xff\n".to_vec(), "line 2"),
            (b"1,a\n2,\xc3".to_vec(), "line 2"),
            (b"1,\xeb\n2,s\xc3\xa9s\xc3\xb4\n".to_vec(), "line 1"),
            (b"1,\xb6\xc0\xb2\xfc\xb6\xda\n".to_vec(), "line 1"),
            (utf16("id\n1\n", u16::to_le_bytes), binary),
            (utf16("id\n1\n", u16::to_be_bytes), binary),
            (utf32("id\n1\n", u32::to_le_bytes), binary),
            (utf32("\u{feff}id\n1\n", u32::to_le_bytes), binary),
            (utf32("\u{feff}id\n1\n", u32::to_be_bytes), binary),
        ] {
            for step in [1, 100] {
                let error = decoded(&bytes, None, step).expect_err("refused");
                let message = error.message();
                assert!(message.starts_with(cause), "{bytes:?}: {message}");
                assert!(message.contains("(`encoding`, such as"), "{message}");
            }
        }
    }
}
