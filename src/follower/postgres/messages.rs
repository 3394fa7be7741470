//! The rows of a query, and the messages of logical replication in version 1 of `pgoutput`. Pure.

use std::borrow::Cow;

use crate::error::{Error, Result};
use crate::types::Timestamp;
use crate::types::position::Lsn;

/// The start of the year 2000, from which PostgreSQL counts time.
const EPOCH_MS: i64 = 946_684_800_000;

/// The value of a column in a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cell<'a> {
    Null,
    /// A large value that an update has left as it was, and which is not sent.
    Unchanged,
    /// The text form, in the encoding of the connection.
    Text(&'a [u8]),
}

impl<'a> Cell<'a> {
    /// The text, with replacement characters for bytes that are not UTF-8.
    pub(super) fn text(self) -> Option<Cow<'a, str>> {
        match self {
            Self::Text(bytes) => Some(String::from_utf8_lossy(bytes)),
            Self::Null | Self::Unchanged => None,
        }
    }
}

#[derive(Debug)]
pub(crate) struct SentColumn<'a> {
    pub(crate) name: &'a [u8],
    pub(crate) type_id: u32,
    pub(crate) modifier: i32,
    /// Whether it is part of the replica identity.
    pub(crate) is_identity: bool,
}

/// The columns of the rows that follow.
#[derive(Debug)]
pub(crate) struct Relation<'a> {
    pub(crate) table: u32,
    pub(crate) columns: Vec<SentColumn<'a>>,
}

#[derive(Debug)]
pub(crate) enum Message<'a> {
    /// All transactions that ended before `end` were sent.
    Keepalive {
        end: Lsn,
        time: Timestamp,
        needs_reply: bool,
    },
    /// A transaction, named by the start of its commit record.
    Begin(Lsn),
    Commit {
        end: Lsn,
        time: Timestamp,
    },
    Relation(Relation<'a>),
    /// An insert, an update or a delete. `old` has at least the key, and an update lacks it if the key is the same.
    Row {
        table: u32,
        old: Option<Vec<Cell<'a>>>,
        new: Option<Vec<Cell<'a>>>,
    },
    Truncate(Vec<u32>),
    Other,
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (bytes, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*bytes)
    }

    fn byte(&mut self) -> Option<u8> {
        self.array().map(u8::from_be_bytes)
    }

    fn count(&mut self) -> Option<u16> {
        self.array().map(u16::from_be_bytes)
    }

    fn number(&mut self) -> Option<u32> {
        self.array().map(u32::from_be_bytes)
    }

    fn lsn(&mut self) -> Option<Lsn> {
        self.array().map(u64::from_be_bytes).map(Lsn)
    }

    fn time(&mut self) -> Option<Timestamp> {
        Some(Timestamp(
            i64::from_be_bytes(self.array()?) / 1_000 + EPOCH_MS,
        ))
    }

    fn text(&mut self, n_bytes: usize) -> Option<&'a [u8]> {
        let (bytes, rest) = self.0.split_at_checked(n_bytes)?;
        self.0 = rest;
        Some(bytes)
    }

    fn name(&mut self) -> Option<&'a [u8]> {
        let name = self.text(self.0.iter().position(|byte| *byte == 0)?)?;
        self.byte().map(|_| name)
    }

    /// A value after its length, of which all ones stand for NULL.
    fn value(&mut self) -> Option<Cell<'a>> {
        match self.number()? {
            u32::MAX => Some(Cell::Null),
            n_bytes => self.text(n_bytes as usize).map(Cell::Text),
        }
    }

    fn tuple(&mut self) -> Option<Vec<Cell<'a>>> {
        let n_cells = self.count()?;
        let cell = |_| match self.byte()? {
            b'n' => Some(Cell::Null),
            b'u' => Some(Cell::Unchanged),
            b't' => self.value(),
            _ => None,
        };
        (0..n_cells).map(cell).collect()
    }

    fn relation(&mut self) -> Option<Relation<'a>> {
        let table = self.number()?;
        let (_schema, _name, _identity) = (self.name()?, self.name()?, self.byte()?);
        let n_columns = self.count()?;
        let column = |_| {
            Some(SentColumn {
                is_identity: self.byte()? & 1 == 1,
                name: self.name()?,
                type_id: self.number()?,
                modifier: self.number()?.cast_signed(),
            })
        };
        Some(Relation {
            table,
            columns: (0..n_columns).map(column).collect::<Option<_>>()?,
        })
    }

    fn change(&mut self) -> Option<Message<'a>> {
        Some(match self.byte()? {
            b'B' => Message::Begin(self.lsn()?),
            b'C' => {
                let (_flags, _start) = (self.byte()?, self.lsn()?);
                Message::Commit {
                    end: self.lsn()?,
                    time: self.time()?,
                }
            }
            b'R' => Message::Relation(self.relation()?),
            b'I' | b'U' | b'D' => {
                let table = self.number()?;
                let (mut old, mut new) = (None, None);
                while let Some(kind) = self.byte() {
                    *(if kind == b'N' { &mut new } else { &mut old }) = Some(self.tuple()?);
                }
                Message::Row { table, old, new }
            }
            b'T' => {
                let (n_tables, _options) = (self.number()?, self.byte()?);
                Message::Truncate(
                    (0..n_tables)
                        .map(|_| self.number())
                        .collect::<Option<_>>()?,
                )
            }
            b'O' | b'Y' | b'M' => Message::Other,
            _ => return None,
        })
    }

    fn message(&mut self) -> Option<Message<'a>> {
        match self.byte()? {
            b'k' => Some(Message::Keepalive {
                end: self.lsn()?,
                time: self.time()?,
                needs_reply: self.byte()? == 1,
            }),
            b'w' => {
                let (_start, _end, _time) = (self.lsn()?, self.lsn()?, self.time()?);
                self.change()
            }
            _ => None,
        }
    }
}

fn unreadable() -> Error {
    Error::unavailable("PostgreSQL has sent a message that cannot be read")
}

impl<'a> Message<'a> {
    /// Reads the contents of a message of the stream.
    pub(crate) fn parse(bytes: &'a [u8]) -> Result<Self> {
        Reader(bytes).message().ok_or_else(unreadable)
    }
}

/// Reads a row of a query.
pub(crate) fn data_row(bytes: &[u8]) -> Result<Vec<Cell<'_>>> {
    let mut reader = Reader(bytes);
    let n_cells = reader.count().ok_or_else(unreadable)?;
    (0..n_cells)
        .map(|_| reader.value().ok_or_else(unreadable))
        .collect()
}

/// The message that lets PostgreSQL discard its log up to `confirmed`, and may ask for a keepalive.
pub(super) fn status_update(confirmed: Lsn, now: Timestamp, needs_reply: bool) -> Vec<u8> {
    let position = confirmed.0.to_be_bytes();
    let time = ((now.0 - EPOCH_MS) * 1_000).to_be_bytes();
    [
        &b"r"[..],
        &position,
        &position,
        &position,
        &time,
        &[needs_reply.into()],
    ]
    .concat()
}
