//! Object keys. All keys are built and parsed here.
//!
//! Format: `docs/format/paths.md`.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use crate::error::{Error, Result};
use crate::types::{AttrId, NamespaceId, NamespaceName, SlotName, Timestamp, WalSeq};

/// The store record: its id and the conformance version it has passed.
pub const STORE: &str = "STORE";
/// A temporary object that tests whether the store accepts writes.
pub fn probe(number: u128) -> String {
    format!("probe/{number:032x}")
}

/// The empty object that a node overwrites to read the store's clock from its time of modification.
pub const CLOCK: &str = "clock";

/// The certificate that the store at `location` has passed a version of the conformance checks.
pub fn certificate(version: u32, location: &str) -> String {
    format!("certified/{version}-{:032x}", xxh3_128(location.as_bytes()))
}

/// The advisory place of `elacsym maintain`: the last name that an unfinished sweep has begun, or the time of a finished one.
pub const SWEEP: &str = "sweep";

/// Prefix of the markers of erasures, for all names.
pub const ERASURES: &str = "erasures/";

/// Prefix of the markers of a name's erasures, which its backups outlive.
pub fn erasure_prefix(name: &NamespaceName) -> String {
    format!("{ERASURES}{name}!/")
}

/// The empty marker of an erasure of chosen documents at a position of an incarnation's log.
pub fn erasure(name: &NamespaceName, id: NamespaceId, seq: WalSeq) -> String {
    format!("{}{id}.{:020}", erasure_prefix(name), seq.0)
}

/// Parses a key that [`erasure`] has built.
pub fn parse_erasure(name: &NamespaceName, key: &str) -> Option<(NamespaceId, WalSeq)> {
    let (id, seq) = key.strip_prefix(&erasure_prefix(name))?.split_once('.')?;
    Some((NamespaceId(id.parse().ok()?), WalSeq(seq.parse().ok()?)))
}

/// Prefix of all quarantine markers.
pub const QUARANTINE: &str = "quarantine/";

/// Prefix of a namespace's quarantine markers.
pub fn quarantine_prefix(id: NamespaceId) -> String {
    format!("{QUARANTINE}{id}/")
}

/// The quarantine marker of a corrupt object, named by the hash of its key. Objects outside any namespace use the nil UUID.
pub fn quarantine(object: &str) -> String {
    let hash = xxh3_128(object.as_bytes());
    format!("{}{hash:032x}", quarantine_prefix(namespace_of(object)))
}

/// The namespace in an object's key; nil if there is none.
pub fn namespace_of(object: &str) -> NamespaceId {
    let id = object
        .strip_prefix("ns/")
        .and_then(|rest| rest.split_once('/'))
        .and_then(|(id, _)| id.parse().ok());
    NamespaceId(id.unwrap_or_default())
}

/// The kind of an object, inferred from its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyKind {
    /// The store record.
    Store,
    /// A name record.
    Name,
    /// A name hint.
    Hint,
    /// A birth record.
    Genesis,
    /// A log slot.
    Slot,
    /// A manifest.
    Manifest,
    /// The advisory copy of a manifest.
    Head,
    /// The documents of a segment.
    Documents,
    /// The index file of a segment, or a file of a vector index.
    Index,
    /// A deletion bitmap.
    Deletions,
    /// Any other key.
    Other,
}

/// Classifies an object by its key.
pub fn kind_of(key: &str) -> KeyKind {
    if key == STORE {
        return KeyKind::Store;
    }
    if key.starts_with(NAMES) {
        return if key.ends_with("/~hint") {
            KeyKind::Hint
        } else {
            KeyKind::Name
        };
    }
    let Some((_, inner)) = key
        .strip_prefix("ns/")
        .and_then(|rest| rest.split_once('/'))
    else {
        return KeyKind::Other;
    };
    match inner.split_once('/') {
        None if inner == "genesis" => KeyKind::Genesis,
        None if inner == "head" => KeyKind::Head,
        Some(("wal", _)) => KeyKind::Slot,
        Some(("manifest", _)) => KeyKind::Manifest,
        Some(("seg", file)) if file.ends_with(".parquet") => KeyKind::Documents,
        Some(("seg", file)) if file.ends_with(".idx") || file.ends_with(".vix") => KeyKind::Index,
        Some(("dv", _)) => KeyKind::Deletions,
        _ => KeyKind::Other,
    }
}

/// Prefix of all name records and hints.
pub const NAMES: &str = "names/";

/// Prefix of the markers of a name's deletions by an operator.
pub fn retired_prefix(name: &NamespaceName) -> String {
    format!("access/retired/{name}!/")
}

/// The empty marker of a deletion by an operator: the name's records up to `k` belong to earlier tenants.
pub fn retired(name: &NamespaceName, k: u64) -> String {
    format!("{}{k:08}", retired_prefix(name))
}

/// Parses a key that [`retired`] has built.
pub fn parse_retired(name: &NamespaceName, key: &str) -> Option<u64> {
    let k = key.strip_prefix(&retired_prefix(name))?.parse().ok()?;
    (retired(name, k) == key).then_some(k)
}

/// Prefix of a name's keys: its records, then `~hint`. `!` sorts below every valid name byte, so `names/` lists in name order.
pub fn name_prefix(name: &NamespaceName) -> String {
    format!("{NAMES}{name}!/")
}

/// The k-th record of a name, k from 1.
pub fn name_record(name: &NamespaceName, k: u64) -> String {
    format!("{NAMES}{name}!/{k:08}")
}

/// The advisory hint of a name.
pub fn name_hint(name: &NamespaceName) -> String {
    format!("{NAMES}{name}!/~hint")
}

/// A parsed key under `names/`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NameKey {
    /// Record k: odd creates, even drops.
    Record(u64),
    /// The hint.
    Hint,
}

/// Parses a key under `names/`.
pub fn parse_name_key(key: &str) -> Result<(NamespaceName, NameKey)> {
    let invalid_key = || Error::corrupted(format!("object `{key}` is not a name record"));
    let (name, rest) = key
        .strip_prefix(NAMES)
        .and_then(|rest| rest.split_once("!/"))
        .ok_or_else(invalid_key)?;
    let name = NamespaceName::parse(name).map_err(|_| invalid_key())?;
    if rest == "~hint" {
        return Ok((name, NameKey::Hint));
    }
    let k = rest.parse::<u64>().map_err(|_| invalid_key())?;
    if k == 0 || name_record(&name, k) != key {
        return Err(invalid_key());
    }
    Ok((name, NameKey::Record(k)))
}

/// Prefix of all namespaces.
pub const NAMESPACES: &str = "ns/";

/// A key that sorts after all objects of a namespace, and before those of the next.
pub fn end_of(id: NamespaceId) -> String {
    format!("ns/{id}/~")
}

/// Prefix of a namespace's objects, excluding its name records and markers.
pub fn all_of(id: NamespaceId) -> String {
    format!("ns/{id}/")
}

/// A namespace's permanent birth record.
pub fn genesis(id: NamespaceId) -> String {
    format!("ns/{id}/genesis")
}

/// A log slot.
pub fn slot(id: NamespaceId, slot: SlotName) -> String {
    format!("ns/{id}/wal/{:012}/{:03}", slot.block, slot.idx)
}

/// Parses a slot key into its log position.
pub fn parse_slot(id: NamespaceId, key: &str) -> Result<SlotName> {
    key.strip_prefix(&wal_prefix(id))
        .and_then(|rest| rest.split_once('/'))
        .and_then(|(block, idx)| {
            let (block, idx) = (block.parse().ok()?, idx.parse().ok()?);
            Some(SlotName { block, idx })
        })
        .filter(|parsed| slot(id, *parsed) == key)
        .ok_or_else(|| Error::corrupted(format!("object `{key}` is not a log slot")))
}

/// Prefix of a namespace's log slots.
pub fn wal_prefix(id: NamespaceId) -> String {
    format!("ns/{id}/wal/")
}

/// Prefix of a namespace's log floor markers, which list lowest first.
pub fn floor_prefix(id: NamespaceId) -> String {
    format!("ns/{id}/floor/")
}

/// The empty marker of a log floor. `since` is a store timestamp taken after the floor was committed.
pub fn floor(id: NamespaceId, block: u64, since: Timestamp) -> String {
    format!("ns/{id}/floor/{block:012}-{:016}", since.0)
}

/// Parses a floor marker's key into the floor and its timestamp.
pub fn parse_floor(id: NamespaceId, key: &str) -> Result<(u64, Timestamp)> {
    key.strip_prefix(&floor_prefix(id))
        .and_then(|rest| rest.split_once('-'))
        .and_then(|(block, since)| Some((block.parse().ok()?, Timestamp(since.parse().ok()?))))
        .filter(|(block, since)| floor(id, *block, *since) == key)
        .ok_or_else(|| Error::corrupted(format!("object `{key}` is not a log floor marker")))
}

/// Prefix of a namespace's manifests, which list newest first.
pub fn manifest_prefix(id: NamespaceId) -> String {
    format!("ns/{id}/manifest/")
}

/// The manifest of a state.
pub fn manifest(id: NamespaceId, seq: WalSeq) -> String {
    format!("ns/{id}/manifest/{:020}.1", u64::MAX - seq.0)
}

/// Parses a manifest key into its sequence.
pub fn parse_manifest(id: NamespaceId, key: &str) -> Result<WalSeq> {
    key.strip_prefix(&manifest_prefix(id))
        .and_then(|rest| rest.strip_suffix(".1"))
        .and_then(|digits| digits.parse::<u64>().ok())
        .map(|inverted| WalSeq(u64::MAX - inverted))
        .filter(|seq| manifest(id, *seq) == key)
        .ok_or_else(|| {
            Error::corrupted(format!("object `{key}` is not a manifest of this version"))
        })
}

/// The advisory copy of the newest manifest.
pub fn head(id: NamespaceId) -> String {
    format!("ns/{id}/head")
}

/// Prefix of the joined clusters that earlier versions wrote.
pub fn joined_prefix(id: NamespaceId) -> String {
    format!("ns/{id}/joined/")
}

/// The advisory joined clusters of a vector attribute, which earlier versions wrote.
pub fn joined(id: NamespaceId, attribute: AttrId) -> String {
    format!("{}{:010}", joined_prefix(id), attribute.0)
}

/// The kinds of files under `seg/`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum SegmentFile {
    /// The documents.
    Parquet,
    /// The indexes derived from the documents.
    Index,
    /// A directory, leaves or row map of a vector index.
    VectorIndex,
}

impl SegmentFile {
    fn suffix(self) -> &'static str {
        match self {
            Self::Parquet => "parquet",
            Self::Index => "idx",
            Self::VectorIndex => "vix",
        }
    }
}

/// Prefix of a namespace's segment files.
pub fn segment_prefix(id: NamespaceId) -> String {
    format!("ns/{id}/seg/")
}

/// The prefix of the segments and index files written under `claim`.
pub fn claim_prefix(id: NamespaceId, claim: WalSeq) -> String {
    format!("ns/{id}/seg/{:020}/", claim.0)
}

/// A file of the n-th segment written under `claim`.
pub fn segment_file(id: NamespaceId, claim: WalSeq, n: u32, file: SegmentFile) -> String {
    format!("ns/{id}/seg/{:020}/{n:04}.{}", claim.0, file.suffix())
}

/// The documents of a segment.
pub fn segment_parquet(id: NamespaceId, claim: WalSeq, n: u32) -> String {
    segment_file(id, claim, n, SegmentFile::Parquet)
}

/// The index file of a segment.
pub fn segment_index(id: NamespaceId, claim: WalSeq, n: u32) -> String {
    segment_file(id, claim, n, SegmentFile::Index)
}

/// Parses a segment file's key into claim, segment number and file kind.
pub fn parse_segment_file(id: NamespaceId, key: &str) -> Result<(WalSeq, u32, SegmentFile)> {
    let invalid_key = || Error::corrupted(format!("object `{key}` is not a segment file"));
    let (stem, suffix) = key
        .strip_prefix(&segment_prefix(id))
        .and_then(|rest| rest.rsplit_once('.'))
        .ok_or_else(invalid_key)?;
    let file = [
        SegmentFile::Parquet,
        SegmentFile::Index,
        SegmentFile::VectorIndex,
    ]
    .into_iter()
    .find(|file| file.suffix() == suffix)
    .ok_or_else(invalid_key)?;
    let (claim, n) = parse_pair(stem).ok_or_else(invalid_key)?;
    if segment_file(id, claim, n, file) != key {
        return Err(invalid_key());
    }
    Ok((claim, n, file))
}

/// Prefix of the Iceberg metadata that lives as long as a manifest. Below `seg/`, which garbage collection lists anyway.
pub fn iceberg_prefix(id: NamespaceId, manifest: WalSeq) -> String {
    format!("ns/{id}/seg/iceberg/{:020}/", manifest.0)
}

/// A file of Iceberg metadata.
pub fn iceberg_file(id: NamespaceId, manifest: WalSeq, name: &str) -> String {
    iceberg_prefix(id, manifest) + name
}

/// Parses the key of Iceberg metadata into the position of its manifest.
pub fn parse_iceberg_file(id: NamespaceId, key: &str) -> Option<WalSeq> {
    let manifest = WalSeq(key.rsplit('/').nth(1)?.parse().ok()?);
    key.starts_with(&iceberg_prefix(id, manifest))
        .then_some(manifest)
}

/// Prefix of a namespace's deletion bitmaps.
pub fn deletions_prefix(id: NamespaceId) -> String {
    format!("ns/{id}/dv/")
}

/// The deletion bitmap written by one attempt under `claim`.
pub fn deletions(id: NamespaceId, claim: WalSeq, attempt: u32) -> String {
    format!("ns/{id}/dv/{:020}/{attempt:04}.dvs", claim.0)
}

/// Parses a deletion bitmap's key into claim and attempt.
pub fn parse_deletions(id: NamespaceId, key: &str) -> Result<(WalSeq, u32)> {
    key.strip_prefix(&deletions_prefix(id))
        .and_then(|rest| rest.strip_suffix(".dvs"))
        .and_then(parse_pair)
        .filter(|(claim, attempt)| deletions(id, *claim, *attempt) == key)
        .ok_or_else(|| Error::corrupted(format!("object `{key}` is not a deletion bitmap")))
}

/// The claim under which a segment's file or a deletion bitmap was written; `None` for any other key.
pub fn claim_of(id: NamespaceId, key: &str) -> Option<WalSeq> {
    let segment_claim = parse_segment_file(id, key).map(|(claim, ..)| claim);
    segment_claim
        .or_else(|_| parse_deletions(id, key).map(|(claim, _)| claim))
        .ok()
}

/// The n-th file copied into a namespace under `claim`, of the same kind as `original`.
pub fn copied_file(id: NamespaceId, claim: WalSeq, n: u32, original: &str) -> String {
    match original.rsplit_once('.') {
        Some((_, "parquet")) => segment_parquet(id, claim, n),
        Some((_, "idx")) => segment_index(id, claim, n),
        _ => deletions(id, claim, n),
    }
}

/// Prefix of the pins that branches hold on a namespace.
pub fn pin_prefix(id: NamespaceId) -> String {
    format!("ns/{id}/pins/")
}

/// The pin that `branch` holds on its source.
pub fn pin(source: NamespaceId, branch: NamespaceId) -> String {
    format!("{}{branch}", pin_prefix(source))
}

/// Parses the key of a pin into its branch.
pub fn parse_pin(source: NamespaceId, key: &str) -> Option<NamespaceId> {
    key.strip_prefix(&pin_prefix(source))?
        .parse()
        .ok()
        .map(NamespaceId)
}

/// Prefix of the drop markers, which list oldest first.
pub const DROPPED: &str = "dropped/";

/// The empty marker of a dropped namespace. `since` is the store time of the drop, or 0 for a permanent delete.
pub fn dropped(since: Timestamp, id: NamespaceId) -> String {
    format!("{DROPPED}{:016}-{id}", since.0.max(0))
}

/// Parses a drop marker's key into drop time and namespace.
pub fn parse_dropped(key: &str) -> Result<(Timestamp, NamespaceId)> {
    key.strip_prefix(DROPPED)
        .and_then(|rest| rest.split_once('-'))
        .and_then(|(since, id)| {
            let (since, id) = (since.parse().ok()?, id.parse().ok()?);
            Some((Timestamp(since), NamespaceId(id)))
        })
        .filter(|(since, id)| dropped(*since, *id) == key)
        .ok_or_else(|| Error::corrupted(format!("object `{key}` is not a drop marker")))
}

/// Prefix of the dirty hints, which list oldest hour first.
pub const DIRTY: &str = "dirty/";

/// The parsed key of a dirty hint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct DirtyKey {
    /// Hours since the Unix epoch on the writer's clock, used only to list older hints first.
    pub hour: u64,
    /// The id of the node's process.
    pub node: u128,
    /// The hint's sequence number within that process.
    pub n: u64,
}

/// A dirty hint. All share one prefix, because a local store would never remove per-hour directories.
pub fn dirty(key: DirtyKey) -> String {
    format!("{DIRTY}{:08}-{:032x}-{:08}", key.hour, key.node, key.n)
}

/// Parses the key of a dirty hint.
pub fn parse_dirty(key: &str) -> Result<DirtyKey> {
    let parse_key = || {
        let mut key_fields = key.strip_prefix(DIRTY)?.split('-');
        let hour = key_fields.next()?.parse().ok()?;
        let node = u128::from_str_radix(key_fields.next()?, 16).ok()?;
        let n = key_fields.next()?.parse().ok()?;
        Some(DirtyKey { hour, node, n })
    };
    parse_key()
        .filter(|parsed| dirty(*parsed) == key)
        .ok_or_else(|| Error::corrupted(format!("object `{key}` is not a dirty hint")))
}

fn parse_pair(text: &str) -> Option<(WalSeq, u32)> {
    let (claim, n) = text.split_once('/')?;
    Some((WalSeq(claim.parse().ok()?), n.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    fn id() -> NamespaceId {
        NamespaceId(Uuid::from_u128(7))
    }

    #[test]
    fn key_path_determines_its_kind_and_quarantine_prefix() {
        let place = SlotName { block: 1, idx: 2 };
        for (key, kind) in [
            (STORE.to_owned(), KeyKind::Store),
            (genesis(id()), KeyKind::Genesis),
            (head(id()), KeyKind::Head),
            (slot(id(), place), KeyKind::Slot),
            (manifest(id(), WalSeq(3)), KeyKind::Manifest),
            (segment_parquet(id(), WalSeq(3), 0), KeyKind::Documents),
            (segment_index(id(), WalSeq(3), 0), KeyKind::Index),
            (deletions(id(), WalSeq(3), 0), KeyKind::Deletions),
            (joined(id(), AttrId(7)), KeyKind::Other),
            (format!("ns/{}/strange", id()), KeyKind::Other),
            ("probe/1".to_owned(), KeyKind::Other),
        ] {
            assert_eq!(kind_of(&key), kind, "{key}");
            let marker = quarantine(&key);
            let expected = if key.starts_with("ns/") {
                quarantine_prefix(id())
            } else {
                quarantine_prefix(NamespaceId(Uuid::nil()))
            };
            assert!(marker.starts_with(&expected), "{key}: {marker}");
            assert_eq!(marker.len(), expected.len() + 32);
        }
    }

    #[test]
    fn segment_file_key_round_trips_through_parsing() {
        for (claim, n) in [(0, 0), (7, 3), (u64::MAX, u32::MAX)] {
            for file in [
                SegmentFile::Parquet,
                SegmentFile::Index,
                SegmentFile::VectorIndex,
            ] {
                let key = segment_file(id(), WalSeq(claim), n, file);
                assert!(key.starts_with(&segment_prefix(id())));
                let parsed = parse_segment_file(id(), &key);
                assert_eq!(parsed.ok(), Some((WalSeq(claim), n, file)));
            }
        }
        let key = segment_parquet(id(), WalSeq(12), 3);
        assert!(
            key.ends_with("/seg/00000000000000000012/0003.parquet"),
            "{key}"
        );
        let key = segment_index(id(), WalSeq(12), 3);
        assert!(key.ends_with("/seg/00000000000000000012/0003.idx"), "{key}");
    }

    #[test]
    fn deletion_bitmap_key_round_trips_through_parsing() {
        let key = deletions(id(), WalSeq(12), 3);
        assert!(key.ends_with("/dv/00000000000000000012/0003.dvs"), "{key}");
        assert_eq!(parse_deletions(id(), &key).ok(), Some((WalSeq(12), 3)));
    }

    #[test]
    fn dirty_key_round_trips_and_malformed_keys_are_refused() {
        for (hour, node, n) in [(0, 0, 0), (480_000, 7, 12), (u64::MAX, u128::MAX, u64::MAX)] {
            let key = DirtyKey { hour, node, n };
            assert_eq!(parse_dirty(&dirty(key)).ok(), Some(key));
        }
        let good = dirty(DirtyKey {
            hour: 480_000,
            node: 171,
            n: 12,
        });
        assert_eq!(
            good,
            "dirty/00480000-000000000000000000000000000000ab-00000012"
        );
        let invalid_keys = [
            good.replace("00480000", "480000"),
            good.replace("ab", "AB"),
            good.replace("00000012", "+0000012"),
            good.replace("dirty/", "dirt/"),
            format!("{good}-1"),
            format!("{good}/1"),
            DIRTY.to_owned(),
        ];
        for key in invalid_keys {
            assert!(parse_dirty(&key).is_err(), "{key}");
        }
    }

    #[test]
    fn malformed_segment_key_is_refused() {
        let good = segment_parquet(id(), WalSeq(12), 3);
        let invalid_keys = [
            good.replace("0003", "3"),
            good.replace("0003", "+003"),
            good.replace(".parquet", ".idx2"),
            good.replace("/seg/", "/sog/"),
            format!("{good}x"),
            good.replace("00000000000000000012", "12"),
            segment_prefix(id()),
        ];
        for key in invalid_keys {
            assert!(parse_segment_file(id(), &key).is_err(), "{key}");
        }
        assert!(parse_deletions(id(), &good).is_err());
    }
}
