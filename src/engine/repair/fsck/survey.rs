//! The states of one namespace: its manifests, its log from the newest on, and what they refer to.

use std::collections::{BTreeMap, BTreeSet};

use super::{Checker, Finding, is_object_error};
use crate::error::{Error, Result};
use crate::format::path::KeyKind;
use crate::format::references::References;
use crate::format::{Slot, manifest, path, wal as codec};
use crate::lsm::state::Lifecycle;
use crate::lsm::{Anchor, ApplyOutcome, Entry, Rotation, State};
use crate::store::GetOutcome;
use crate::types::{NamespaceId, SlotName, WalSeq};
use crate::wal::{Wal, WalOptions};

/// The result of a scan.
#[derive(Default)]
pub(super) struct StateScan {
    /// The newest state, or `None` if corruption hides it.
    pub(super) newest_state: Option<State>,
    /// Objects referenced by the newest state, the manifests and the log in between.
    pub(super) references: References,
    /// The subset needed by the newest known state and pinned states. Other manifests are historical, and one written late
    /// may reference deleted objects.
    pub(super) needed_references: References,
    /// Findings on manifests and slots. The caller reports them, so that a retried attempt reports nothing.
    pub(super) findings: Vec<Finding>,
    /// The objects behind those findings that a concurrent truncation or snapshot would explain as well.
    pub(super) absent_keys: BTreeSet<String>,
    /// The key of the newest listed manifest; empty if there is none.
    newest_listed_manifest: String,
    /// The readable manifests with their keys, newest first.
    manifests: Vec<(String, State)>,
    /// Slots that were read.
    slots_read: BTreeMap<SlotName, WalSeq>,
}

impl StateScan {
    /// Whether the namespace has been reaped.
    pub(super) fn is_reaped(&self) -> bool {
        let newest_state = self.newest_state.as_ref();
        newest_state.is_some_and(|state| state.life == Lifecycle::Reaped)
    }

    /// Whether only historical states that can do without an object reference it: unpinned ones, or any for an index file,
    /// which servers rebuild in memory for a snapshot.
    pub(super) fn is_only_historical(&self, object: &str) -> bool {
        let is_needed = |newest_state: &State| match path::kind_of(object) {
            KeyKind::Index => newest_state.objects().any(|file| file.path == object),
            _ => self.needed_references.contains(object),
        };
        self.references.contains(object)
            && self
                .newest_state
                .as_ref()
                .is_some_and(|newest_state| !is_needed(newest_state))
    }

    /// Adds the manifests that `newest_state` holds to the needed ones.
    fn add_snapshots(&mut self, id: NamespaceId, newest_state: &State) {
        for (key, state) in self
            .manifests
            .iter()
            .filter(|(_, state)| newest_state.is_pinned(state.seq))
        {
            // Any error was already reported.
            let _ = self.needed_references.add_state(key, state);
        }
        for (name, snapshot) in newest_state.snapshots.iter() {
            let object = path::manifest(id, snapshot.manifest);
            let is_damaged = |finding: &Finding| matches!(finding, Finding::Damaged { object: key, .. } if *key == object);
            if self.manifests.iter().any(|(key, _)| *key == object)
                || self.findings.iter().any(is_damaged)
            {
                continue;
            }
            self.report_missing(object, format!("snapshot `{name}`"));
        }
    }

    fn report_missing(&mut self, object: String, needed_by: String) {
        self.absent_keys.insert(object.clone());
        self.findings.push(Finding::Missing { object, needed_by });
    }

    fn report_damaged(&mut self, object: &str, error: &Error) {
        let object = object.to_owned();
        let error = error.chain();
        self.findings.push(Finding::Damaged { object, error });
    }
}

impl Checker<'_> {
    fn wal(&self, id: NamespaceId) -> Wal {
        let bucket = std::sync::Arc::clone(&self.bucket);
        let (clock, entropy) = (&self.clock, &self.entropy);
        Wal::new(
            bucket,
            clock.clone(),
            entropy.clone(),
            id,
            WalOptions::default(),
        )
    }

    /// Reads all states. The findings hold only if no truncation has interfered, which `absent_keys` tells.
    pub(super) async fn scan_states(&mut self, id: NamespaceId) -> Result<StateScan> {
        let mut scan = StateScan::default();
        let Some(base) = self.read_manifests(id, &mut scan).await? else {
            return Ok(scan);
        };
        if base.life == Lifecycle::Reaped {
            // The final manifest replaces the log, which may be gone.
            scan.newest_state = Some(base);
            return Ok(scan);
        }
        let anchor = base.anchor();
        let base_state = base.clone();
        let newest_state = self.replay(id, base, &mut scan).await?;
        let needed_state = newest_state.as_ref().unwrap_or(&base_state);
        // Any error was already reported.
        let _ = scan
            .needed_references
            .add_state("the newest state", needed_state);
        scan.add_snapshots(id, needed_state);
        match self.wal(id).anchor_holds(anchor).await {
            Ok(true) => scan.newest_state = newest_state,
            Ok(false) => {
                // The anchor may be the same in two scans that newer manifests have overtaken, but the listing is not.
                scan.absent_keys.insert(scan.newest_listed_manifest.clone());
                let object = match anchor {
                    Anchor::Head { slot, .. } => path::slot(id, slot),
                    Anchor::NoManifest => path::manifest_prefix(id),
                };
                let error = Error::corrupted(format!(
                    "object `{object}` does not match the newest manifest"
                ));
                scan.report_damaged(&object, &error);
            }
            Err(error) if is_object_error(&error) => {
                if let Anchor::Head { slot, .. } = anchor
                    && !scan.slots_read.contains_key(&slot)
                {
                    scan.report_damaged(&path::slot(id, slot), &error);
                }
            }
            Err(error) => return Err(error),
        }
        Ok(scan)
    }

    /// Reads the manifests and the slots they need. Returns the newest readable state, or the initial state if there is no
    /// manifest; `None` if all are corrupt.
    async fn read_manifests(
        &mut self,
        id: NamespaceId,
        scan: &mut StateScan,
    ) -> Result<Option<State>> {
        let listing = self
            .bucket
            .list(&path::manifest_prefix(id), None, None)
            .await?;
        if let Some(newest) = listing.first() {
            scan.newest_listed_manifest.clone_from(&newest.key);
        }
        let mut newest_state: Option<State> = None;
        let mut manifests = Vec::new();
        for object in &listing {
            let key = &object.key;
            let decode = |key: &str, bytes: &[u8]| {
                let seq = path::parse_manifest(id, key)?;
                manifest::decode(key, Some(seq), bytes)
            };
            let state = match self.read_decoded(key, decode).await? {
                None => continue, // deleted since the listing: a newer one exists
                Some(Err(error)) => {
                    scan.report_damaged(key, &error);
                    continue;
                }
                Some(Ok(state)) => state,
            };
            if let Err(error) = scan.references.add_state(key, &state) {
                scan.report_damaged(key, &error);
            }
            manifests.push((key.clone(), state.clone()));
            let is_reaped = state.life == Lifecycle::Reaped;
            // A snapshot ignores its manifest's tail, which may be truncated.
            let is_snapshot = newest_state
                .as_ref()
                .is_some_and(|newest_state| newest_state.has_snapshot_of(state.seq));
            if !is_reaped && !is_snapshot {
                self.read_tail_slots(id, key, &state, scan).await?;
            }
            newest_state.get_or_insert(state);
            if is_reaped {
                break;
            }
        }
        scan.manifests = manifests;
        Ok(match (newest_state, scan.findings.is_empty()) {
            (Some(newest_state), _) => Some(newest_state),
            (None, true) => Some(State::initial(Rotation::default())),
            (None, false) => None,
        })
    }

    /// Reads the slots of a manifest's tail.
    async fn read_tail_slots(
        &mut self,
        id: NamespaceId,
        key: &str,
        state: &State,
        scan: &mut StateScan,
    ) -> Result<()> {
        for seq in state.flushed_seq.0 + 1..=state.seq.0 {
            let Some(slot_name) = state.slot_of(WalSeq(seq)) else {
                continue; // state invariants guarantee a slot
            };
            match scan.slots_read.get(&slot_name) {
                Some(read_seq) if read_seq.0 == seq => continue,
                _ => {}
            }
            let slot = self.read_slot(id, slot_name, Some(WalSeq(seq)), scan);
            if slot.await?.is_none() {
                scan.report_missing(path::slot(id, slot_name), key.to_owned());
            }
        }
        Ok(())
    }

    /// Reads a slot and records any corruption. Returns `None` if the slot does not exist.
    async fn read_slot(
        &mut self,
        id: NamespaceId,
        slot_name: SlotName,
        seq: Option<WalSeq>,
        scan: &mut StateScan,
    ) -> Result<Option<Result<Slot>>> {
        let key = path::slot(id, slot_name);
        let GetOutcome::Found(object) = self.bucket.get(&key).await? else {
            return Ok(None);
        };
        self.count(&key, object.bytes.len());
        if codec::is_erased(&object.bytes) {
            return Ok(None);
        }
        let decode_result = codec::decode(&key, &object.bytes).and_then(|slot| {
            let header = &slot.header;
            if header.slot == slot_name && seq.is_none_or(|seq| seq == header.seq) {
                Ok(slot)
            } else {
                Err(Error::corrupted(format!(
                    "object `{key}` is out of place: expected {}{slot_name}, found seq {} at {}",
                    seq.map(|seq| format!("seq {seq} at ")).unwrap_or_default(),
                    header.seq,
                    header.slot
                )))
            }
        });
        let header_seq = decode_result
            .as_ref()
            .map_or(WalSeq(0), |slot| slot.header.seq);
        scan.slots_read.insert(slot_name, seq.unwrap_or(header_seq));
        if let Err(error) = &decode_result {
            scan.report_damaged(&key, error);
        }
        Ok(Some(decode_result))
    }

    /// Applies the slots after a state. Returns `None` at a corrupt slot, since later ones cannot be validated.
    async fn replay(
        &mut self,
        id: NamespaceId,
        mut state: State,
        scan: &mut StateScan,
    ) -> Result<Option<State>> {
        loop {
            let slot_name = state.next_slot();
            let seq = state.seq.next();
            let slot = match self.read_slot(id, slot_name, Some(seq), scan).await? {
                None => return Ok(Some(state)),
                Some(Err(_)) => return Ok(None),
                Some(Ok(slot)) => slot,
            };
            let key = path::slot(id, slot_name);
            let apply_outcome = match state.apply(&slot.header, &slot.entry) {
                Ok(apply_outcome) => apply_outcome,
                Err(error) => {
                    scan.report_damaged(&key, &error);
                    return Ok(None);
                }
            };
            if apply_outcome == ApplyOutcome::Effective
                && matches!(
                    slot.entry,
                    Entry::Flush { .. }
                        | Entry::Write(crate::lsm::entry::WriteEntry { load: Some(_), .. })
                        | Entry::Compact { .. }
                        | Entry::IndexBuild { .. }
                        | Entry::VectorIndex { .. }
                        | Entry::Restore { .. }
                )
                && let Err(error) = scan.references.add_state(&key, &state)
            {
                scan.report_damaged(&key, &error);
            }
        }
    }

    /// Checks a slot that is retained only for other servers to catch up.
    pub(super) async fn check_retained_slot(
        &mut self,
        id: NamespaceId,
        scan: &StateScan,
        key: &str,
    ) -> Result<()> {
        let slot_name = path::parse_slot(id, key)?;
        if scan.slots_read.contains_key(&slot_name) {
            return Ok(());
        }
        let mut scratch = StateScan::default();
        // A slot missing since the listing was truncated.
        self.read_slot(id, slot_name, None, &mut scratch).await?;
        for finding in scratch.findings {
            self.report(finding);
        }
        Ok(())
    }

    /// Checks a slot past the replayed end of the log: it is either new or follows a gap.
    pub(super) async fn check_gap(
        &mut self,
        id: NamespaceId,
        scan: &StateScan,
        later_key: &str,
    ) -> Result<()> {
        let Some(newest_state) = &scan.newest_state else {
            return Ok(());
        };
        let next_key = path::slot(id, newest_state.next_slot());
        let header = 0..codec::HEADER_BYTES as u64;
        let wal = self.wal(id);
        // Slots are created in order, and a later one existed before this read.
        if self.bucket.get_range(&next_key, header).await?.is_missing()
            && wal.anchor_holds(newest_state.anchor()).await?
        {
            self.report_missing(&next_key, later_key);
        }
        Ok(())
    }
}
