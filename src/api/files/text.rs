//! Encoding detection and streaming conversion to UTF-8.

use std::fmt;

use encoding_rs::{Decoder, Encoding, WINDOWS_1252};

use crate::error::{Error, Result};

/// Bytes needed to detect a Unicode encoding.
const BOM_BYTES_MAX: usize = 4;

/// Bytes sampled to detect a code page.
pub(crate) const SAMPLE_BYTES: usize = 64 << 10;

/// Streaming decoder for a text file.
#[derive(Debug, Default)]
pub struct Text {
    encoding: EncodingState,
    /// An incomplete character, or the first bytes of the file.
    undecoded_bytes: Vec<u8>,
    lines: u64,
    is_specified: bool,
}

#[derive(Default)]
enum EncodingState {
    /// No input yet.
    #[default]
    Unknown,
    /// UTF-8, or plain ASCII so far.
    Utf8 { is_confirmed: bool },
    /// Any other encoding.
    Other(Decoder),
}

impl fmt::Debug for EncodingState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unknown => "nothing",
            Self::Utf8 { .. } => "UTF-8",
            Self::Other(decoder) => decoder.encoding().name(),
        })
    }
}

impl Text {
    /// Creates a decoder for a named encoding, such as `shift_jis`. Errors: `InvalidRequest` for an unknown name.
    pub fn in_encoding(name: &str) -> Result<Self> {
        let encoding = Encoding::for_label(name.trim().as_bytes()).ok_or_else(|| {
            Error::invalid(format!(
                "encoding: expected a name such as `utf-8`, `windows-1252` or `shift_jis`, found `{name}`"
            ))
        })?;
        Ok(Self {
            encoding: EncodingState::Other(encoding.new_decoder_with_bom_removal()),
            is_specified: true,
            ..Self::default()
        })
    }

    /// The detected encoding, unless it is UTF-8.
    pub fn guessed(&self) -> Option<&'static str> {
        match &self.encoding {
            EncodingState::Other(decoder) if !self.is_specified => Some(decoder.encoding().name()),
            EncodingState::Other(_) | EncodingState::Unknown | EncodingState::Utf8 { .. } => None,
        }
    }

    /// Decodes `bytes` and appends them to `utf8_output`; `is_last` marks the end of input.
    ///
    /// Errors: `InvalidRequest` naming the invalid byte and its line.
    pub fn push(&mut self, bytes: &[u8], is_last: bool, utf8_output: &mut Vec<u8>) -> Result<()> {
        if self.undecoded_bytes.is_empty() && !matches!(self.encoding, EncodingState::Unknown) {
            return self.decode(bytes, is_last, utf8_output);
        }
        self.undecoded_bytes.extend_from_slice(bytes);
        if matches!(self.encoding, EncodingState::Unknown) {
            if self.undecoded_bytes.len() < BOM_BYTES_MAX && !is_last {
                return Ok(());
            }
            self.encoding = detect_unicode(&self.undecoded_bytes)?;
            if matches!(self.encoding, EncodingState::Utf8 { .. })
                && self.undecoded_bytes.starts_with(b"\xef\xbb\xbf")
            {
                self.undecoded_bytes.drain(..3);
            }
        }
        let undecoded_bytes = std::mem::take(&mut self.undecoded_bytes);
        self.decode(&undecoded_bytes, is_last, utf8_output)
    }

    fn decode(&mut self, bytes: &[u8], is_last: bool, utf8_output: &mut Vec<u8>) -> Result<()> {
        let is_confirmed = match &mut self.encoding {
            EncodingState::Other(decoder) => return convert(decoder, bytes, is_last, utf8_output),
            EncodingState::Utf8 { is_confirmed } => is_confirmed,
            EncodingState::Unknown => return Ok(()),
        };
        let Err(error) = std::str::from_utf8(bytes) else {
            *is_confirmed |= !bytes.is_ascii();
            self.lines += bytes.iter().filter(|byte| **byte == b'\n').count() as u64;
            utf8_output.extend_from_slice(bytes);
            return Ok(());
        };
        let (valid_prefix, invalid_suffix) = bytes.split_at(error.valid_up_to());
        *is_confirmed |= !valid_prefix.is_ascii();
        self.lines += valid_prefix.iter().filter(|byte| **byte == b'\n').count() as u64;
        utf8_output.extend_from_slice(valid_prefix);
        if error.error_len().is_none() && !is_last {
            self.undecoded_bytes = invalid_suffix.to_vec();
            return Ok(());
        }
        if *is_confirmed || !is_western(invalid_suffix) {
            return Err(Error::invalid(format!(
                "line {}: byte 0x{:02x} is not valid UTF-8: the file is corrupt, or its encoding must be specified \
                 (`encoding`, such as windows-1251, gbk or shift_jis)",
                self.lines + 1,
                invalid_suffix.first().copied().unwrap_or_default()
            )));
        }
        // Only ASCII so far, so assume Windows-1252.
        let mut decoder = WINDOWS_1252.new_decoder_without_bom_handling();
        convert(&mut decoder, invalid_suffix, is_last, utf8_output)?;
        self.encoding = EncodingState::Other(decoder);
        Ok(())
    }
}

/// The Unicode encoding that a text shows beyond doubt, whatever is said of the files beside it. `sample` may end within a character.
pub fn evident_encoding(sample: &[u8]) -> Option<&'static str> {
    if let Some((encoding, _)) = Encoding::for_bom(sample) {
        return Some(encoding.name());
    }
    let is_utf8 = match std::str::from_utf8(sample) {
        Ok(_) => true,
        Err(error) => error.error_len().is_none() && sample.len() >= SAMPLE_BYTES,
    };
    // UTF-16 and ISO-2022-JP may consist of the bytes of ASCII, with its control characters.
    let is_control = |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace();
    let is_other = sample.contains(&0) || (sample.is_ascii() && sample.iter().any(is_control));
    (is_utf8 && !is_other).then_some(encoding_rs::UTF_8.name())
}

/// Whether two names stand for the same encoding.
pub fn is_same_encoding(first: &str, second: &str) -> bool {
    let find = |name: &str| Encoding::for_label(name.as_bytes());
    find(first) == find(second)
}

/// Whether non-UTF-8 text looks Western European, that is, its non-ASCII bytes are mostly isolated. They come in runs in other
/// scripts' code pages and in corrupt UTF-8.
fn is_western(text: &[u8]) -> bool {
    let text = &text[..text.len().min(SAMPLE_BYTES)];
    let is_letter = |byte: &u8| *byte >= 0x80;
    let n_letters = text.iter().filter(|byte| is_letter(byte)).count();
    let byte_pairs = text.windows(2);
    let n_letter_pairs = byte_pairs.filter(|pair| pair.iter().all(is_letter)).count();
    3 * n_letter_pairs < n_letters
}

/// Detects UTF-16 from a byte order mark or the zero byte in the first character.
fn detect_unicode(start: &[u8]) -> Result<EncodingState> {
    let name = match start {
        [0xff, 0xfe, 0, 0, ..]
        | [0, 0, 0xfe, 0xff, ..]
        | [1..=0xff, 0, 0, 0, ..]
        | [0, 0, 0, 1..=0xff, ..] => {
            return Err(Error::invalid(
                "the text is encoded in UTF-32: save it as UTF-8",
            ));
        }
        [0xff, 0xfe, ..] | [1..=0xff, 0, ..] => "utf-16le",
        [0xfe, 0xff, ..] | [0, 1..=0xff, ..] => "utf-16be",
        _ => {
            return Ok(EncodingState::Utf8 {
                is_confirmed: false,
            });
        }
    };
    let encoding = Encoding::for_label(name.as_bytes());
    let encoding = encoding.ok_or_else(|| Error::internal("unknown encoding label"))?;
    Ok(EncodingState::Other(
        encoding.new_decoder_with_bom_removal(),
    ))
}

fn convert(
    decoder: &mut Decoder,
    bytes: &[u8],
    is_last: bool,
    utf8_output: &mut Vec<u8>,
) -> Result<()> {
    let capacity = decoder.max_utf8_buffer_length(bytes.len());
    let capacity = capacity.ok_or_else(|| Error::invalid("the text is too long"))?;
    let start = utf8_output.len();
    utf8_output.resize(start + capacity, 0);
    let (_, _, n_written, has_errors) =
        decoder.decode_to_utf8(bytes, &mut utf8_output[start..], is_last);
    utf8_output.truncate(start + n_written);
    if has_errors {
        Err(Error::invalid(format!(
            "the text is not {}: specify its encoding (`encoding`), or save it as UTF-8",
            decoder.encoding().name()
        )))
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(text: &mut Text, bytes: &[u8], step: usize) -> Result<String> {
        let mut utf8_output = Vec::new();
        for chunk in bytes.chunks(step) {
            text.push(chunk, false, &mut utf8_output)?;
        }
        text.push(b"", true, &mut utf8_output)?;
        Ok(String::from_utf8(utf8_output).expect("UTF-8"))
    }

    #[test]
    fn detected_encodings_decode_to_the_same_text_at_any_chunk_size() {
        let text = "id,name\r\n1,Müller – 5 €\r\n";
        let encode_utf16 = |order: fn(u16) -> [u8; 2], mark: bool| -> Vec<u8> {
            let mark = mark.then_some('\u{feff}');
            let chars: String = mark.into_iter().chain(text.chars()).collect();
            chars.encode_utf16().flat_map(order).collect()
        };
        let (windows, _, _) = WINDOWS_1252.encode(text);
        let ways = [
            text.as_bytes().to_vec(),
            [b"\xef\xbb\xbf", text.as_bytes()].concat(),
            encode_utf16(u16::to_le_bytes, true),
            encode_utf16(u16::to_be_bytes, true),
            encode_utf16(u16::to_le_bytes, false),
            encode_utf16(u16::to_be_bytes, false),
            windows.into_owned(),
        ];
        for bytes in ways {
            for step in [1, 2, 3, 5, 1_000] {
                let decoded_text = decoded(&mut Text::default(), &bytes, step).expect("text");
                assert_eq!(decoded_text, text, "{:?} by {step}", &bytes[..8]);
            }
        }
    }

    #[test]
    fn invalid_bytes_and_unsupported_encodings_are_reported() {
        for (text, location) in [
            (&b"1,\xc3\xa9\n2,\xff\n"[..], "line 2: byte 0xff"),
            (b"1,\xeb\n2,s\xc3\xa9s\xc3\xb4\n", "line 1: byte 0xeb"),
            (b"1,\xb6\xc0\xb2\xfc\xb6\xda\n", "line 1: byte 0xb6"),
        ] {
            let error = decoded(&mut Text::default(), text, 100).expect_err("refused");
            assert!(error.message().starts_with(location), "{error}");
        }
        let error = decoded(&mut Text::default(), b"\xff\xfe\0\0a\0\0\0", 100);
        assert!(error.expect_err("refused").message().contains("UTF-32"));
        assert!(Text::in_encoding("klingon").is_err());
        let mut told = Text::in_encoding("shift_jis").expect("known");
        assert_eq!(
            decoded(&mut told, b"\x93\xfa\x96{", 1).expect("text"),
            "日本"
        );
    }
}
