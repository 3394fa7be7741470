//! The place up to which a namespace has applied an outside source, such as a queue or the log of a database.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::limits;
use crate::error::{Code, Error, ErrorKind, Result};

/// The format level that introduced positions.
pub const LEVEL: u16 = 14;

/// The source whose offsets are positions in the log of PostgreSQL.
pub const POSTGRES: &str = "postgres";

/// A place in a source. The empty one stands for none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Position {
    /// The number up to which the source is applied whole.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
    /// Anything else that the writer needs to go on. The engine only compares it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// Positions by the names of their sources.
pub type Positions = BTreeMap<String, Position>;

/// The part of a write that moves a position, and without which none of it applies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PositionChange {
    /// The name of the source.
    pub source: String,
    /// The position that the namespace must have.
    pub from: Position,
    /// The position after the write.
    pub to: Position,
}

impl Position {
    /// Whether it stands for no position.
    pub fn is_empty(&self) -> bool {
        self.offset.is_none() && self.cursor.is_none()
    }

    fn describe(&self) -> String {
        match self.offset {
            Some(offset) => format!("offset {offset}"),
            None if self.is_empty() => "none".to_owned(),
            None => "a cursor".to_owned(),
        }
    }
}

/// Applies the new positions of a commit.
pub fn apply(positions: &mut Positions, changes: &Positions) {
    positions.extend(changes.clone());
    positions.retain(|_, position| !position.is_empty());
}

impl PositionChange {
    /// Checks it against the current positions. Errors: `Conflict` if another writer came first; `InvalidRequest`.
    pub fn check(&self, positions: &Positions) -> Result<()> {
        self.check_limits(positions)?;
        let current = positions.get(&self.source).cloned().unwrap_or_default();
        if current == self.from {
            return Ok(());
        }
        let (expected, mut found) = (self.from.describe(), current.describe());
        if expected == found {
            found = "another cursor".to_owned();
        }
        let message = format!(
            "the position in `{}` has changed: expected {expected}, found {found}: read it from the metadata, and go on from there",
            self.source
        );
        Err(Error::new(
            ErrorKind::Conflict,
            Code::PositionChanged,
            message,
        ))
    }

    fn check_limits(&self, positions: &Positions) -> Result<()> {
        let n_cursor_bytes = self.to.cursor.as_ref().map_or(0, String::len);
        let problem = if !(1..=limits::SOURCE_NAME_BYTES_MAX).contains(&self.source.len()) {
            format!(
                "expected a `source` of 1 to {} bytes, found {}",
                limits::SOURCE_NAME_BYTES_MAX,
                self.source.len()
            )
        } else if n_cursor_bytes > limits::POSITION_CURSOR_BYTES_MAX {
            format!(
                "expected a `cursor` of at most {} bytes, found {n_cursor_bytes}",
                limits::POSITION_CURSOR_BYTES_MAX
            )
        } else if positions.len() >= limits::SOURCES_MAX && !positions.contains_key(&self.source) {
            format!(
                "a namespace has at most {} sources: remove one by moving it to `{{}}`",
                limits::SOURCES_MAX
            )
        } else {
            return Ok(());
        };
        Err(Error::invalid(format!("`position`: {problem}")))
    }
}

/// A position in the log of PostgreSQL, which is written as in `0/16B3748`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Lsn(pub u64);

impl Lsn {
    /// Reads its text.
    pub fn parse(text: &str) -> Option<Self> {
        let half = |digits: &str| {
            let is_hex = digits.bytes().all(|digit| digit.is_ascii_hexdigit());
            u32::from_str_radix(digits, 16)
                .ok()
                .filter(|_| is_hex)
                .map(u64::from)
        };
        let (high, low) = text.trim().split_once('/')?;
        Some(Self(half(high)? << 32 | half(low)?))
    }

    /// Checks that a namespace has applied the log up to here. Errors: `Unavailable`.
    pub fn check_applied(self, positions: &Positions) -> Result<()> {
        let found = match positions.get(POSTGRES).map(|position| position.offset) {
            Some(Some(offset)) if offset >= self.0 => return Ok(()),
            Some(Some(offset)) => Self(offset).to_string(),
            Some(None) => "that the table is being copied, or no longer followed".to_owned(),
            None => "no position".to_owned(),
        };
        let message = format!(
            "`postgres_lsn`: expected the namespace at {self} or later, found {found}: retry, and check that `elacsym follow` runs"
        );
        Err(
            Error::new(ErrorKind::Unavailable, Code::PositionNotReached, message)
                .with_retry_after_ms(1_000),
        )
    }
}

impl std::fmt::Display for Lsn {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:X}/{:X}", self.0 >> 32, self.0 as u32)
    }
}
