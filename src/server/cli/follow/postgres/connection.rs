//! A connection that sends SQL as text and reads values as text, which is also their form in the replication stream.

use bytes::{Buf, Bytes, BytesMut};
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{
    ChannelBinding, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256,
};
use postgres_protocol::message::frontend;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

use super::address::{Address, TlsMode};
use super::messages::{Cell, data_row};
use super::tls;
use crate::error::{Error, Result};
use crate::runtime::clock::within_ms;

const LOGIN_MS_MAX: u64 = 20_000;
/// The silence after which a database counts as gone, milliseconds. A new slot waits for all open transactions.
const SILENCE_MS_MAX: u64 = 600_000;
const READ_BYTES: usize = 64 << 10;
/// The tag and the length of a message.
const HEAD_BYTES: usize = 5;

/// The forms of values must not depend on the settings of the role or the database, and their time limits must not end a copy.
const SETTINGS: [(&str, &str); 16] = [
    ("application_name", "elacsym"),
    ("client_encoding", "UTF8"),
    ("TimeZone", "UTC"),
    ("DateStyle", "ISO, YMD"),
    ("IntervalStyle", "postgres"),
    ("extra_float_digits", "3"),
    ("bytea_output", "hex"),
    ("standard_conforming_strings", "on"),
    ("default_transaction_isolation", "read committed"),
    ("statement_timeout", "0"),
    ("idle_in_transaction_session_timeout", "10min"),
    ("lock_timeout", "0"),
    ("synchronous_commit", "local"),
    ("wal_sender_timeout", "60s"),
    ("tcp_keepalives_idle", "30"),
    ("jit", "off"),
];

/// The states of errors that no retry mends: a wrong login, database, privilege or name.
const LASTING_STATES: [&str; 5] = ["28", "3D", "42501", "42601", "42602"];

trait Transport: AsyncRead + AsyncWrite + Unpin + Send + Sync {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send + Sync> Transport for T {}

pub(in crate::cli::follow) struct Connection {
    transport: Box<dyn Transport>,
    input: BytesMut,
}

/// An identifier in SQL.
pub(in crate::cli::follow) fn quote_name(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// A literal in SQL.
pub(in crate::cli::follow) fn quote_text(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

fn lost(error: std::io::Error) -> Error {
    Error::unavailable("the connection to PostgreSQL was lost").with_source(error)
}

fn refusal(body: &[u8]) -> Error {
    let field = |tag: u8| {
        let mut fields = body.split(|byte| *byte == 0);
        fields
            .find_map(|field| field.strip_prefix(&[tag]))
            .map(String::from_utf8_lossy)
    };
    let parts = Vec::from_iter([b'M', b'D', b'H'].into_iter().filter_map(field));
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

/// Returns the transport, and the channel binding if it has TLS.
async fn connect(address: &Address) -> Result<(Box<dyn Transport>, Option<Vec<u8>>)> {
    let unreachable =
        |error| Error::unavailable(format!("no response from {address}")).with_source(error);
    #[cfg(unix)]
    if address.host.starts_with('/') {
        let socket =
            tokio::net::UnixStream::connect(format!("{}/.s.PGSQL.{}", address.host, address.port));
        return Ok((Box::new(socket.await.map_err(unreachable)?), None));
    }
    let mut socket = TcpStream::connect((address.host.as_str(), address.port))
        .await
        .map_err(unreachable)?;
    socket.set_nodelay(true).map_err(lost)?;
    if address.tls_mode != TlsMode::Disable {
        let mut request = BytesMut::new();
        frontend::ssl_request(&mut request);
        socket.write_all(&request).await.map_err(lost)?;
        match socket.read_u8().await.map_err(lost)? {
            b'S' => {
                let stream = tls::secure(address, socket).await?;
                let binding = tls::channel_binding(&stream);
                return Ok((Box::new(stream), binding));
            }
            b'N' if address.tls_mode == TlsMode::Prefer => {}
            b'N' => {
                return Err(Error::invalid(format!(
                    "{address} has no TLS, which `sslmode` demands: set `ssl = on` there"
                )));
            }
            b'E' => {
                return Err(Error::unavailable(format!(
                    "{address} cannot take a connection now"
                )));
            }
            _ => {
                return Err(Error::invalid(format!(
                    "expected {address}, found another kind of server: check the port"
                )));
            }
        }
    }
    Ok((Box::new(socket), None))
}

impl Connection {
    /// Logs in. A connection for replication also takes SQL. Errors: `InvalidRequest` for a refused login; `Unavailable`.
    pub(super) async fn open(address: &Address, is_replication: bool) -> Result<Self> {
        let login = async {
            let (transport, binding) = connect(address).await?;
            let mut connection = Self {
                transport,
                input: BytesMut::new(),
            };
            let parameters = [("user", &*address.user), ("database", &*address.database)]
                .into_iter()
                .chain(SETTINGS);
            let parameters = parameters
                .chain(
                    address
                        .options
                        .as_deref()
                        .map(|options| ("options", options)),
                )
                .chain(is_replication.then_some(("replication", "database")));
            connection
                .send(|output| frontend::startup_message(parameters, output))
                .await?;
            connection.authenticate(address, binding).await?;
            while connection.receive().await?.0 != b'Z' {}
            Ok(connection)
        };
        let outcome = within_ms(LOGIN_MS_MAX, Box::pin(login)).await;
        outcome.unwrap_or_else(|| Err(Error::unavailable(format!("no response from {address}"))))
    }

    async fn authenticate(&mut self, address: &Address, binding: Option<Vec<u8>>) -> Result<()> {
        let password = || {
            let password = address.password.as_deref().map(str::as_bytes);
            password.ok_or_else(|| {
                Error::invalid(format!(
                    "{address} asks for a password: put it in the URL, or in PGPASSWORD"
                ))
            })
        };
        let (method, details) = self.challenge().await?;
        match (method, binding.filter(|_| address.needs_channel_binding)) {
            (10, Some(binding)) => {
                self.scram(
                    SCRAM_SHA_256_PLUS,
                    ScramSha256::new(password()?, ChannelBinding::tls_server_end_point(binding)),
                )
                .await?
            }
            _ if address.needs_channel_binding => {
                return Err(Error::invalid(format!(
                    "`channel_binding=require`: expected TLS and SCRAM from {address}, found another login"
                )));
            }
            (10, None) => {
                self.scram(
                    SCRAM_SHA_256,
                    ScramSha256::new(password()?, ChannelBinding::unsupported()),
                )
                .await?
            }
            (0, _) => return Ok(()),
            (3, _) => {
                let password = password()?;
                self.send(|output| frontend::password_message(password, output))
                    .await?;
            }
            (5, _) => {
                let salt = details.first_chunk().copied().unwrap_or_default();
                let hash = md5_hash(address.user.as_bytes(), password()?, salt);
                self.send(|output| frontend::password_message(hash.as_bytes(), output))
                    .await?;
            }
            _ => {
                return Err(Error::invalid(format!(
                    "{address} asks for a login that is not supported: allow `scram-sha-256` in pg_hba.conf"
                )));
            }
        }
        self.challenge().await.map(drop)
    }

    async fn scram(&mut self, mechanism: &str, mut scram: ScramSha256) -> Result<()> {
        let refused = |error| {
            Error::invalid("PostgreSQL has not proved that it knows the password")
                .with_source(error)
        };
        self.send(|output| frontend::sasl_initial_response(mechanism, scram.message(), output))
            .await?;
        scram.update(&self.challenge().await?.1).map_err(refused)?;
        self.send(|output| frontend::sasl_response(scram.message(), output))
            .await?;
        scram.finish(&self.challenge().await?.1).map_err(refused)
    }

    /// The next step of a login: its number and its data.
    async fn challenge(&mut self) -> Result<(u32, Bytes)> {
        match self.receive().await? {
            (b'R', mut body) if body.len() >= 4 => Ok((body.get_u32(), body)),
            _ => Err(Error::invalid(
                "expected the login of PostgreSQL, found another message: check the port",
            )),
        }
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
                b'E' => return Err(refusal(&body)),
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
    pub(in crate::cli::follow) async fn start(&mut self, sql: &str) -> Result<()> {
        self.send(|output| frontend::query(sql, output)).await
    }

    /// The next row, for [`data_row`]; `None` after the last. Cancel safe.
    pub(in crate::cli::follow) async fn next_row(&mut self) -> Result<Option<Bytes>> {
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
                .map(|cell| Cell::text(*cell).unwrap_or_default().to_owned())
                .collect();
        }
        Ok(values)
    }
}
