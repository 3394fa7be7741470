//! The identity of a server among the others of its bucket.
//!
//! Each process makes a key pair and puts the public half into its heartbeat. So the right to call servers is the right to write to
//! the bucket, and there is no secret to configure. A token opens one connection or makes one call, to one receiver, and soon expires.
//! The reply signs the caller's token, so neither is of use to an eavesdropper.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};

use crate::error::{Error, Result};
use crate::fleet::records::parse_id;
use crate::fleet::{ServerId, ServerRecord};
use crate::types::lock::Mutex;
use crate::types::{Clock, Entropy};

/// The most by which a token's time may differ from its receiver's, milliseconds.
const TOKEN_LIFE_MS: i64 = 120_000;

/// A server's id and key.
pub struct Identity {
    /// The id.
    pub id: ServerId,
    key_pair: Ed25519KeyPair,
    clock: Arc<dyn Clock>,
    n_issued: AtomicU64,
    spent_tokens: Mutex<SpentTokens>,
}

/// The accepted tokens that have not expired.
#[derive(Default)]
struct SpentTokens {
    /// The time, number and sender of each.
    tokens: BTreeSet<(i64, u64, ServerId)>,
    /// Earlier tokens are forgotten, and stay expired even if the clock is set back.
    expired_before_ms: i64,
}

impl fmt::Debug for Identity {
    /// Leaves out the key and the tokens.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Identity").field(&self.id).finish()
    }
}

impl Identity {
    /// Makes a new identity. Errors: `Internal`.
    pub fn new(entropy: &dyn Entropy, clock: Arc<dyn Clock>) -> Result<Self> {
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
            clock,
            n_issued: AtomicU64::new(0),
            spent_tokens: Mutex::default(),
        })
    }

    /// The public key, for the heartbeat.
    pub fn public_key(&self) -> String {
        STANDARD.encode(self.key_pair.public_key())
    }

    /// Issues a token that proves this identity to one server, once.
    pub fn token_for(&self, receiver: ServerId) -> String {
        let number = self.n_issued.fetch_add(1, Ordering::Relaxed);
        let claims = format!("{:032x}.{}.{number}", self.id.0, self.clock.now().0);
        format!("{claims}.{}", self.sign(&call_statement(&claims, receiver)))
    }

    /// The server that a token claims to come from.
    pub fn sender_of(token: &str) -> Option<ServerId> {
        parse_id(token.split_once('.')?.0)
    }

    /// Spends a token. Returns whether `sender` has issued it for this server, and it is neither expired nor spent.
    pub fn accept(&self, sender: &ServerRecord, token: &str) -> bool {
        let Some((issued_ms, number)) = self.read_token(sender, token) else {
            return false;
        };
        let now_ms = self.clock.now().0;
        let mut spent = self.spent_tokens.lock();
        while let Some(&(oldest_ms, ..)) = spent.tokens.first()
            && oldest_ms < now_ms - TOKEN_LIFE_MS
        {
            spent.expired_before_ms = oldest_ms + 1;
            spent.tokens.pop_first();
        }
        let earliest_ms = spent.expired_before_ms.max(now_ms - TOKEN_LIFE_MS);
        (earliest_ms..=now_ms + TOKEN_LIFE_MS).contains(&issued_ms)
            && spent.tokens.insert((issued_ms, number, sender.id))
    }

    /// The proof that this server has accepted a token.
    pub fn reply_to(&self, token: &str) -> String {
        self.sign(&reply_statement(token))
    }

    /// Whether `reply` proves that `server` has accepted a token.
    pub fn is_reply_of(server: &ServerRecord, token: &str, reply: &str) -> bool {
        is_signed_by(server, &reply_statement(token), reply)
    }

    /// The time and the number of a token with a valid signature.
    fn read_token(&self, sender: &ServerRecord, token: &str) -> Option<(i64, u64)> {
        let (claims, signature) = token.rsplit_once('.')?;
        let (issued_ms, number) = claims.split_once('.')?.1.split_once('.')?;
        let fields = (issued_ms.parse().ok()?, number.parse().ok()?);
        is_signed_by(sender, &call_statement(claims, self.id), signature).then_some(fields)
    }

    fn sign(&self, statement: &str) -> String {
        STANDARD.encode(self.key_pair.sign(statement.as_bytes()))
    }
}

fn call_statement(claims: &str, receiver: ServerId) -> String {
    format!("elacsym server {claims} to {:032x}", receiver.0)
}

fn reply_statement(token: &str) -> String {
    format!("elacsym reply to {token}")
}

fn is_signed_by(server: &ServerRecord, statement: &str, signature: &str) -> bool {
    let (Ok(key), Ok(signature)) = (
        STANDARD.decode(&server.public_key),
        STANDARD.decode(signature),
    ) else {
        return false;
    };
    let key = UnparsedPublicKey::new(&ED25519, key);
    key.verify(statement.as_bytes(), &signature).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::{ManualClock, SeededEntropy};
    use crate::types::Timestamp;
    use crate::types::role::ServerRole;

    const START: Timestamp = Timestamp(1_700_000_000_000);

    fn servers() -> (Arc<ManualClock>, [Identity; 3]) {
        let clock = Arc::new(ManualClock::new(START));
        let identity =
            |seed| Identity::new(&SeededEntropy::new(seed), clock.clone()).expect("a key");
        let identities = [1, 2, 3].map(identity);
        (clock, identities)
    }

    fn record(identity: &Identity) -> ServerRecord {
        ServerRecord {
            id: identity.id,
            host: "a".into(),
            port: std::num::NonZeroU16::new(1),
            role: ServerRole::All,
            public_key: identity.public_key(),
        }
    }

    #[test]
    fn server_token_is_valid_only_from_its_sender_to_its_receiver() {
        let (_, [sender, receiver, mut other]) = servers();
        let for_other = sender.token_for(other.id);
        other.id = sender.id;
        for token in [
            &*for_other,
            &other.token_for(receiver.id),
            &receiver.token_for(sender.id),
            &sender.reply_to(&receiver.token_for(sender.id)),
            "",
            "...",
        ] {
            assert!(!receiver.accept(&record(&sender), token), "{token}");
        }
        assert!(receiver.accept(&record(&sender), &sender.token_for(receiver.id)));
    }

    #[test]
    fn server_token_is_accepted_once_and_expires() {
        let (clock, [sender, receiver, _]) = servers();
        let accepts = |token: &str| receiver.accept(&record(&sender), token);
        let [first, second, late] = [(); 3].map(|()| sender.token_for(receiver.id));
        assert!(accepts(&second) && accepts(&first));
        clock.advance_ms(10_000);
        assert!(!accepts(&first) && !accepts(&second));
        clock.advance_ms(120_000);
        assert!(!accepts(&late));
        clock.set_now(START);
        assert!(!accepts(&first), "a forgotten token is valid again");
    }

    #[test]
    fn reply_proves_only_the_call_that_it_answers() {
        let (_, [sender, receiver, other]) = servers();
        let [token, next_token] = [(); 2].map(|()| sender.token_for(receiver.id));
        let reply = receiver.reply_to(&token);
        assert!(Identity::is_reply_of(&record(&receiver), &token, &reply));
        assert!(!Identity::is_reply_of(
            &record(&receiver),
            &next_token,
            &reply
        ));
        assert!(!Identity::is_reply_of(&record(&other), &token, &reply));
    }
}
