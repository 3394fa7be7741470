//! Types shared by all layers: names, ids, sequences, values, schemas, limits, time.
//!
//! Must not know: IO, async, HTTP, bytes on disk. Read `schema.rs` first.

pub mod clock;
pub mod condition;
pub mod digest;
pub mod document;
pub mod embedding;
pub mod encryption;
pub mod filter;
pub mod full_text;
pub mod geo;
pub mod id;
pub mod json;
pub mod limits;
pub mod lock;
pub mod map;
pub mod multi_vector;
pub mod nesting;
pub mod numbers;
pub mod operation;
pub mod order_bits;
pub mod policy;
pub mod position;
pub mod quota;
pub mod role;
pub mod schema;
pub mod segment;
pub mod settings;
pub mod system;
pub mod tokens;
pub mod value;
pub mod write;

pub use crate::sequence::{self, Nonce, SegmentId, SlotHash, SlotName, WalSeq};
pub use clock::{Clock, Entropy, Timestamp};
pub use full_text::{Analysis, Factor, FullText, FullTextChange, Language, TextIndexes, Tokenizer};
pub use id::{DocId, IdKind, IdRef, NamespaceId, NamespaceName};
pub use map::{RowMap, RowSet};
pub use schema::{AttrId, AttributeSchema, DistanceMetric, NamespaceSchema};
pub use segment::{AttributeStats, Bound, FooterRef, ObjectRef, Stats};
pub use value::{AttributeType, ScalarType, Value, VectorElement};
