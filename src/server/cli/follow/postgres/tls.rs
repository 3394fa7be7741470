//! TLS to a database, with as much verification as `sslmode` asks for.

use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use sha2::{Digest, Sha256, Sha384, Sha512};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::address::{Address, TlsMode};
use crate::error::{Error, Result};

type Verdict<T> = std::result::Result<T, rustls::Error>;

#[derive(Debug)]
struct Verifier {
    mode: TlsMode,
    trusted: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Verdict<ServerCertVerified> {
        if self.mode >= TlsMode::VerifyAuthority {
            let parsed = ParsedCertificate::try_from(certificate)?;
            // PostgreSQL's manual makes a certificate that is its own authority, which no chain accepts.
            if !self.trusted.contains(certificate) {
                let mut roots = RootCertStore::empty();
                roots.add_parsable_certificates(self.trusted.iter().cloned());
                verify_server_cert_signed_by_trust_anchor(
                    &parsed,
                    &roots,
                    intermediates,
                    now,
                    self.algorithms.all,
                )?;
            }
            if self.mode == TlsMode::VerifyFull {
                verify_server_name(&parsed, name)?;
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Verdict<HandshakeSignatureValid> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Verdict<HandshakeSignatureValid> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let certificates = CertificateDer::pem_file_iter(path)
        .and_then(Iterator::collect::<std::result::Result<Vec<_>, _>>);
    let certificates = certificates
        .ok()
        .filter(|certificates| !certificates.is_empty());
    certificates.ok_or_else(|| {
        Error::invalid(format!(
            "`{}`: expected a readable file of PEM certificates",
            path.display()
        ))
    })
}

fn configure(address: &Address) -> Result<ClientConfig> {
    let provider = rustls::crypto::ring::default_provider();
    let verifier = Verifier {
        mode: address.tls_mode,
        trusted: match &address.authorities {
            _ if address.tls_mode < TlsMode::VerifyAuthority => Vec::new(),
            Some(path) => read_certificates(path)?,
            // Anyone can get a certificate from a public authority, so only the name would tell the database.
            None if address.tls_mode == TlsMode::VerifyAuthority => {
                return Err(Error::invalid(
                    "`sslmode=verify-ca` needs `sslrootcert`: name the authority's file, or use `verify-full`",
                ));
            }
            None => rustls_native_certs::load_native_certs().certs,
        },
        algorithms: provider.signature_verification_algorithms,
    };
    let builder = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .map_err(|error| Error::internal("cannot set up TLS").with_source(error))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let Some(path) = &address.certificate else {
        return Ok(builder.with_no_client_auth());
    };
    let unfit = || {
        Error::invalid("`sslkey`: expected the private key of `sslcert`, as PEM without a password")
    };
    let key =
        PrivateKeyDer::from_pem_file(address.key.as_ref().unwrap_or(path)).map_err(|_| unfit())?;
    builder
        .with_client_auth_cert(read_certificates(path)?, key)
        .map_err(|_| unfit())
}

/// Makes the handshake. Errors: `InvalidRequest` for a certificate that is not trusted; `Unavailable`.
pub(super) async fn secure(address: &Address, socket: TcpStream) -> Result<TlsStream<TcpStream>> {
    let name = ServerName::try_from(address.host.clone())
        .map_err(|_| Error::invalid(format!("{address}: expected the name of a host")))?;
    let handshake = TlsConnector::from(Arc::new(configure(address)?)).connect(name, socket);
    handshake.await.map_err(|error| {
        let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
        if matches!(cause, Some(rustls::Error::InvalidCertificate(_))) {
            Error::invalid(format!("the certificate of {address} is not trusted: check the host's name and `sslrootcert`")).with_source(error)
        } else {
            Error::unavailable(format!("no TLS to {address}")).with_source(error)
        }
    })
}

/// The value that binds a login to this server: the hash of its certificate, by the function of its signature (RFC 5929).
pub(super) fn channel_binding(stream: &TlsStream<TcpStream>) -> Option<Vec<u8>> {
    /// The identifiers of signatures by RSA and ECDSA, without the last byte, which names the hash.
    const RSA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01";
    const ECDSA: &[u8] = b"\x06\x08\x2a\x86\x48\xce\x3d\x04\x03";
    let certificate = stream.get_ref().1.peer_certificates()?.first()?;
    let has = |start: &[u8], last: u8| {
        certificate
            .windows(start.len() + 1)
            .any(|bytes| bytes.split_last() == Some((&last, start)))
    };
    Some(if has(RSA, 12) || has(ECDSA, 3) {
        Sha384::digest(certificate).to_vec()
    } else if has(RSA, 13) || has(ECDSA, 4) {
        Sha512::digest(certificate).to_vec()
    } else {
        Sha256::digest(certificate).to_vec()
    })
}
