//! The operator keys of the settings: SHA-256 digests, compared in constant time.

use sha2::{Digest, Sha256};
use subtle::{Choice, ConditionallySelectable, ConstantTimeEq};

use crate::config::KeyDigest;

/// Length of the digest prefix that identifies a key in logs: enough to distinguish keys, useless as a credential.
const NAME_CHARS: usize = 8;

/// The SHA-256 digest of a secret.
pub(super) fn digest(secret: &str) -> [u8; 32] {
    Sha256::digest(secret.as_bytes()).into()
}

pub(super) fn hex(digest: &[u8; 32]) -> String {
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The digests of the operator keys.
#[derive(Debug)]
pub(super) struct Keyring(pub(super) Vec<KeyDigest>);

impl Keyring {
    /// The name of the key with this digest. Compares every digest in full, so timing does not leak partial matches.
    pub(super) fn find(&self, secret_digest: &[u8; 32]) -> Option<String> {
        let (mut has_match, mut match_idx) = (Choice::from(0), 0_u64);
        for (idx, key) in (0_u64..).zip(&self.0) {
            let is_match = key.sha256.ct_eq(secret_digest);
            match_idx.conditional_assign(&idx, is_match);
            has_match |= is_match;
        }
        let key = self.0.get(usize::try_from(match_idx).ok()?);
        key.filter(|_| has_match.into()).map(key_name)
    }

    pub(super) fn has_name(&self, name: &str) -> bool {
        self.0.iter().any(|key| key_name(key) == name)
    }
}

/// The configured name, else `key-` and the start of the digest.
fn key_name(key: &KeyDigest) -> String {
    key.name
        .clone()
        .unwrap_or_else(|| format!("key-{}", &hex(&key.sha256)[..NAME_CHARS]))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// SHA-256 of `secret`, by `printf secret | sha256sum`.
    const SECRET: &str = "2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b";

    #[test]
    fn keyring_returns_the_key_name_only_for_the_exact_secret() {
        let digests = [format!("ci:{}", hex(&digest("other"))), SECRET.to_owned()];
        let keyring = Keyring(
            digests
                .iter()
                .flat_map(|text| KeyDigest::parse(text))
                .collect(),
        );
        for (secret, name) in [
            ("secret", Some("key-2bb80d53")),
            ("other", Some("ci")),
            ("", None),
            ("secret2", None),
            (SECRET, None),
        ] {
            assert_eq!(keyring.find(&digest(secret)).as_deref(), name, "{secret}");
        }
    }
}
