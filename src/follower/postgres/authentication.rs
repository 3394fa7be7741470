//! The proof of the user's identity, by the methods that `require_auth` and `channel_binding` allow.

use bytes::{Buf, Bytes};
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{
    ChannelBinding, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256,
};
use postgres_protocol::message::frontend;

use super::address::{Address, Demand, Host};
use super::connection::Connection;
use super::password;
use crate::error::{Error, Result};

/// The numbers of the server's requests.
const SUCCESS: u32 = 0;
const CLEAR_PASSWORD: u32 = 3;
const MD5_PASSWORD: u32 = 5;
const SASL: u32 = 10;
const SASL_CONTINUE: u32 = 11;
const SASL_FINAL: u32 = 12;

/// The most iterations that `postgres_protocol` computes.
const SCRAM_ITERATIONS_MAX: u32 = 100_000;

/// The protection of a connection.
#[derive(Default)]
pub(super) struct Protection {
    pub(super) is_encrypted: bool,
    pub(super) binding: Option<Vec<u8>>,
    pub(super) has_client_certificate: bool,
}

/// The next step of a login: its number and its data.
async fn next_request(connection: &mut Connection) -> Result<(u32, Bytes)> {
    match connection.receive().await? {
        (b'R', mut body) if body.len() >= 4 => Ok((body.get_u32(), body)),
        _ => Err(Error::invalid(
            "expected the login of PostgreSQL, found another message: check the port",
        )),
    }
}

async fn expect_request(connection: &mut Connection, expected: u32) -> Result<Bytes> {
    let (found, data) = next_request(connection).await?;
    if found != expected {
        return Err(Error::invalid(format!(
            "expected step {expected} of PostgreSQL's login, found step {found}"
        )));
    }
    Ok(data)
}

fn offers(mechanisms: &[u8], name: &str) -> bool {
    let mut names = mechanisms.split(|byte| *byte == 0);
    names.any(|offered| offered == name.as_bytes())
}

fn unbound_login(host: &Host) -> Error {
    Error::invalid(format!(
        "`channel_binding=require`: expected TLS and SCRAM with channel binding from {host}, found another login"
    ))
}

fn choose_mechanism(
    address: &Address,
    host: &Host,
    protection: Protection,
    mechanisms: &[u8],
) -> Result<(&'static str, ChannelBinding)> {
    let is_offered = offers(mechanisms, SCRAM_SHA_256_PLUS);
    if is_offered && !protection.is_encrypted {
        return Err(Error::invalid(format!(
            "{host} offers channel binding without TLS, so something in between has removed the encryption"
        )));
    }
    match (address.channel_binding, protection.binding) {
        (Demand::Prefer | Demand::Require, Some(binding)) if is_offered => Ok((
            SCRAM_SHA_256_PLUS,
            ChannelBinding::tls_server_end_point(binding),
        )),
        (Demand::Require, _) => Err(unbound_login(host)),
        // This lets the server notice that its offer was removed on the way.
        (Demand::Prefer, Some(_)) => Ok((SCRAM_SHA_256, ChannelBinding::unrequested())),
        _ => Ok((SCRAM_SHA_256, ChannelBinding::unsupported())),
    }
}

fn check_iterations(challenge: &[u8], user: &str) -> Result<()> {
    let n_iterations = String::from_utf8_lossy(challenge)
        .split(',')
        .find_map(|part| part.strip_prefix("i=")?.parse::<u32>().ok());
    match n_iterations {
        Some(n_iterations) if n_iterations > SCRAM_ITERATIONS_MAX => Err(Error::invalid(format!(
            "the password of `{user}`: expected at most {SCRAM_ITERATIONS_MAX} iterations of SCRAM, found {n_iterations}: set that password again after SET scram_iterations = {SCRAM_ITERATIONS_MAX}"
        ))),
        _ => Ok(()),
    }
}

async fn exchange_proofs(
    connection: &mut Connection,
    user: &str,
    mechanism: &str,
    mut scram: ScramSha256,
) -> Result<()> {
    let unproved = |error| {
        Error::invalid("PostgreSQL has not proved that it knows the password").with_source(error)
    };
    connection
        .send(|output| frontend::sasl_initial_response(mechanism, scram.message(), output))
        .await?;
    let challenge = expect_request(connection, SASL_CONTINUE).await?;
    check_iterations(&challenge, user)?;
    scram.update(&challenge).map_err(unproved)?;
    connection
        .send(|output| frontend::sasl_response(scram.message(), output))
        .await?;
    let proof = expect_request(connection, SASL_FINAL).await?;
    scram.finish(&proof).map_err(unproved)
}

/// Answers the server until it accepts the user. No password is sent before all demands are met. Errors: `InvalidRequest`; `Unavailable`.
pub(super) async fn authenticate(
    connection: &mut Connection,
    address: &Address,
    host: &Host,
    protection: Protection,
) -> Result<()> {
    let (request, data) = next_request(connection).await?;
    let method = match request {
        SUCCESS => "none",
        CLEAR_PASSWORD => "password",
        MD5_PASSWORD => "md5",
        SASL if offers(&data, SCRAM_SHA_256) || offers(&data, SCRAM_SHA_256_PLUS) => {
            "scram-sha-256"
        }
        _ => {
            return Err(Error::invalid(format!(
                "{host} asks for a login that is not supported, such as GSSAPI or OAuth: allow `scram-sha-256` in pg_hba.conf"
            )));
        }
    };
    if !address.login_methods.contains(&method) {
        return Err(Error::invalid(format!(
            "{host} logs in by the method `{method}`, which `require_auth` does not allow: change pg_hba.conf"
        )));
    }
    if address.channel_binding == Demand::Require && request != SASL {
        return Err(unbound_login(host));
    }
    if address.tls.client_certificate == Demand::Require && !protection.has_client_certificate {
        return Err(Error::invalid(format!(
            "`sslcertmode=require`: expected {host} to ask for the certificate in `sslcert`, found a login without it"
        )));
    }
    match request {
        SUCCESS => return Ok(()),
        SASL => {
            let (mechanism, binding) = choose_mechanism(address, host, protection, &data)?;
            let scram = ScramSha256::new(&password::find(address, host)?, binding);
            exchange_proofs(connection, &address.user, mechanism, scram).await?;
        }
        _ => {
            let mut answer = password::find(address, host)?;
            if request == MD5_PASSWORD {
                let salt = data.first_chunk().copied().unwrap_or_default();
                answer = md5_hash(address.user.as_bytes(), &answer, salt).into_bytes();
            }
            connection
                .send(|output| frontend::password_message(&answer, output))
                .await?;
        }
    }
    expect_request(connection, SUCCESS).await.map(drop)
}
