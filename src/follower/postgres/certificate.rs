//! The fields of an X.509 certificate that libpq judges. Pure.
//!
//! The parser of rustls shows neither the dates nor the common name, and refuses version 1, which the commands in PostgreSQL's manual make.

use std::net::IpAddr;

use rustls::pki_types::SignatureVerificationAlgorithm;
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};

/// The tags of DER.
const BOOLEAN: u8 = 0x01;
const UTC_TIME: u8 = 0x17;
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;
const DNS_NAME: u8 = 0x82;
const IP_ADDRESS: u8 = 0x87;

/// Object identifiers.
const COMMON_NAME: &[u8] = b"\x55\x04\x03";
const KEY_USAGE: &[u8] = b"\x55\x1d\x0f";
const ALTERNATIVE_NAMES: &[u8] = b"\x55\x1d\x11";
const BASIC_CONSTRAINTS: &[u8] = b"\x55\x1d\x13";
const NAME_CONSTRAINTS: &[u8] = b"\x55\x1d\x1e";
const EXTENDED_KEY_USAGE: &[u8] = b"\x55\x1d\x25";
const SERVER_AUTHENTICATION: &[u8] = b"\x2b\x06\x01\x05\x05\x07\x03\x01";
/// Object identifiers without their last byte, which names a hash.
const RSA_SIGNATURE: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x01";
const ECDSA_SIGNATURE: &[u8] = b"\x2a\x86\x48\xce\x3d\x04\x03";
const SHA_2: &[u8] = b"\x60\x86\x48\x01\x65\x03\x04\x02";

#[derive(Clone, Copy)]
struct Element<'a> {
    tag: u8,
    contents: &'a [u8],
    /// With the tag and the length.
    encoded: &'a [u8],
}

/// Splits DER into its elements. `None` if it is malformed.
fn elements(mut bytes: &[u8]) -> Option<Vec<Element<'_>>> {
    let mut found = Vec::new();
    while !bytes.is_empty() {
        let (&[tag, first], rest) = bytes.split_first_chunk()?;
        let (length, rest) = match first {
            0..=0x7f => (usize::from(first), rest),
            0x81..=0x83 => {
                let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
                let append = |length: usize, digit: &u8| (length << 8) | usize::from(*digit);
                (digits.iter().fold(0, append), rest)
            }
            _ => return None,
        };
        let (contents, rest) = rest.split_at_checked(length)?;
        found.push(Element {
            tag,
            contents,
            encoded: &bytes[..bytes.len() - rest.len()],
        });
        bytes = rest;
    }
    Some(found)
}

fn exactly<const N: usize>(bytes: &[u8]) -> Option<[Element<'_>; N]> {
    elements(bytes)?.try_into().ok()
}

/// The elements inside the only element of `bytes`.
fn children(bytes: &[u8]) -> Option<Vec<Element<'_>>> {
    let [parent] = exactly(bytes)?;
    elements(parent.contents)
}

/// Converts a time to RFC 3339, whose texts are ordered as their times are.
fn read_time(time: Element<'_>) -> Option<String> {
    let digits = std::str::from_utf8(time.contents.strip_suffix(b"Z")?).ok()?;
    let century = match time.tag {
        UTC_TIME if digits < "50" => "20",
        UTC_TIME => "19",
        _ => "",
    };
    let mut text = format!("{century}{digits}Z");
    if text.len() != 15 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    for (index, separator) in [(12, ':'), (10, ':'), (8, 'T'), (6, '-'), (4, '-')] {
        text.insert(index, separator);
    }
    Some(text)
}

fn read_common_name(subject: &[u8]) -> Option<&[u8]> {
    let attributes = elements(subject)?
        .into_iter()
        .filter_map(|set| elements(set.contents));
    attributes.flatten().find_map(|attribute| {
        let [kind, value] = exactly(attribute.contents)?;
        (kind.contents == COMMON_NAME).then_some(value.contents)
    })
}

/// Compares names as libpq does: `*.` stands for exactly one label.
fn matches_name(pattern: &[u8], host: &str) -> bool {
    match (pattern.strip_prefix(b"*."), host.split_once('.')) {
        (Some(domain), Some((label, host_domain))) => {
            !label.is_empty()
                && !domain.is_empty()
                && domain.eq_ignore_ascii_case(host_domain.as_bytes())
        }
        _ => pattern.eq_ignore_ascii_case(host.as_bytes()),
    }
}

pub(super) struct Certificate<'a> {
    pub(super) encoded: &'a [u8],
    signed_part: &'a [u8],
    signature_algorithm: &'a [u8],
    signature: &'a [u8],
    pub(super) is_version_1: bool,
    pub(super) issuer: &'a [u8],
    pub(super) subject: &'a [u8],
    /// The first and the last second of the validity, in RFC 3339.
    pub(super) not_before: String,
    pub(super) not_after: String,
    /// The key with its algorithm, as `SubjectPublicKeyInfo`.
    pub(super) key_info: &'a [u8],
    key_algorithm: &'a [u8],
    key: &'a [u8],
    alternative_names: Vec<Element<'a>>,
    /// Whether the key may sign other certificates.
    pub(super) is_authority: bool,
    pub(super) has_name_constraints: bool,
    /// Whether the extended key usage, if there is one, includes `serverAuth`.
    pub(super) is_for_servers: bool,
}

impl<'a> Certificate<'a> {
    /// Reads DER. `None` if it is malformed.
    pub(super) fn parse(encoded: &'a [u8]) -> Option<Self> {
        let [signed_part, algorithm, signature]: [Element<'_>; 3] =
            children(encoded)?.try_into().ok()?;
        let fields = elements(signed_part.contents)?;
        let is_version_1 = fields.first()?.tag != VERSION;
        let (&[_serial, _algorithm, issuer, validity, subject, key_info], optional_fields) =
            fields[usize::from(!is_version_1)..].split_first_chunk()?;
        let [not_before, not_after] = exactly(validity.contents)?;
        let [key_algorithm, key] = exactly(key_info.contents)?;
        let mut extensions = Vec::new();
        if let Some(list) = optional_fields.iter().find(|field| field.tag == EXTENSIONS) {
            for extension in children(list.contents)? {
                let parts = elements(extension.contents)?;
                extensions.push((parts.first()?.contents, parts.last()?.contents));
            }
        }
        if is_version_1 && !optional_fields.is_empty() {
            return None;
        }
        let extension = |wanted: &[u8]| {
            let found = extensions.iter().find(|(id, _)| *id == wanted);
            found.map(|(_, value)| *value)
        };
        let is_authority = match extension(BASIC_CONSTRAINTS) {
            Some(value) => (children(value)?.first())
                .is_some_and(|flag| flag.tag == BOOLEAN && flag.contents != [0]),
            // As OpenSSL has it for old roots. The bit is `keyCertSign`.
            None => {
                let usage = extension(KEY_USAGE).and_then(|value| value.get(3));
                issuer.contents == subject.contents
                    && (is_version_1 || usage.is_some_and(|bits| bits & 0x04 != 0))
            }
        };
        let is_for_servers = match extension(EXTENDED_KEY_USAGE) {
            Some(value) => {
                (children(value)?.iter()).any(|purpose| purpose.contents == SERVER_AUTHENTICATION)
            }
            None => true,
        };
        Some(Self {
            encoded,
            signed_part: signed_part.encoded,
            signature_algorithm: algorithm.contents,
            signature: signature.contents.strip_prefix(&[0])?,
            is_version_1,
            issuer: issuer.contents,
            subject: subject.contents,
            not_before: read_time(not_before)?,
            not_after: read_time(not_after)?,
            key_info: key_info.encoded,
            key_algorithm: key_algorithm.contents,
            key: key.contents.strip_prefix(&[0])?,
            alternative_names: extension(ALTERNATIVE_NAMES).map_or(Some(Vec::new()), children)?,
            is_authority,
            has_name_constraints: extension(NAME_CONSTRAINTS).is_some(),
            is_for_servers,
        })
    }

    /// Whether the certificate's key has made this signature.
    pub(super) fn has_signed(
        &self,
        algorithm: &dyn SignatureVerificationAlgorithm,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        *algorithm.public_key_alg_id() == *self.key_algorithm
            && algorithm
                .verify_signature(self.key, message, signature)
                .is_ok()
    }

    pub(super) fn is_issued_by(
        &self,
        authority: &Certificate<'_>,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> bool {
        self.issuer == authority.subject
            && algorithms.iter().any(|algorithm| {
                *algorithm.signature_alg_id() == *self.signature_algorithm
                    && authority.has_signed(*algorithm, self.signed_part, self.signature)
            })
    }

    /// Whether the certificate is for this host by libpq's rules: the common name counts unless an alternative name is of the host's kind.
    pub(super) fn names_host(&self, host: &str) -> bool {
        let ip = host.parse::<IpAddr>().ok().map(|ip| match ip {
            IpAddr::V4(ip) => ip.octets().to_vec(),
            IpAddr::V6(ip) => ip.octets().to_vec(),
        });
        let is_match = |name: &Element<'_>| match name.tag {
            DNS_NAME => matches_name(name.contents, host),
            IP_ADDRESS => ip.as_deref() == Some(name.contents),
            _ => false,
        };
        let host_tag = if ip.is_some() { IP_ADDRESS } else { DNS_NAME };
        let names = &self.alternative_names;
        names.iter().any(is_match)
            || (names.iter().all(|name| name.tag != host_tag)
                && read_common_name(self.subject).is_some_and(|name| matches_name(name, host)))
    }

    /// The value that binds a login to this certificate: its hash, by the function of its signature (RFC 5929). `None` if the
    /// signature names no function, as with Ed25519.
    pub(super) fn channel_binding(&self) -> Option<Vec<u8>> {
        let parts = elements(self.signature_algorithm)?;
        let (last_byte, family) = parts.first()?.contents.split_last()?;
        let n_bits = match (family, last_byte) {
            (RSA_SIGNATURE, 14) | (ECDSA_SIGNATURE, 1) => 224,
            // SHA-256 stands in for MD5 and SHA-1.
            (RSA_SIGNATURE, 4 | 5 | 11) | (ECDSA_SIGNATURE, 2) => 256,
            (RSA_SIGNATURE, 12) | (ECDSA_SIGNATURE, 3) => 384,
            (RSA_SIGNATURE, 13) | (ECDSA_SIGNATURE, 4) => 512,
            // RSA-PSS names its hash in the first parameter.
            (RSA_SIGNATURE, 10) => {
                let parameters = elements(parts.get(1)?.contents)?;
                let hash = children(parameters.first()?.contents)?;
                match hash.first()?.contents.split_last()? {
                    (1, SHA_2) => 256,
                    (2, SHA_2) => 384,
                    (3, SHA_2) => 512,
                    _ => return None,
                }
            }
            _ => return None,
        };
        Some(match n_bits {
            224 => Sha224::digest(self.encoded).to_vec(),
            256 => Sha256::digest(self.encoded).to_vec(),
            384 => Sha384::digest(self.encoded).to_vec(),
            _ => Sha512::digest(self.encoded).to_vec(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_certificate_causes_no_panic() {
        let made = rcgen::generate_simple_self_signed(["db.test".to_owned()]).expect("a key");
        let intact = made.cert.der().to_vec();
        assert!(Certificate::parse(&intact).is_some_and(|found| found.names_host("db.test")));
        for index in 0..intact.len() {
            assert!(Certificate::parse(&intact[..index]).is_none());
            for byte in [0, 1, 0x7f, 0x81, 0x83, 0xa0, 0xff] {
                let mut damaged = intact.clone();
                damaged[index] = byte;
                if let Some(certificate) = Certificate::parse(&damaged) {
                    assert!(!certificate.names_host("other.test"));
                    certificate.channel_binding();
                }
            }
        }
    }
}
