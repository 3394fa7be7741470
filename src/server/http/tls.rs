//! TLS: the server's certificate and the authorities for clients, reloaded when their files change.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, ServerConfig, SignatureScheme};
use sha2::{Digest, Sha256};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::config::TlsSettings;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::runtime::periodic;
use crate::types::lock::Mutex;

/// Interval between reads of the files, milliseconds. Contents are compared, since mounted secrets change by a symbolic link.
const RELOAD_MS: u64 = 1_000;

/// The TLS configuration of a listener.
#[derive(Debug)]
pub struct Tls {
    settings: TlsSettings,
    /// The configuration, and the digest of the files that it was built from.
    config_and_digest: Mutex<(Arc<ServerConfig>, [u8; 32])>,
}

/// The contents of the files.
struct Files {
    cert: Vec<u8>,
    key: Vec<u8>,
    client_ca: Option<Vec<u8>>,
}

impl Tls {
    /// Reads the files; `None` if the settings name none. Errors: `InvalidRequest` naming the setting.
    pub async fn load(settings: &TlsSettings) -> Result<Option<Self>> {
        let Some(files) = Files::read(settings).await? else {
            return Ok(None);
        };
        Ok(Some(Self {
            settings: settings.clone(),
            config_and_digest: Mutex::new((files.config()?, files.digest())),
        }))
    }

    /// Applies changed files to new connections. Errors: as `load`; the earlier configuration then stays.
    pub async fn reload(&self) -> Result<()> {
        let files = Files::read(&self.settings).await?;
        if let Some(files) = files.filter(|files| files.digest() != self.config_and_digest.lock().1)
        {
            *self.config_and_digest.lock() = (files.config()?, files.digest());
            tracing::info!("reloaded the TLS certificates");
        }
        Ok(())
    }

    /// Reloads at an interval, for ever. Cancel safe.
    pub(super) async fn follow(&self) {
        let schedule = periodic::after_pause(RELOAD_MS);
        periodic::repeat(schedule, "keeping the earlier TLS certificates", || {
            self.reload()
        })
        .await;
    }

    /// Builds a client for the other servers from the current files. It shows the same certificate that it expects: servers behind
    /// one name share one, which names none of their addresses. Errors: as `load`.
    pub(super) async fn peer_connector(&self) -> Result<TlsConnector> {
        let files = Files::read(&self.settings)
            .await?
            .ok_or_else(|| Error::internal("TLS has no files"))?;
        let (chain, provider) = (certificates("tls.cert", &files.cert)?, tls_provider());
        let verifier =
            SameCertificate(chain[0].clone(), provider.signature_verification_algorithms);
        let key = files.private_key()?;
        let config = ClientConfig::builder_with_provider(provider.into())
            .with_safe_default_protocol_versions()
            .and_then(|builder| {
                builder
                    .dangerous()
                    .with_custom_certificate_verifier(Arc::new(verifier))
                    .with_client_auth_cert(chain, key)
            })
            .map_err(|error| {
                invalid_setting("tls.key", "cannot be used to call other servers")
                    .with_source(error)
            })?;
        Ok(Arc::new(config).into())
    }

    pub(super) fn acceptor(&self) -> TlsAcceptor {
        Arc::clone(&self.config_and_digest.lock().0).into()
    }
}

impl Files {
    async fn read(settings: &TlsSettings) -> Result<Option<Self>> {
        let (cert, key) = (
            read("tls.cert", &settings.cert).await?,
            read("tls.key", &settings.key).await?,
        );
        let client_ca = read("tls.client_ca", &settings.client_ca).await?;
        Ok(cert.zip(key).map(|(cert, key)| Self {
            cert,
            key,
            client_ca,
        }))
    }

    fn digest(&self) -> [u8; 32] {
        let digest = Sha256::new()
            .chain_update(&self.cert)
            .chain_update(&self.key);
        digest
            .chain_update(self.client_ca.as_deref().unwrap_or_default())
            .finalize()
            .into()
    }

    fn private_key(&self) -> Result<PrivateKeyDer<'static>> {
        // The parser's error could quote a line of the key.
        let key = PrivateKeyDer::from_pem_slice(without_bom(&self.key));
        key.map_err(|_| {
            invalid_setting(
                "tls.key",
                "has no private key: expected unencrypted PEM, beginning with `-----BEGIN`",
            )
        })
    }

    fn config(&self) -> Result<Arc<ServerConfig>> {
        let provider = Arc::new(tls_provider());
        let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions();
        let builder = builder
            .map_err(|error| Error::internal("no TLS version is available").with_source(error))?;
        let builder = match &self.client_ca {
            None => builder.with_no_client_auth(),
            Some(pem) => {
                let mut roots = RootCertStore::empty();
                roots.add_parsable_certificates(certificates("tls.client_ca", pem)?);
                let verifier =
                    WebPkiClientVerifier::builder_with_provider(roots.into(), provider).build();
                builder.with_client_cert_verifier(verifier.map_err(|error| {
                    invalid_setting("tls.client_ca", "has no usable authority").with_source(error)
                })?)
            }
        };
        let key = self.private_key()?;
        let config = builder.with_single_cert(certificates("tls.cert", &self.cert)?, key);
        let mut config = config.map_err(|error| {
            invalid_setting(
                "tls.key",
                "does not fit the first certificate of `tls.cert`",
            )
            .with_source(error)
        })?;
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(Arc::new(config))
    }
}

/// Accepts one certificate, from whoever proves to have its key.
#[derive(Debug)]
struct SameCertificate(CertificateDer<'static>, WebPkiSupportedAlgorithms);

impl ServerCertVerifier for SameCertificate {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if *certificate != self.0 {
            return Err(rustls::Error::General(
                "expected the same certificate as in `tls.cert`".into(),
            ));
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls12_signature(message, certificate, signature, &self.1)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls13_signature(message, certificate, signature, &self.1)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.1.supported_schemes()
    }
}

async fn read(setting: &str, path: &Option<String>) -> Result<Option<Vec<u8>>> {
    let Some(path) = path else {
        return Ok(None);
    };
    if path.contains("-----BEGIN") {
        return Err(invalid_setting(
            setting,
            "holds PEM text: expected the path of a file",
        ));
    }
    let bytes = tokio::fs::read(path).await;
    bytes.map(Some).map_err(|error| {
        invalid_setting(setting, &format!("names `{path}`, which cannot be read"))
            .with_source(error)
    })
}

#[expect(
    deprecated,
    reason = "the provider with post-quantum key exchange is a second, large library of cryptography"
)]
fn tls_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

fn certificates(setting: &str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>> {
    let chain = CertificateDer::pem_slice_iter(without_bom(pem)).collect::<Result<Vec<_>, _>>();
    let chain = chain.ok().filter(|chain| !chain.is_empty());
    chain.ok_or_else(|| {
        invalid_setting(
            setting,
            "has no certificate: expected PEM, beginning with `-----BEGIN CERTIFICATE-----`",
        )
    })
}

fn without_bom(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes)
}

fn invalid_setting(setting: &str, problem: &str) -> Error {
    Error::new(
        ErrorKind::InvalidRequest,
        Code::InvalidConfig,
        format!("`{setting}` {problem}"),
    )
}
