//! The table of goldens: one line per object.

use std::sync::Arc;

use bytes::Bytes;
use elacsym_engine::error::Result;
use elacsym_engine::format::access::NamespaceLimit;
use elacsym_engine::format::live;
use elacsym_engine::format::record::{
    self, Genesis, Hint, Marker, NameRecord, Record, StoreRecord,
};
use elacsym_engine::format::segment::Footer;
use elacsym_engine::format::wal::{self, Slot};
use elacsym_engine::format::{deletions, dirty, frame, manifest};
use elacsym_engine::lsm::State;
use elacsym_engine::types::AttributeSchema;
use elacsym_engine::types::SlotHash;
use elacsym_engine::types::embedding::{Backfill, Embedding};
use elacsym_engine::types::encryption::EncryptionKey;
use elacsym_engine::types::multi_vector::MultiVector;

use super::{access, load, segment, values, vector_index};

/// A stored object of version 1.
pub(crate) struct Golden {
    /// Directory under `tests/golden/`.
    pub(crate) object: &'static str,
    /// Header length.
    pub(crate) header_bytes: usize,
    /// Offset of the format level in the header.
    pub(crate) level_at: usize,
    /// Whether the encoding is byte-stable; false if it uses zstd.
    pub(crate) canonical: bool,
    /// Encodes the expected value.
    pub(crate) encode: fn() -> Vec<u8>,
    /// Decodes and compares with the expected value.
    pub(crate) decodes: fn(&[u8]) -> Result<bool>,
}

/// Offset of the flags in both headers.
pub(crate) const FLAGS_AT: usize = 12;
/// Offset of the entry kind in a slot header.
pub(crate) const SLOT_KIND_AT: usize = 10;

pub(crate) const GOLDENS: &[Golden] = &[
    enveloped(
        "store",
        || record::encode(&values::store()),
        |bytes| Ok(decode::<StoreRecord>("STORE", bytes)? == values::store()),
    ),
    enveloped(
        "store-level",
        || record::encode(&values::store().at_level(live::LEVEL)),
        |bytes| Ok(decode::<StoreRecord>("STORE", bytes)? == values::store().at_level(live::LEVEL)),
    ),
    enveloped(
        "name",
        || record::encode(&values::name()),
        |bytes| Ok(decode::<NameRecord>("names/golden!/00000001", bytes)? == values::name()),
    ),
    enveloped(
        "name-restored",
        || record::encode(&values::name_restored()),
        |bytes| {
            Ok(decode::<NameRecord>("names/golden!/00000003", bytes)? == values::name_restored())
        },
    ),
    enveloped(
        "genesis",
        || record::encode(&values::genesis()),
        |bytes| Ok(decode::<Genesis>("genesis", bytes)? == values::genesis()),
    ),
    enveloped(
        "genesis-encrypted",
        || record::encode(&encrypted_genesis()),
        |bytes| Ok(decode::<Genesis>("genesis", bytes)? == encrypted_genesis()),
    ),
    enveloped(
        "checkpoint-erasure",
        || record::encode(&access::checkpoint_with_erasure()),
        |bytes| Ok(access::checkpoint_with_erasure() == decode("checkpoint-erasure", bytes)?),
    ),
    enveloped(
        "hint",
        || record::encode(&values::hint()),
        |bytes| Ok(decode::<Hint>("names/golden!/~hint", bytes)? == values::hint()),
    ),
    enveloped(
        "dirty",
        || dirty::encode(&values::dirty()),
        |bytes| Ok(dirty::decode("dirty", bytes)? == values::dirty()),
    ),
    enveloped(
        "access-put-key",
        || record::encode(&access::entries()[0]),
        |bytes| Ok(access::entries()[0] == decode("access-put-key", bytes)?),
    ),
    enveloped(
        "access-remove-key",
        || record::encode(&access::entries()[1]),
        |bytes| Ok(access::entries()[1] == decode("access-remove-key", bytes)?),
    ),
    enveloped(
        "access-put-tenant",
        || record::encode(&access::entries()[2]),
        |bytes| Ok(access::entries()[2] == decode("access-put-tenant", bytes)?),
    ),
    enveloped(
        "access-remove-tenant",
        || record::encode(&access::entries()[3]),
        |bytes| Ok(access::entries()[3] == decode("access-remove-tenant", bytes)?),
    ),
    enveloped(
        "checkpoint",
        || record::encode(&access::checkpoint()),
        |bytes| Ok(access::checkpoint() == decode("checkpoint", bytes)?),
    ),
    enveloped(
        "access-tokens",
        || record::encode(&access::entry_with_tokens()),
        |bytes| Ok(access::entry_with_tokens() == decode("access-tokens", bytes)?),
    ),
    enveloped(
        "checkpoint-tokens",
        || record::encode(&access::checkpoint_with_tokens()),
        |bytes| Ok(access::checkpoint_with_tokens() == decode("checkpoint-tokens", bytes)?),
    ),
    enveloped(
        "access-put-alias",
        || record::encode(&access::alias_entries()[0]),
        |bytes| Ok(access::alias_entries()[0] == decode("access-put-alias", bytes)?),
    ),
    enveloped(
        "access-remove-alias",
        || record::encode(&access::alias_entries()[1]),
        |bytes| Ok(access::alias_entries()[1] == decode("access-remove-alias", bytes)?),
    ),
    enveloped(
        "checkpoint-aliases",
        || record::encode(&access::checkpoint_with_aliases()),
        |bytes| Ok(access::checkpoint_with_aliases() == decode("checkpoint-aliases", bytes)?),
    ),
    enveloped(
        "creator-max",
        || record::encode(&access::creator(NamespaceLimit::Max(10))),
        |bytes| Ok(access::creator(NamespaceLimit::Max(10)) == decode("creator-max", bytes)?),
    ),
    enveloped(
        "creator-default",
        || record::encode(&access::creator(NamespaceLimit::Default)),
        |bytes| Ok(access::creator(NamespaceLimit::Default) == decode("creator-default", bytes)?),
    ),
    enveloped(
        "creator-unlimited",
        || record::encode(&access::creator(NamespaceLimit::Unlimited)),
        |bytes| {
            Ok(access::creator(NamespaceLimit::Unlimited) == decode("creator-unlimited", bytes)?)
        },
    ),
    enveloped(
        "usage",
        || record::encode(&access::usage()),
        |bytes| Ok(access::usage() == decode("usage", bytes)?),
    ),
    enveloped(
        "usage-models",
        || record::encode(&access::usage_of_models()),
        |bytes| Ok(access::usage_of_models() == decode("usage", bytes)?),
    ),
    enveloped(
        "marker",
        || record::encode(&values::marker()),
        |bytes| Ok(decode::<Marker>("marker", bytes)? == values::marker()),
    ),
    enveloped(
        "manifest",
        || manifest::encode(&values::state()),
        |bytes| {
            let state = values::state();
            Ok(manifest::decode("manifest", Some(state.seq), bytes)? == state)
        },
    ),
    enveloped(
        "manifest-segments",
        || manifest::encode(&values::state_with_segments()),
        |bytes| {
            let state = values::state_with_segments();
            Ok(manifest::decode("manifest", Some(state.seq), bytes)? == state)
        },
    ),
    enveloped(
        "manifest-merging",
        || manifest::encode(&values::state_merging()),
        |bytes| {
            let state = values::state_merging();
            Ok(manifest::decode("manifest", Some(state.seq), bytes)? == state)
        },
    ),
    enveloped(
        "manifest-text",
        || manifest::encode(&values::state_with_text()),
        |bytes| {
            let state = values::state_with_text();
            Ok(manifest::decode("manifest", Some(state.seq), bytes)? == state)
        },
    ),
    enveloped(
        "manifest-restored",
        || manifest::encode(&values::state_restored()),
        |bytes| {
            let state = values::state_restored();
            Ok(manifest::decode("manifest", Some(state.seq), bytes)? == state)
        },
    ),
    enveloped(
        "manifest-linked",
        || manifest::encode(&values::state_linked()),
        |bytes| {
            let state = values::state_linked();
            Ok(manifest::decode("manifest", Some(state.seq), bytes)? == state)
        },
    ),
    enveloped(
        "manifest-optional-vector",
        || manifest::encode(&state_with_optional_vector()),
        |bytes| {
            let state = state_with_optional_vector();
            Ok(manifest::decode("manifest", Some(state.seq), bytes)? == state)
        },
    ),
    enveloped(
        "manifest-embedding",
        || manifest::encode(&state_with_embedding()),
        |bytes| {
            let state = state_with_embedding();
            Ok(manifest::decode("manifest", Some(state.seq), bytes)? == state)
        },
    ),
    enveloped(
        "manifest-backfill",
        || manifest::encode(&state_with_backfill_and_multi_vector()),
        |bytes| {
            let state = state_with_backfill_and_multi_vector();
            Ok(manifest::decode("manifest", Some(state.seq), bytes)? == state)
        },
    ),
    enveloped(
        "manifest-vector-index",
        || manifest::encode(&vector_index::state()),
        |bytes| {
            let state = vector_index::state();
            Ok(manifest::decode("manifest", Some(state.seq), bytes)? == state)
        },
    ),
    enveloped(
        "manifest-load",
        || manifest::encode(&load::state()),
        |bytes| {
            let state = load::state();
            Ok(manifest::decode("manifest", Some(state.seq), bytes)? == state)
        },
    ),
    enveloped("row-map", vector_index::row_map, vector_index::is_row_map),
    enveloped(
        "deletions",
        || deletions::seal(&values::bitmap()),
        |bytes| {
            let rows = deletions::decode("dvs", deletions::open("dvs", bytes)?, 70_001, 3)?;
            Ok(rows.into_iter().collect::<Vec<_>>() == [1, 5, 70_000])
        },
    ),
    Golden {
        // The embedded Parquet footer depends on zstd's output.
        canonical: false,
        ..enveloped(
            "segment-footer",
            || segment::footer_of(&segment::sealed()).to_vec(),
            |bytes| Ok(segment::is_expected(&Footer::decode("idx", bytes)?)),
        )
    },
    slot(
        "slot-init",
        true,
        || encode_slot(&values::init_slot()),
        |bytes| decode_slot(bytes, &values::init_slot()),
    ),
    slot(
        "slot-write",
        false,
        || encode_slot(&values::write_slot()),
        |bytes| decode_slot(bytes, &values::write_slot()),
    ),
    slot(
        "slot-claim",
        true,
        || encode_slot(&values::claim_slot()),
        |bytes| decode_slot(bytes, &values::claim_slot()),
    ),
    slot(
        "slot-flush",
        false,
        || encode_slot(&values::flush_slot()),
        |bytes| decode_slot(bytes, &values::flush_slot()),
    ),
    slot(
        "slot-claim-merge",
        true,
        || encode_slot(&values::merge_claim_slot()),
        |bytes| decode_slot(bytes, &values::merge_claim_slot()),
    ),
    slot(
        "slot-compact",
        false,
        || encode_slot(&values::compact_slot()),
        |bytes| decode_slot(bytes, &values::compact_slot()),
    ),
    slot(
        "slot-index-build",
        false,
        || encode_slot(&values::index_build_slot()),
        |bytes| decode_slot(bytes, &values::index_build_slot()),
    ),
    slot(
        "slot-truncate",
        true,
        || encode_slot(&values::truncate_slot()),
        |bytes| decode_slot(bytes, &values::truncate_slot()),
    ),
    slot(
        "slot-configure",
        true,
        || encode_slot(&values::configure_slot()),
        |bytes| decode_slot(bytes, &values::configure_slot()),
    ),
    slot(
        "slot-drop",
        true,
        || encode_slot(&values::drop_slot()),
        |bytes| decode_slot(bytes, &values::drop_slot()),
    ),
    slot(
        "slot-undrop",
        true,
        || encode_slot(&values::undrop_slot()),
        |bytes| decode_slot(bytes, &values::undrop_slot()),
    ),
    slot(
        "slot-linked",
        false,
        || encode_slot(&values::linked_slot()),
        |bytes| decode_slot(bytes, &values::linked_slot()),
    ),
    slot(
        "slot-lost",
        true,
        || encode_slot(&values::lost_slot()),
        |bytes| decode_slot(bytes, &values::lost_slot()),
    ),
    slot(
        "slot-vector-index",
        false,
        || encode_slot(&vector_index::build_slot()),
        |bytes| decode_slot(bytes, &vector_index::build_slot()),
    ),
    slot(
        "slot-drop-vector-index",
        false,
        || encode_slot(&vector_index::drop_slot()),
        |bytes| decode_slot(bytes, &vector_index::drop_slot()),
    ),
    slot(
        "slot-compact-row-map",
        false,
        || encode_slot(&vector_index::compact_slot()),
        |bytes| decode_slot(bytes, &vector_index::compact_slot()),
    ),
    slot(
        "slot-load",
        false,
        || encode_slot(&load::slot()),
        |bytes| decode_slot(bytes, &load::slot()),
    ),
];

fn encrypted_genesis() -> Genesis {
    let key = EncryptionKey {
        name: "arn:aws:kms:eu-central-1:111122223333:key/golden".to_owned(),
        context: [("team".to_owned(), "é".to_owned())].into(),
    };
    Genesis::new("golden".to_owned(), Some(values::store().store), Some(key))
}

fn state_with_optional_vector() -> State {
    let mut state = values::state();
    let half = Arc::make_mut(&mut state.schema).attributes.get_mut("half");
    half.expect("the schema has it").optional = true;
    state
}

fn state_with_embedding() -> State {
    let mut state = state_with_optional_vector();
    let half = Arc::make_mut(&mut state.schema).attributes.get_mut("half");
    half.expect("the schema has it").embedding = Some(Embedding {
        is_secondary: false,
        backfill: None,
        source: "title".to_owned(),
        model: "openai/small".to_owned(),
        fingerprint: "0123456789abcdef".to_owned(),
    });
    state
}

fn state_with_backfill_and_multi_vector() -> State {
    let mut state = state_with_embedding();
    let schema = Arc::make_mut(&mut state.schema);
    let primary = schema.attributes["half"].clone();
    let states = [
        Backfill::Running,
        Backfill::Paused,
        Backfill::Failed("refused".to_owned()),
    ];
    for (name, backfill) in ["running", "paused", "failed"].into_iter().zip(states) {
        let id = schema
            .add(name, primary.kind, false)
            .expect("there is room");
        let embedding = primary.embedding.clone().map(|embedding| Embedding {
            is_secondary: true,
            backfill: Some(backfill),
            ..embedding
        });
        schema.attributes.insert(
            name.to_owned(),
            AttributeSchema {
                id,
                embedding,
                ..primary.clone()
            },
        );
    }
    let shape = MultiVector {
        dims: 128,
        is_indexed: true,
    };
    schema
        .add_multi_vector("tokens", shape)
        .expect("there is room");
    state
}

const fn enveloped(
    object: &'static str,
    encode: fn() -> Vec<u8>,
    decodes: fn(&[u8]) -> Result<bool>,
) -> Golden {
    Golden {
        object,
        header_bytes: frame::HEADER_BYTES,
        level_at: 10,
        canonical: true,
        encode,
        decodes,
    }
}

const fn slot(
    object: &'static str,
    canonical: bool,
    encode: fn() -> Vec<u8>,
    decodes: fn(&[u8]) -> Result<bool>,
) -> Golden {
    Golden {
        object,
        header_bytes: wal::HEADER_BYTES,
        level_at: 8,
        canonical,
        encode,
        decodes,
    }
}

fn decode<R: Record>(key: &str, bytes: &[u8]) -> Result<R> {
    record::decode(key, bytes)
}

fn encode_slot(slot: &Slot) -> Vec<u8> {
    let mut body =
        wal::Body::encode(&slot.entry, &slot.effects).expect("the expected slot encodes");
    body.seal(&slot.header).to_vec()
}

/// The body's length and the slot's hash depend on zstd, so they are compared with the bytes and not with the value.
fn decode_slot(bytes: &[u8], expected: &Slot) -> Result<bool> {
    let mut found = wal::decode("slot", &Bytes::copy_from_slice(bytes))?;
    let alone = wal::decode_header("slot", bytes)?;
    let (header, body) = bytes.split_at(wal::HEADER_BYTES);
    if let Some(link) = &mut found.header.link {
        let all = [header, blake3::hash(body).as_bytes()].concat();
        if link.hash.take() != Some(SlotHash(*blake3::hash(&all).as_bytes())) {
            return Ok(false);
        }
    }
    let body_bytes = body.len() as u64;
    let sizes_match = found.header == alone && alone.body_bytes == body_bytes;
    found.header.body_bytes = 0;
    Ok(sizes_match && found == *expected)
}

impl Golden {
    /// Whether it holds JSON: all but those of bitmaps.
    pub(crate) fn has_json(&self) -> bool {
        !matches!(self.object, "deletions" | "row-map")
    }

    /// Whether it is a slot.
    pub(crate) fn is_slot(&self) -> bool {
        self.header_bytes == wal::HEADER_BYTES
    }

    /// Whether both objects have the same envelope kind.
    pub(crate) fn is_of_kind_of(&self, other: &Self) -> bool {
        let kind = |golden: &Self| golden.object.split('-').next().map(str::to_owned);
        (self.is_slot() && other.is_slot()) || kind(self) == kind(other)
    }

    /// The file's path; Cargo runs tests in the project root.
    pub(crate) fn path(&self) -> String {
        format!("tests/golden/{}/v1.bin", self.object)
    }

    /// Reads the file. A missing one is created only on request; an existing one is never rewritten.
    pub(crate) fn read(&self) -> Vec<u8> {
        read(&self.path(), self.encode)
    }
}

/// The bytes of a file under `tests/golden/`; see `Golden::read`.
#[allow(
    clippy::disallowed_methods,
    reason = "asks for a file of this repository to be made; nothing of the program depends on it"
)]
pub(crate) fn read(path: &str, encode: impl Fn() -> Vec<u8>) -> Vec<u8> {
    if let Ok(bytes) = std::fs::read(path) {
        return bytes;
    }
    let asked = std::env::var_os("ELACSYM_TEST_WRITE_GOLDEN").is_some_and(|value| value == "1");
    assert!(
        asked,
        "golden `{path}` is missing: run `ELACSYM_TEST_WRITE_GOLDEN=1 cargo test --test compat` to write it"
    );
    let bytes = encode();
    let folder = std::path::Path::new(path).with_file_name("");
    std::fs::create_dir_all(&folder).expect("the golden's folder can be made");
    // Use a per-thread temporary name: concurrent tests may all write this file.
    let fresh = format!("{path}.{:?}", std::thread::current().id());
    std::fs::write(&fresh, &bytes).expect("the golden can be written");
    std::fs::rename(&fresh, path).expect("the golden can be renamed");
    bytes
}
