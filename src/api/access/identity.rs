//! The identity of a server among the others of its bucket.
//!
//! Each process makes a key pair and puts the public half into its heartbeat. So the right to call servers is the right to write to
//! the bucket, and there is no secret to configure. A token names its receiver, and is useless with any other.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use subtle::ConstantTimeEq;

use crate::error::{Error, Result};
use crate::fleet::records::parse_id;
use crate::fleet::{ServerId, ServerRecord};
use crate::types::Entropy;
use crate::types::lock::Mutex;

/// Tokens that are remembered, since a signature costs as much as a call.
const TOKENS_MAX: usize = 4_096;

type Tokens = Mutex<BTreeMap<ServerId, Arc<str>>>;

/// A server's id and key.
pub struct Identity {
    /// The id.
    pub id: ServerId,
    key_pair: Ed25519KeyPair,
    issued_tokens: Tokens,
    verified_tokens: Tokens,
}

impl fmt::Debug for Identity {
    /// Leaves out the key and the tokens.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Identity").field(&self.id).finish()
    }
}

impl Identity {
    /// Makes a new identity. Errors: `Internal`.
    pub fn new(entropy: &dyn Entropy) -> Result<Self> {
        let seed = [
            entropy.next_u128().to_le_bytes(),
            entropy.next_u128().to_le_bytes(),
        ];
        let key_pair = Ed25519KeyPair::from_seed_unchecked(seed.as_flattened());
        Ok(Self {
            id: ServerId(entropy.next_u128()),
            key_pair: key_pair.map_err(|error| {
                Error::internal(format!("cannot make the server's key: {error}"))
            })?,
            issued_tokens: Tokens::default(),
            verified_tokens: Tokens::default(),
        })
    }

    /// The public key, for the heartbeat.
    pub fn public_key(&self) -> String {
        STANDARD.encode(self.key_pair.public_key())
    }

    /// The token that proves this identity to one server.
    pub fn token_for(&self, receiver: ServerId) -> Arc<str> {
        if let Some(token) = self.issued_tokens.lock().get(&receiver) {
            return Arc::clone(token);
        }
        let signature = STANDARD.encode(self.key_pair.sign(&statement(self.id, receiver)));
        let token: Arc<str> = format!("{:032x}.{signature}", self.id.0).into();
        remember(&self.issued_tokens, receiver, Arc::clone(&token));
        token
    }

    /// The server that a token claims to come from.
    pub fn sender_of(token: &str) -> Option<ServerId> {
        parse_id(token.split_once('.')?.0)
    }

    /// Whether `sender` has issued a token for this server.
    pub fn verify(&self, sender: &ServerRecord, token: &str) -> bool {
        if let Some(verified) = self.verified_tokens.lock().get(&sender.id) {
            return verified.as_bytes().ct_eq(token.as_bytes()).into();
        }
        let signature = token
            .strip_prefix(&format!("{:032x}.", sender.id.0))
            .and_then(|text| STANDARD.decode(text).ok());
        let is_valid = signature
            .zip(STANDARD.decode(&sender.public_key).ok())
            .is_some_and(|(signature, key)| {
                UnparsedPublicKey::new(&ED25519, key)
                    .verify(&statement(sender.id, self.id), &signature)
                    .is_ok()
            });
        if is_valid {
            remember(&self.verified_tokens, sender.id, token.into());
        }
        is_valid
    }
}

fn statement(sender: ServerId, receiver: ServerId) -> Vec<u8> {
    format!("elacsym server {:032x} to {:032x}", sender.0, receiver.0).into_bytes()
}

fn remember(tokens: &Tokens, server: ServerId, token: Arc<str>) {
    let mut tokens = tokens.lock();
    if tokens.len() >= TOKENS_MAX {
        tokens.clear();
    }
    tokens.insert(server, token);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::SeededEntropy;
    use crate::types::role::ServerRole;

    #[test]
    fn server_token_is_valid_only_from_its_sender_to_its_receiver() {
        let [sender, receiver, mut other] =
            [1, 2, 3].map(|seed| Identity::new(&SeededEntropy::new(seed)).expect("a key"));
        let record = ServerRecord {
            id: sender.id,
            host: "a".into(),
            port: std::num::NonZeroU16::new(1),
            role: ServerRole::All,
            public_key: sender.public_key(),
        };
        let for_other = sender.token_for(other.id);
        other.id = sender.id;
        // The second round finds the valid token remembered.
        for _ in 0..2 {
            for token in [
                &*for_other,
                &other.token_for(receiver.id),
                &receiver.token_for(sender.id),
                "",
                ".",
            ] {
                assert!(!receiver.verify(&record, token), "{token}");
            }
            assert!(receiver.verify(&record, &sender.token_for(receiver.id)));
        }
    }
}
