//! The encoding of a database. Pure.
//!
//! A database may hold bytes that have no equivalent in Unicode. If PostgreSQL converted the rows, one such value would end the stream
//! at the same place for ever. So rows arrive as they are stored, and are converted here by PostgreSQL's own tables.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt::Write;

use super::connection::quote_text;
use crate::error::{Error, Result};

/// Lists each character of the database's encoding that is not ASCII, as `BYTES:UTF8` in hexadecimal digits.
pub(super) const CHARACTERS_SQL: &str = include_str!("charset.sql");
/// Lets names arrive as they are from a database that has never checked them. PostgreSQL would refuse to describe the table otherwise.
pub(super) const UNCHECKED_NAMES_SQL: &str = "SELECT NULL FROM (SELECT set_config('client_encoding', 'SQL_ASCII', false) WHERE getdatabaseencoding() = 'SQL_ASCII') setting";
/// The start of a text that could not be decoded. No text of PostgreSQL has this character.
pub(crate) const UNDECODABLE: char = '\0';
const CHARACTER_BYTES_MAX: usize = 4;

#[derive(Debug)]
pub(crate) struct Charset {
    pub(crate) name: String,
    /// The characters beyond ASCII. `None` if the bytes are taken for UTF-8.
    characters: Option<HashMap<Vec<u8>, String>>,
}

fn parse_hex(digits: &str) -> Option<Vec<u8>> {
    let byte = |pair: &[u8]| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok();
    digits.as_bytes().chunks(2).map(byte).collect()
}

/// Puts a query between the statements that make its rows arrive unconverted. The query itself is still read as UTF-8.
pub(crate) fn unconverted(query: &str) -> String {
    format!("SET LOCAL client_encoding = 'SQL_ASCII'; {query}; SET LOCAL client_encoding = 'UTF8'")
}

/// The literal in SQL for a result of [`Charset::decode`].
pub(crate) fn quote_value(text: &str) -> String {
    match text.strip_prefix(UNDECODABLE) {
        Some(escaped) => format!("E'{escaped}'"),
        None => quote_text(text),
    }
}

impl Charset {
    /// An encoding without a conversion; `None` for one that needs [`CHARACTERS_SQL`].
    pub(super) fn plain(name: &str) -> Option<Self> {
        matches!(name, "UTF8" | "SQL_ASCII").then(|| Self {
            name: name.to_owned(),
            characters: None,
        })
    }

    /// Reads the result of [`CHARACTERS_SQL`].
    pub(super) fn parse(name: &str, listing: &str) -> Result<Self> {
        let pair = |pair: &str| {
            let (code, letters) = pair.split_once(':')?;
            Some((
                parse_hex(code)?,
                String::from_utf8(parse_hex(letters)?).ok()?,
            ))
        };
        let characters = listing.split(' ').map(pair).collect::<Option<_>>();
        let characters = characters
            .ok_or_else(|| Error::internal(format!("cannot read the characters of {name}")))?;
        Ok(Self {
            name: name.to_owned(),
            characters: Some(characters),
        })
    }

    /// Whether a name from the catalog was not UTF-8, so that no statement can spell it.
    pub(crate) fn has_garbled(&self, name: &str) -> bool {
        self.name == "SQL_ASCII" && name.contains(char::REPLACEMENT_CHARACTER)
    }

    /// Converts a value. One that cannot be converted becomes [`UNDECODABLE`] and its bytes with the escapes of SQL, so that such a key
    /// still names its row.
    pub(crate) fn decode<'a>(&self, bytes: &'a [u8]) -> Cow<'a, str> {
        self.try_decode(bytes).unwrap_or_else(|| {
            let mut escaped = String::from(UNDECODABLE);
            for &byte in bytes {
                if byte.is_ascii_alphanumeric() || byte == b' ' {
                    escaped.push(byte.into());
                } else {
                    let _ = write!(escaped, "\\x{byte:02x}");
                }
            }
            escaped.into()
        })
    }

    fn try_decode<'a>(&self, mut bytes: &'a [u8]) -> Option<Cow<'a, str>> {
        let characters = match &self.characters {
            Some(characters) if !bytes.is_ascii() => characters,
            _ => return str::from_utf8(bytes).ok().map(Cow::Borrowed),
        };
        let mut text = String::with_capacity(2 * bytes.len());
        while let Some((&first, rest)) = bytes.split_first() {
            if first.is_ascii() {
                text.push(first.into());
                bytes = rest;
                continue;
            }
            let (letters, rest) = (1..=CHARACTER_BYTES_MAX).find_map(|n_bytes| {
                let (code, rest) = bytes.split_at_checked(n_bytes)?;
                Some((characters.get(code)?, rest))
            })?;
            text.push_str(letters);
            bytes = rest;
        }
        Some(text.into())
    }
}
