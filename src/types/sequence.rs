//! Positions in a namespace's log: newtypes with no arithmetic between kinds.

use std::fmt;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The dense number of an entry in a namespace's WAL; the first slot is 1, 0 is the state before it.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct WalSeq(pub u64);

impl WalSeq {
    /// The sequence that follows.
    #[must_use]
    pub fn next(self) -> Self {
        // Saturates: numbers read from corrupt objects must not overflow.
        Self(self.0.saturating_add(1))
    }
}

impl fmt::Display for WalSeq {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The location of a slot: its block and index within the block. Determined by the preceding state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SlotName {
    /// Block number, from 0.
    pub block: u64,
    /// Index in the block, from 0.
    pub idx: u32,
}

impl SlotName {
    /// The head of the block: the slot whose nonce anchors everything after it.
    #[must_use]
    pub fn head(self) -> Self {
        Self {
            block: self.block,
            idx: 0,
        }
    }
}

impl fmt::Display for SlotName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.block, self.idx)
    }
}

/// 128 random bits, fresh in every create request: identifies the request that wrote a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Nonce(#[serde(with = "hex16")] pub u128);

impl fmt::Display for Nonce {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// The BLAKE3 hash of a slot. The next slot records it, which makes the log tamper-evident.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SlotHash(pub [u8; 32]);

impl fmt::Display for SlotHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for SlotHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SlotHash({self})")
    }
}

impl Serialize for SlotHash {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for SlotHash {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        let text = <std::borrow::Cow<'de, str>>::deserialize(input)?;
        let invalid = || D::Error::custom("expected 64 hexadecimal digits");
        let (digits, rest) = text.as_bytes().as_chunks::<2>();
        let mut hash = [0; 32];
        if digits.len() != hash.len() || !rest.is_empty() {
            return Err(invalid());
        }
        for (byte, digits) in hash.iter_mut().zip(digits) {
            let digits = std::str::from_utf8(digits).map_err(D::Error::custom)?;
            *byte = u8::from_str_radix(digits, 16).map_err(|_| invalid())?;
        }
        Ok(Self(hash))
    }
}

/// A segment's id: the claim that authorised its upload and an index within that claim. Never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SegmentId {
    /// The claim.
    pub claim: WalSeq,
    /// Index within the claim, from 0.
    pub n: u32,
}

impl fmt::Display for SegmentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.claim, self.n)
    }
}

/// 128-bit numbers as 32 hexadecimal digits: JSON numbers cannot hold them.
pub mod hex16 {
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    /// Writes the number as 32 hexadecimal digits.
    pub fn serialize<S: Serializer>(value: &u128, out: S) -> Result<S::Ok, S::Error> {
        out.serialize_str(&format!("{value:032x}"))
    }

    /// Reads a number from exactly 32 hexadecimal digits.
    pub fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<u128, D::Error> {
        let text = <std::borrow::Cow<'de, str>>::deserialize(input)?;
        if text.len() != 32 {
            return Err(D::Error::custom(format!(
                "expected 32 hexadecimal digits, found {} characters",
                text.len()
            )));
        }
        u128::from_str_radix(&text, 16).map_err(D::Error::custom)
    }
}
