//! The files that a program has put into a Word file whole, for Word to convert when it opens the file.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quoted_printable::ParseMode;

use super::package;
use crate::files::text::decode;
use crate::readers::formats::html;

/// The paragraphs of such a file; `None` for a format that is not read.
pub(super) fn paragraphs(name: &str, bytes: &[u8]) -> Option<Vec<String>> {
    let extension = name.rsplit('.').next()?.to_lowercase();
    let from_html = |bytes: &[u8]| Some(html::read(bytes, None).ok()?.into_text());
    let text = match extension.as_str() {
        _ if bytes.starts_with(b"PK") => return package::plain_paragraphs(bytes),
        _ if bytes.starts_with(b"{\\rtf") => return None,
        "txt" => decode(bytes, None).ok()?,
        "mht" | "mhtml" => from_html(&page_of_web_archive(bytes)?)?,
        _ => from_html(bytes)?,
    };
    let lines = text.lines().filter(|line| !line.trim().is_empty());
    Some(lines.map(str::to_owned).collect())
}

/// The first HTML part of a MIME message.
fn page_of_web_archive(bytes: &[u8]) -> Option<Vec<u8>> {
    let message = String::from_utf8_lossy(bytes).replace("\r\n", "\n");
    let boundary = message
        .split_once("boundary=")
        .map(|(_, rest)| rest.trim_start_matches('"'));
    let boundary = boundary.and_then(|rest| rest.split(['"', ';', '\n']).next());
    let delimiter = format!("\n--{}", boundary.unwrap_or("\0"));
    message.split(&delimiter).find_map(|part| {
        let (header, body) = part.split_once("\n\n")?;
        let header = header.to_lowercase();
        if !header.contains("content-type: text/html") {
            None
        } else if header.contains("quoted-printable") {
            quoted_printable::decode(body, ParseMode::Robust).ok()
        } else if header.contains("base64") {
            STANDARD.decode(body.replace(char::is_whitespace, "")).ok()
        } else {
            Some(body.into())
        }
    })
}
