//! A connection that sends SQL as text and reads values as text, which is also their form in the replication stream.

use std::borrow::Cow;

use bytes::{Buf, Bytes, BytesMut};
use postgres_protocol::message::frontend;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::messages::{Cell, data_row};
use crate::error::{Error, Result};
use crate::runtime::clock::within_ms;

/// The silence after which a database counts as gone, milliseconds. A new slot waits for all open transactions.
const SILENCE_MS_MAX: u64 = 600_000;
/// The wait for an answer, milliseconds. It is longer than the wait for a lock.
const ANSWER_MS_MAX: u64 = 45_000;
const READ_BYTES: usize = 64 << 10;
/// The tag and the length of a message.
const HEAD_BYTES: usize = 5;

/// The states of errors that no retry mends: a wrong login, database, privilege or name, or an encoding without a conversion.
const LASTING_STATES: [&str; 6] = ["0A000", "28", "3D", "42501", "42601", "42602"];

pub(super) trait Transport: AsyncRead + AsyncWrite + Unpin + Send + Sync {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send + Sync> Transport for T {}

pub(crate) struct Connection {
    transport: Box<dyn Transport>,
    input: BytesMut,
    error_state: String,
}

/// An identifier in SQL.
pub(crate) fn quote_name(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// A literal in SQL.
pub(crate) fn quote_text(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

pub(super) fn lost(error: std::io::Error) -> Error {
    Error::unavailable("the connection to PostgreSQL was lost").with_source(error)
}

/// A field of the server's error.
fn error_field(body: &[u8], tag: u8) -> Option<Cow<'_, str>> {
    let mut fields = body.split(|byte| *byte == 0);
    fields
        .find_map(|field| field.strip_prefix(&[tag]))
        .map(String::from_utf8_lossy)
}

fn refusal(body: &[u8]) -> Error {
    let field = |tag: u8| error_field(body, tag);
    let parts = Vec::from_iter(b"MDH".iter().copied().filter_map(field));
    let message = format!("PostgreSQL: {}", parts.join(": "));
    let state = field(b'C').unwrap_or_default();
    if LASTING_STATES
        .iter()
        .any(|lasting| state.starts_with(lasting))
    {
        Error::invalid(message)
    } else {
        Error::unavailable(message)
    }
}

impl Connection {
    /// Wraps a socket on which the login is still to come; [`open`](Self::open) does both.
    pub(super) fn new(transport: impl Transport + 'static) -> Self {
        Self {
            transport: Box::new(transport),
            input: BytesMut::new(),
            error_state: String::new(),
        }
    }

    /// The SQLSTATE of the server's last error, or an empty text.
    pub(super) fn error_state(&self) -> &str {
        &self.error_state
    }

    /// Checks the first byte from the server, before the next four are taken for a length.
    pub(super) async fn expect_login(&mut self) -> Result<()> {
        self.fill().await?;
        if matches!(self.input.first(), Some(b'R' | b'E' | b'N')) {
            return Ok(());
        }
        Err(Error::invalid(
            "expected PostgreSQL, found another kind of server: check the port",
        ))
    }

    pub(super) async fn send(
        &mut self,
        encode: impl FnOnce(&mut BytesMut) -> std::io::Result<()> + Send,
    ) -> Result<()> {
        let mut output = BytesMut::new();
        encode(&mut output).map_err(|error| {
            Error::invalid("cannot encode a message to PostgreSQL").with_source(error)
        })?;
        self.transport.write_all(&output).await.map_err(lost)?;
        self.transport.flush().await.map_err(lost)
    }

    /// The tag and the body of the next message that is no notice. Errors: those of the database. Cancel safe.
    pub(super) async fn receive(&mut self) -> Result<(u8, Bytes)> {
        loop {
            let head = self.input.first_chunk::<HEAD_BYTES>().copied();
            let n_bytes = head.map_or(HEAD_BYTES, |[_, length @ ..]| {
                (u32::from_be_bytes(length) as usize).max(4) + 1
            });
            if self.input.len() < n_bytes {
                self.fill().await?;
                continue;
            }
            let mut body = self.input.split_to(n_bytes).freeze();
            let tag = body[0];
            body.advance(HEAD_BYTES);
            match tag {
                b'E' => {
                    self.error_state = error_field(&body, b'C').unwrap_or_default().into_owned();
                    return Err(refusal(&body));
                }
                b'N' | b'S' | b'K' | b'A' => {}
                _ => return Ok((tag, body)),
            }
        }
    }

    async fn fill(&mut self) -> Result<()> {
        self.input.reserve(READ_BYTES);
        match within_ms(SILENCE_MS_MAX, self.transport.read_buf(&mut self.input)).await {
            Some(Ok(0)) => Err(Error::unavailable("PostgreSQL has closed the connection")),
            Some(outcome) => outcome.map(drop).map_err(lost),
            None => Err(Error::unavailable(
                "PostgreSQL has not answered for ten minutes",
            )),
        }
    }

    /// Sends statements, whose rows [`next_row`](Self::next_row) then returns.
    pub(crate) async fn start(&mut self, sql: &str) -> Result<()> {
        self.send(|output| frontend::query(sql, output)).await
    }

    /// The next row, for [`data_row`]; `None` after the last. Cancel safe.
    pub(crate) async fn next_row(&mut self) -> Result<Option<Bytes>> {
        loop {
            match self.receive().await? {
                (b'D', body) => return Ok(Some(body)),
                (b'Z', _) => return Ok(None),
                _ => {}
            }
        }
    }

    /// Runs statements, and returns the values of the last row, with NULL as an empty text. After an error the connection is unfit.
    pub(super) async fn run(&mut self, sql: &str) -> Result<Vec<String>> {
        self.start(sql).await?;
        let mut values = Vec::new();
        while let Some(row) = self.next_row().await? {
            values = data_row(&row)?
                .iter()
                .map(|cell| Cell::text(*cell).unwrap_or_default().into_owned())
                .collect();
        }
        Ok(values)
    }
}

/// Runs statements whose last row has JSON. No row, or an empty value, is null.
pub(super) async fn ask<T: DeserializeOwned>(connection: &mut Connection, sql: &str) -> Result<T> {
    let row = within_ms(ANSWER_MS_MAX, connection.run(sql)).await;
    let row = row.ok_or_else(|| Error::unavailable("no response from PostgreSQL"))??;
    let text = row
        .first()
        .filter(|text| !text.is_empty())
        .map_or("null", String::as_str);
    serde_json::from_str(text).map_err(|error| {
        Error::internal("cannot read the catalog of PostgreSQL").with_source(error)
    })
}
