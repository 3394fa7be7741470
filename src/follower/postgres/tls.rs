//! TLS to a database: the files that it needs, and the handshake. `verifier.rs` judges the server's certificate.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use elacsym_store::store::cloud::tls_provider;
use rustls::client::ResolvesClientCert;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::CertifiedKey;
use rustls::{AlertDescription, ClientConfig, SignatureScheme};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::address::{Authorities, Demand, Host, TlsMode, TlsOptions};
use super::certificate::Certificate;
use super::verifier::Verifier;
use crate::error::{Error, Result};

/// The name of PostgreSQL's protocol in ALPN.
const PROTOCOL: &[u8] = b"postgresql";

/// The client's certificate, if it has one.
#[derive(Debug)]
struct Identity {
    key: Option<Arc<CertifiedKey>>,
    was_sent: AtomicBool,
}

impl ResolvesClientCert for Identity {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.was_sent.store(self.key.is_some(), Ordering::Relaxed);
        self.key.clone()
    }

    fn has_certs(&self) -> bool {
        self.key.is_some()
    }
}

/// A file in the user's folder, if it exists.
fn default_file(options: &TlsOptions, name: &str) -> Option<PathBuf> {
    let path = options.user_folder.as_ref()?.join(name);
    path.exists().then_some(path)
}

fn read_certificates(path: &Path, parameter: &str) -> Result<Vec<CertificateDer<'static>>> {
    let certificates = CertificateDer::pem_file_iter(path)
        .and_then(Iterator::collect::<std::result::Result<Vec<_>, _>>);
    match certificates {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        _ => Err(Error::invalid(format!(
            "`{parameter}`: expected a readable file of PEM certificates at `{}`",
            path.display()
        ))),
    }
}

/// The certificates to trust; `None` if the server's is not checked. As in libpq, a file that exists counts in every mode.
fn read_authorities(options: &TlsOptions) -> Result<Option<Vec<CertificateDer<'static>>>> {
    let file = match &options.authorities {
        Authorities::File(path) if options.mode >= TlsMode::Require || path.exists() => {
            Some(path.clone())
        }
        Authorities::Default => default_file(options, "root.crt"),
        Authorities::File(_) | Authorities::System => None,
    };
    let trusted = match (file, options.mode) {
        (Some(path), _) => read_certificates(&path, "sslrootcert")?,
        (None, TlsMode::VerifyFull) => rustls_native_certs::load_native_certs().certs,
        // Anyone can get a certificate from a public authority, so only the name would tell the database.
        (None, TlsMode::VerifyAuthority) => {
            return Err(Error::invalid(
                "`sslmode=verify-ca` needs `sslrootcert`: name the authority's file, or use `verify-full`",
            ));
        }
        (None, _) => return Ok(None),
    };
    if let Some(path) = default_file(options, "root.crl") {
        return Err(Error::invalid(format!(
            "`{}` is not supported: revocation lists are not checked, so run the follower without that file",
            path.display()
        )));
    }
    Ok(Some(trusted))
}

fn read_identity(options: &TlsOptions, provider: &CryptoProvider) -> Result<Option<CertifiedKey>> {
    if options.client_certificate == Demand::Disable {
        return Ok(None);
    }
    let path = options.certificate.clone();
    let Some(path) = path.or_else(|| default_file(options, "postgresql.crt")) else {
        return Ok(None);
    };
    let chain = read_certificates(&path, "sslcert")?;
    let key_path = (options.key.clone())
        .or_else(|| default_file(options, "postgresql.key"))
        .unwrap_or(path);
    let unfit = || {
        Error::invalid(format!(
            "`sslkey`: expected the private key of `sslcert` at `{}`, without a password",
            key_path.display()
        ))
    };
    let bytes = std::fs::read(&key_path).map_err(|error| unfit().with_source(error))?;
    let key = PrivateKeyDer::from_pem_slice(&bytes)
        .or_else(|_| PrivateKeyDer::try_from(bytes))
        .map_err(|_| unfit())?;
    let key = (provider.key_provider.load_private_key(key))
        .map_err(|error| unfit().with_source(error))?;
    // The same check in rustls refuses a certificate of version 1.
    let certificate = Certificate::parse(&chain[0]).ok_or_else(unfit)?;
    if (key.public_key()).is_some_and(|public| *public != *certificate.key_info) {
        return Err(unfit());
    }
    Ok(Some(CertifiedKey::new(chain, key)))
}

/// Whether libpq may well have completed a handshake that has failed: it knows more versions, ciphers and keys, and reads more certificates.
pub(super) fn is_incompatible(error: &io::Error, checks_trust: bool) -> bool {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(_) | rustls::Error::Other(_)) => !checks_trust,
        Some(rustls::Error::AlertReceived(alert)) => matches!(
            alert,
            AlertDescription::HandshakeFailure | AlertDescription::ProtocolVersion
        ),
        cause => matches!(cause, Some(rustls::Error::PeerIncompatible(_))),
    }
}

/// Explains an error of TLS itself, which no retry mends. `None` for a failure of the network.
pub(super) fn explain(host: &Host, error: &io::Error) -> Option<Error> {
    let cause = error.get_ref()?.downcast_ref::<rustls::Error>()?;
    Some(Error::invalid(match cause {
        rustls::Error::Other(reason) => {
            format!("the certificate of {host} is not trusted: {reason}")
        }
        rustls::Error::InvalidCertificate(reason) => {
            format!("the certificate of {host} is not trusted: {reason}: check `sslrootcert`")
        }
        rustls::Error::AlertReceived(AlertDescription::HandshakeFailure) => format!(
            "no TLS to {host}: expected a cipher in common, and a server key of RSA, P-256, P-384 or Ed25519: {cause}"
        ),
        _ => format!("no TLS to {host}: {cause}"),
    }))
}

/// A handshake that is ready to be made.
pub(super) struct Handshake {
    /// Whether the server must have a certificate from a trusted authority.
    pub(super) checks_trust: bool,
    config: ClientConfig,
    identity: Arc<Identity>,
}

/// An encrypted connection.
pub(super) struct Channel {
    pub(super) stream: TlsStream<TcpStream>,
    /// The value that binds a login to the server's certificate, if that has one.
    pub(super) binding: Option<Vec<u8>>,
    pub(super) has_client_certificate: bool,
}

impl Handshake {
    /// Reads the files anew, since certificates are renewed while a follower runs. Errors: `InvalidRequest`.
    pub(super) fn prepare(options: &TlsOptions, host: &Host) -> Result<Self> {
        let provider = tls_provider();
        let verifier = Verifier {
            trusted: read_authorities(options)?,
            host: (options.mode == TlsMode::VerifyFull).then(|| host.name.clone()),
            algorithms: provider.signature_verification_algorithms,
        };
        let checks_trust = verifier.trusted.is_some();
        let identity = Arc::new(Identity {
            key: read_identity(options, &provider)?.map(Arc::new),
            was_sent: AtomicBool::new(false),
        });
        let versions = [
            (3_usize, &rustls::version::TLS13),
            (2, &rustls::version::TLS12),
        ]
        .into_iter()
        .filter(|(minor, _)| options.versions.contains(minor))
        .map(|(_, version)| version);
        let mut config = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&Vec::from_iter(versions))
            .map_err(|error| Error::internal("cannot set up TLS").with_source(error))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_cert_resolver(identity.clone());
        config.enable_sni = options.sends_server_name;
        if options.is_direct {
            config.alpn_protocols = vec![PROTOCOL.to_vec()];
        }
        Ok(Self {
            checks_trust,
            config,
            identity,
        })
    }

    /// Makes the handshake. [`explain`] tells the errors of TLS from those of the network.
    pub(super) async fn perform(self, host: &Host, socket: TcpStream) -> io::Result<Channel> {
        let name = match ServerName::try_from(host.name.clone()) {
            Ok(name) => name,
            Err(_) => socket.peer_addr()?.ip().into(),
        };
        let needs_protocol = !self.config.alpn_protocols.is_empty();
        let connector = TlsConnector::from(Arc::new(self.config));
        let stream = connector.connect(name, socket).await?;
        let session = stream.get_ref().1;
        if needs_protocol && session.alpn_protocol() != Some(PROTOCOL) {
            return Err(io::Error::other(rustls::Error::NoApplicationProtocol));
        }
        let certificate = session.peer_certificates().and_then(<[_]>::first);
        let binding = certificate.and_then(|found| Certificate::parse(found)?.channel_binding());
        Ok(Channel {
            stream,
            binding,
            has_client_certificate: self.identity.was_sent.load(Ordering::Relaxed),
        })
    }
}
