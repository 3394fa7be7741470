//! The way to a session, as libpq takes it: host after host, and at each host with or without TLS.

use std::error::Error as _;
use std::io;
use std::sync::atomic::Ordering;

use bytes::BytesMut;
use postgres_protocol::message::frontend;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::address::{Address, Host, TlsMode};
use super::authentication::{Protection, authenticate};
use super::connection::{Connection, lost};
use super::settings::{self, POOLER_ADVICE};
use super::tls::{self, Handshake};
use crate::error::{Error, ErrorKind, Result};
use crate::runtime::clock::within_ms;

/// The state with which PgBouncer refuses anything.
const PROTOCOL_VIOLATION: &str = "08P01";
/// The class of states for a refused user.
const INVALID_AUTHORIZATION: &str = "28";
/// The states for a setting in `options` that is wrong, unknown or fixed.
const WRONG_SETTING_STATES: [&str; 3] = ["22023", "42704", "55P02"];

/// The end of one attempt to log in.
enum Failure {
    /// The server or the handshake refuses this way, and may take the other: with TLS, or without.
    OfTransport(Error),
    Final(Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Final(error)
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        let (Failure::OfTransport(error) | Failure::Final(error)) = failure;
        error
    }
}

type Attempt<T> = std::result::Result<T, Failure>;

/// A login at one host.
struct Login<'a> {
    address: &'a Address,
    host: &'a Host,
    is_replication: bool,
}

/// Asks for TLS, and returns whether the server has it.
async fn request_tls(socket: &mut TcpStream, host: &Host) -> Result<bool> {
    let mut request = BytesMut::new();
    frontend::ssl_request(&mut request);
    socket.write_all(&request).await.map_err(lost)?;
    match socket.read_u8().await.map_err(lost)? {
        b'S' => Ok(true),
        b'N' => Ok(false),
        b'E' => Err(Error::unavailable(format!(
            "{host} cannot take a connection now"
        ))),
        _ => Err(Error::invalid(format!(
            "expected {host}, found another kind of server: check the port"
        ))),
    }
}

impl Login<'_> {
    /// The path of the host's Unix socket, if it has one. `@` begins a name in the abstract namespace of Linux.
    fn socket_path(&self) -> Option<String> {
        let Host { name, ip, port } = self.host;
        if cfg!(not(unix)) || ip.is_some() {
            None
        } else if let Some(name) = name.strip_prefix('@') {
            Some(format!("\0{name}/.s.PGSQL.{port}"))
        } else {
            name.starts_with('/')
                .then(|| format!("{name}/.s.PGSQL.{port}"))
        }
    }

    async fn connect(&self, wants_tls: bool) -> Attempt<(Connection, Protection)> {
        let host = self.host;
        let options = &self.address.tls;
        let unreachable =
            |error| Error::unavailable(format!("no response from {host}")).with_source(error);
        #[cfg(unix)]
        if let Some(path) = self.socket_path() {
            let socket = tokio::net::UnixStream::connect(path).await;
            let connection = Connection::new(socket.map_err(unreachable)?);
            return Ok((connection, Protection::default()));
        }
        let socket = match host.ip {
            Some(ip) => TcpStream::connect((ip, host.port)).await,
            None => TcpStream::connect((host.name.as_str(), host.port)).await,
        };
        let mut socket = socket.map_err(unreachable)?;
        socket.set_nodelay(true).map_err(lost)?;
        let has_tls = wants_tls && (options.is_direct || request_tls(&mut socket, host).await?);
        if !has_tls {
            if options.mode >= TlsMode::Require {
                return Err(Failure::Final(Error::invalid(format!(
                    "{host} has no TLS, which `sslmode` demands: set `ssl = on` there"
                ))));
            }
            return Ok((Connection::new(socket), Protection::default()));
        }
        let handshake = Handshake::prepare(options, host)?;
        let checks_trust = handshake.checks_trust;
        let channel = handshake.perform(host, socket).await.map_err(|error| {
            // Where `psql` would encrypt, nobody expects plain text.
            if options.mode == TlsMode::Prefer
                && tls::is_incompatible(&error, checks_trust)
                && let Some(cause) = tls::explain(host, &error)
            {
                let message = format!(
                    "{}; to connect without TLS, set `sslmode=disable`",
                    cause.message()
                );
                return Failure::Final(Error::invalid(message));
            }
            Failure::OfTransport(tls::explain(host, &error).unwrap_or_else(|| {
                let hint = if options.is_direct {
                    ", and `sslnegotiation=direct` needs version 17"
                } else {
                    ""
                };
                Error::unavailable(format!("no TLS to {host}{hint}")).with_source(error)
            }))
        })?;
        let protection = Protection {
            is_encrypted: true,
            binding: channel.binding,
            has_client_certificate: channel.has_client_certificate,
        };
        Ok((Connection::new(channel.stream), protection))
    }

    async fn start_session(
        &self,
        connection: &mut Connection,
        protection: Protection,
    ) -> Result<()> {
        let options = settings::login_options(self.address);
        let mut parameters = vec![
            ("user", &*self.address.user),
            ("database", &*self.address.database),
            ("application_name", settings::APPLICATION_NAME),
            ("client_encoding", "UTF8"),
            ("options", &*options),
        ];
        if self.is_replication {
            parameters.push(("replication", "database"));
        }
        let sending = connection
            .send(|output| frontend::startup_message(parameters, output))
            .await;
        // A server that has closed the connection may have told the reason before.
        connection.expect_login().await?;
        sending?;
        authenticate(connection, self.address, self.host, protection).await?;
        while connection.receive().await?.0 != b'Z' {}
        Ok(())
    }

    /// Tells the errors of a login that no retry mends. `state` is that of the server's error, or empty.
    fn classify(&self, error: Error, state: &str) -> Failure {
        // In TLS 1.3, a server refuses the client's certificate only after the handshake.
        let cause = error
            .source()
            .and_then(|cause| cause.downcast_ref::<io::Error>());
        if let Some(tls_error) = cause.and_then(|cause| tls::explain(self.host, cause)) {
            Failure::OfTransport(tls_error)
        } else if state.starts_with(INVALID_AUTHORIZATION) {
            Failure::OfTransport(error)
        } else if state == PROTOCOL_VIOLATION {
            let message = format!("{}; {POOLER_ADVICE}", error.message());
            Failure::Final(Error::invalid(message))
        } else if WRONG_SETTING_STATES.contains(&state) {
            let message = format!("{}: check `options` and PGOPTIONS", error.message());
            Failure::Final(Error::invalid(message))
        } else {
            Failure::Final(error)
        }
    }

    async fn attempt(&self, wants_tls: bool) -> Attempt<Connection> {
        let (mut connection, protection) = self.connect(wants_tls).await?;
        let is_as_wanted = protection.is_encrypted == wants_tls;
        let Err(error) = self.start_session(&mut connection, protection).await else {
            return Ok(connection);
        };
        let failure = self.classify(error, connection.error_state());
        if is_as_wanted {
            Err(failure)
        } else {
            Err(Failure::Final(failure.into()))
        }
    }

    async fn run(&self) -> Result<Connection> {
        let mode = self.address.tls.mode;
        let starts_with_tls = mode >= TlsMode::Prefer;
        let has_other_way =
            matches!(mode, TlsMode::Allow | TlsMode::Prefer) && self.socket_path().is_none();
        let mut connection = match self.attempt(starts_with_tls).await {
            Err(Failure::OfTransport(first)) if has_other_way => {
                let outcome = self.attempt(!starts_with_tls).await;
                outcome.map_err(|second| join_errors(&[first, second.into()]))?
            }
            outcome => outcome?,
        };
        settings::prepare(&mut connection, self.address, self.host).await?;
        Ok(connection)
    }
}

/// Joins the errors of several attempts. A retry may help if it may help one of them.
fn join_errors(errors: &[Error]) -> Error {
    let mut messages = Vec::from_iter(errors.iter().map(Error::chain));
    messages.dedup();
    let message = messages.join("; then ");
    if (errors.iter()).any(|error| error.kind() == ErrorKind::Unavailable) {
        Error::unavailable(message)
    } else {
        Error::invalid(message)
    }
}

impl Connection {
    /// Logs in. A connection for replication also takes SQL, and goes only to the host of the last ordinary connection, whose catalog
    /// describes what it reads. Errors: `InvalidRequest` for a refused login; `Unavailable`.
    pub(super) async fn open(address: &Address, is_replication: bool) -> Result<Self> {
        let first = address.current_host.load(Ordering::Relaxed);
        let n_hosts = address.hosts.len();
        let n_attempts = if is_replication { 1 } else { n_hosts };
        let mut errors = Vec::new();
        for index in (first..n_hosts).chain(0..first).take(n_attempts) {
            let host = &address.hosts[index];
            let login = Login {
                address,
                host,
                is_replication,
            };
            match within_ms(address.timeout_ms, Box::pin(login.run())).await {
                Some(Ok(connection)) => {
                    if !is_replication {
                        address.current_host.store(index, Ordering::Relaxed);
                    }
                    return Ok(connection);
                }
                Some(Err(error)) if error.kind() == ErrorKind::Unavailable => errors.push(error),
                Some(Err(error)) => return Err(error),
                None => errors.push(Error::unavailable(format!("no response from {host}"))),
            }
        }
        Err(join_errors(&errors))
    }
}
