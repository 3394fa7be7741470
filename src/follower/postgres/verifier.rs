//! The judgment of a server's certificate, by the rules of libpq. Pure: rustls passes in the time.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, OtherError, RootCertStore, SignatureScheme};

use super::certificate::Certificate;
use crate::error::Error;

type Verdict<T> = std::result::Result<T, rustls::Error>;

#[derive(Debug)]
pub(super) struct Verifier {
    /// `None` if any certificate will do.
    pub(super) trusted: Option<Vec<CertificateDer<'static>>>,
    /// The host that the certificate must name, if any.
    pub(super) host: Option<String>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

fn distrust(reason: impl Into<String>) -> rustls::Error {
    rustls::Error::Other(OtherError(Arc::new(Error::invalid(reason))))
}

fn parse<'a>(encoded: &'a CertificateDer<'_>) -> Verdict<Certificate<'a>> {
    Certificate::parse(encoded).ok_or_else(|| CertificateError::BadEncoding.into())
}

fn check_dates(certificate: &Certificate<'_>, owner: &str, now: UnixTime) -> Verdict<()> {
    let now = UNIX_EPOCH + Duration::from_secs(now.as_secs());
    let now = humantime::format_rfc3339_seconds(now).to_string();
    if now > certificate.not_after {
        Err(distrust(format!(
            "{owner} expired at {}: renew it",
            certificate.not_after
        )))
    } else if now < certificate.not_before {
        Err(distrust(format!(
            "{owner} is not valid before {}: check the clock",
            certificate.not_before
        )))
    } else {
        Ok(())
    }
}

impl Verifier {
    /// Checks that one of `authorities` vouches for the certificate.
    fn check_chain(
        &self,
        certificate: &Certificate<'_>,
        intermediates: &[CertificateDer<'_>],
        authorities: &[Certificate<'_>],
        now: UnixTime,
    ) -> Verdict<()> {
        // rustls takes an authority on trust, whatever its dates.
        let check = |authority: &Certificate<'_>| check_dates(authority, "its authority", now);
        let current = Vec::from_iter(authorities.iter().filter(|one| check(one).is_ok()));
        if current.is_empty() {
            authorities.iter().try_for_each(check)?;
            return Err(distrust(
                "its authority is unknown: name the authority's file in `sslrootcert`",
            ));
        }
        // rustls builds no chain for these two kinds, which `openssl` makes by default.
        if certificate.is_version_1 || certificate.is_authority {
            let is_issuer = |authority: &&Certificate<'_>| {
                !authority.has_name_constraints
                    && certificate.is_issued_by(authority, self.algorithms.all)
            };
            if current.iter().any(is_issuer) {
                return Ok(());
            }
            return Err(distrust(
                "it is of X.509 version 1 or marked as an authority, so its own issuer must be in `sslrootcert`, without name constraints",
            ));
        }
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(current.iter().map(|authority| authority.encoded.into()));
        verify_server_cert_signed_by_trust_anchor(
            &ParsedCertificate::try_from(&CertificateDer::from(certificate.encoded))?,
            &roots,
            intermediates,
            now,
            self.algorithms.all,
        )
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        encoded: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Verdict<ServerCertVerified> {
        let Some(trusted) = &self.trusted else {
            return Ok(ServerCertVerified::assertion());
        };
        let certificate = parse(encoded)?;
        check_dates(&certificate, "it", now)?;
        if !certificate.is_for_servers {
            return Err(distrust("its extended key usage lacks `serverAuth`"));
        }
        if !certificate.is_version_1 {
            // Refuses unknown critical extensions.
            ParsedCertificate::try_from(encoded)?;
        }
        let chain: Vec<_> = intermediates.iter().map(parse).collect::<Verdict<_>>()?;
        let is_an_issuer = |authority: &Certificate<'_>| {
            let mut links = chain.iter().chain([&certificate]);
            authority.is_authority && links.any(|link| link.issuer == authority.subject)
        };
        let authorities = trusted.iter().filter_map(|one| Certificate::parse(one));
        let authorities = Vec::from_iter(authorities.filter(is_an_issuer));
        // PostgreSQL's manual makes a certificate that is its own authority, which no chain accepts.
        if !trusted.contains(encoded) {
            self.check_chain(&certificate, intermediates, &authorities, now)?;
        }
        if let Some(host) = &self.host {
            if !certificate.names_host(host) {
                return Err(distrust(format!(
                    "it is not for the name `{host}`: connect by a name that it has"
                )));
            }
            // rustls applies name constraints only to the names that it would accept itself, so not to a common name.
            if (chain.iter().chain(&authorities)).any(|issuer| issuer.has_name_constraints) {
                verify_server_name(&ParsedCertificate::try_from(encoded)?, server_name)?;
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        encoded: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Verdict<HandshakeSignatureValid> {
        let certificate = parse(encoded)?;
        let is_valid = (self.algorithms.mapping.iter())
            .filter(|(scheme, _)| *scheme == signed.scheme)
            .flat_map(|(_, algorithms)| algorithms.iter())
            .any(|algorithm| certificate.has_signed(*algorithm, message, signed.signature()));
        if is_valid {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        encoded: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Verdict<HandshakeSignatureValid> {
        let key = SubjectPublicKeyInfoDer::from(parse(encoded)?.key_info);
        verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
