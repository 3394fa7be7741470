//! The states of one namespace: its manifests, its log from the newest on, and what they refer to.

use std::collections::BTreeMap;

use super::{Checker, Finding, is_verdict};
use crate::error::{Error, Result};
use crate::format::path::KeyKind;
use crate::format::references::References;
use crate::format::{Slot, manifest, path, wal as codec};
use crate::lsm::state::Lifecycle;
use crate::lsm::{Anchor, ApplyOutcome, Entry, Rotation, State};
use crate::store::GetOutcome;
use crate::types::{NamespaceId, SlotName, WalSeq};
use crate::wal::{Wal, WalOptions};

/// The result of a survey.
#[derive(Default)]
pub(super) struct Survey {
    /// The newest state, or `None` if corruption hides it.
    pub(super) newest: Option<State>,
    /// Objects referenced by the newest state, the manifests and the log in between.
    pub(super) references: References,
    /// The subset needed by the newest known state and pinned states. Other manifests are historical, and one written late
    /// may reference deleted objects.
    pub(super) needed: References,
    /// Findings on manifests and slots. The caller reports them, so that a retried attempt reports nothing.
    pub(super) findings: Vec<Finding>,
    /// The readable manifests with their keys, newest first.
    manifests: Vec<(String, State)>,
    /// Slots that were read.
    seen: BTreeMap<SlotName, WalSeq>,
}

impl Survey {
    /// Whether only historical states that can do without an object reference it: unpinned ones, or any for an index file,
    /// which servers rebuild in memory for a snapshot.
    pub(super) fn is_past(&self, object: &str) -> bool {
        let is_needed = |newest: &State| match path::kind_of(object) {
            KeyKind::Index => newest.objects().any(|file| file.path == object),
            _ => self.needed.contains(object),
        };
        self.references.contains(object)
            && self
                .newest
                .as_ref()
                .is_some_and(|newest| !is_needed(newest))
    }

    /// Adds the manifests that `newest` holds to the needed ones. Returns `false` if one was not listed, except on the last attempt.
    fn add_snapshots(&mut self, id: NamespaceId, newest: &State, last: bool) -> bool {
        for (key, state) in self
            .manifests
            .iter()
            .filter(|(_, state)| newest.is_pinned(state.seq))
        {
            // Any error was already reported.
            let _ = self.needed.add_state(key, state);
        }
        for (name, snapshot) in newest.snapshots.iter() {
            let object = path::manifest(id, snapshot.manifest);
            let is_damaged = |finding: &Finding| matches!(finding, Finding::Damaged { object: key, .. } if *key == object);
            if self.manifests.iter().any(|(key, _)| *key == object)
                || self.findings.iter().any(is_damaged)
            {
                continue;
            }
            if !last {
                return false;
            }
            self.findings.push(Finding::Missing {
                object,
                needed_by: format!("snapshot `{name}`"),
            });
        }
        true
    }

    fn damaged(&mut self, object: &str, error: &Error) {
        let object = object.to_owned();
        let error = error.chain();
        self.findings.push(Finding::Damaged { object, error });
    }
}

impl Checker<'_> {
    fn log(&self, id: NamespaceId) -> Wal {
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

    /// Reads all states. Returns `None` if a truncation may have interfered, except on the `last` attempt, which reports
    /// missing objects.
    pub(super) async fn survey(&mut self, id: NamespaceId, last: bool) -> Result<Option<Survey>> {
        let mut survey = Survey::default();
        let Some(base) = self.manifests(id, last, &mut survey).await? else {
            return Ok(match survey.findings.is_empty() {
                true => None,
                false => Some(survey),
            });
        };
        if base.life == Lifecycle::Reaped {
            // The final manifest replaces the log, which may be gone.
            survey.newest = Some(base);
            return Ok(Some(survey));
        }
        let anchor = base.anchor();
        let known = base.clone();
        let newest = self.replay(id, base, &mut survey).await?;
        let needs = newest.as_ref().unwrap_or(&known);
        // Any error was already reported.
        let _ = survey.needed.add_state("the newest state", needs);
        if !survey.add_snapshots(id, needs, last) {
            return Ok(None);
        }
        match self.log(id).anchor_holds(anchor).await {
            Ok(true) => survey.newest = newest,
            Ok(false) if !last => return Ok(None),
            Ok(false) => {
                let object = match anchor {
                    Anchor::Head { slot, .. } => path::slot(id, slot),
                    Anchor::NoManifest => path::manifest_prefix(id),
                };
                let error = Error::corrupted(format!(
                    "object `{object}` does not match the newest manifest"
                ));
                survey.damaged(&object, &error);
            }
            Err(error) if is_verdict(&error) => {
                if let Anchor::Head { slot, .. } = anchor
                    && !survey.seen.contains_key(&slot)
                {
                    survey.damaged(&path::slot(id, slot), &error);
                }
            }
            Err(error) => return Err(error),
        }
        Ok(Some(survey))
    }

    /// Reads the manifests and the slots they need. Returns the newest readable state, or the initial state if there is no
    /// manifest.
    async fn manifests(
        &mut self,
        id: NamespaceId,
        last: bool,
        survey: &mut Survey,
    ) -> Result<Option<State>> {
        let listed = self
            .bucket
            .list(&path::manifest_prefix(id), None, None)
            .await?;
        let mut newest: Option<State> = None;
        let mut manifests = Vec::new();
        for object in &listed {
            let key = &object.key;
            let decode = |key: &str, bytes: &[u8]| {
                let seq = path::parse_manifest(id, key)?;
                manifest::decode(key, Some(seq), bytes)
            };
            let state = match self.decoded(key, decode).await? {
                None => continue, // deleted since the listing: a newer one exists
                Some(Err(error)) => {
                    survey.damaged(key, &error);
                    continue;
                }
                Some(Ok(state)) => state,
            };
            if let Err(error) = survey.references.add_state(key, &state) {
                survey.damaged(key, &error);
            }
            manifests.push((key.clone(), state.clone()));
            let is_end = state.life == Lifecycle::Reaped;
            // A snapshot ignores its manifest's tail, which may be truncated.
            let is_snapshot = newest
                .as_ref()
                .is_some_and(|newest| newest.has_snapshot_of(state.seq));
            if !is_end && !is_snapshot && !self.slots_of(id, key, &state, last, survey).await? {
                return Ok(None);
            }
            newest.get_or_insert(state);
            if is_end {
                break;
            }
        }
        survey.manifests = manifests;
        Ok(match (newest, survey.findings.is_empty()) {
            (Some(newest), _) => Some(newest),
            (None, true) => Some(State::initial(Rotation::default())),
            (None, false) => None,
        })
    }

    /// Reads the slots of a manifest's tail. Returns `false` if one is missing, except on the last attempt.
    async fn slots_of(
        &mut self,
        id: NamespaceId,
        key: &str,
        state: &State,
        last: bool,
        survey: &mut Survey,
    ) -> Result<bool> {
        for seq in state.flushed_seq.0 + 1..=state.seq.0 {
            let Some(place) = state.slot_of(WalSeq(seq)) else {
                continue; // state invariants guarantee a slot
            };
            match survey.seen.get(&place) {
                Some(known) if known.0 == seq => continue,
                _ => {}
            }
            match self.slot(id, place, Some(WalSeq(seq)), survey).await? {
                Some(_) => {}
                None if last => survey.findings.push(Finding::Missing {
                    object: path::slot(id, place),
                    needed_by: key.to_owned(),
                }),
                None => return Ok(false),
            }
        }
        Ok(true)
    }

    /// Reads a slot and records any corruption. Returns `None` if the slot does not exist.
    async fn slot(
        &mut self,
        id: NamespaceId,
        place: SlotName,
        seq: Option<WalSeq>,
        survey: &mut Survey,
    ) -> Result<Option<Result<Slot>>> {
        let key = path::slot(id, place);
        let GetOutcome::Found(found) = self.bucket.get(&key).await? else {
            return Ok(None);
        };
        self.count(&key, found.bytes.len());
        let decoded = codec::decode(&key, &found.bytes).and_then(|slot| {
            let header = &slot.header;
            match header.slot == place && seq.is_none_or(|seq| seq == header.seq) {
                true => Ok(slot),
                false => Err(Error::corrupted(format!(
                    "object `{key}` is out of place: expected {}{place}, found seq {} at {}",
                    seq.map(|seq| format!("seq {seq} at ")).unwrap_or_default(),
                    header.seq,
                    header.slot
                ))),
            }
        });
        let known = decoded.as_ref().map_or(WalSeq(0), |slot| slot.header.seq);
        survey.seen.insert(place, seq.unwrap_or(known));
        if let Err(error) = &decoded {
            survey.damaged(&key, error);
        }
        Ok(Some(decoded))
    }

    /// Applies the slots after a state. Returns `None` at a corrupt slot, since later ones cannot be validated.
    async fn replay(
        &mut self,
        id: NamespaceId,
        mut state: State,
        survey: &mut Survey,
    ) -> Result<Option<State>> {
        loop {
            let place = state.next_slot();
            let seq = state.seq.next();
            let slot = match self.slot(id, place, Some(seq), survey).await? {
                None => return Ok(Some(state)),
                Some(Err(_)) => return Ok(None),
                Some(Ok(slot)) => slot,
            };
            let key = path::slot(id, place);
            let applied = match state.apply(&slot.header, &slot.entry) {
                Ok(applied) => applied,
                Err(error) => {
                    survey.damaged(&key, &error);
                    return Ok(None);
                }
            };
            if applied == ApplyOutcome::Effective
                && matches!(
                    slot.entry,
                    Entry::Flush { .. }
                        | Entry::Compact { .. }
                        | Entry::IndexBuild { .. }
                        | Entry::Restore { .. }
                )
                && let Err(error) = survey.references.add_state(&key, &state)
            {
                survey.damaged(&key, &error);
            }
        }
    }

    /// Checks a slot that is retained only for other servers to catch up.
    pub(super) async fn slot_between(
        &mut self,
        id: NamespaceId,
        survey: &Survey,
        key: &str,
    ) -> Result<()> {
        let place = path::parse_slot(id, key)?;
        if survey.seen.contains_key(&place) {
            return Ok(());
        }
        let mut noted = Survey::default();
        // A slot missing since the listing was truncated.
        self.slot(id, place, None, &mut noted).await?;
        for finding in noted.findings {
            self.report(finding);
        }
        Ok(())
    }

    /// Checks a slot past the replayed end of the log: it is either new or follows a gap.
    pub(super) async fn gap(
        &mut self,
        id: NamespaceId,
        survey: &Survey,
        later: &str,
    ) -> Result<()> {
        let Some(newest) = &survey.newest else {
            return Ok(());
        };
        let next = path::slot(id, newest.next_slot());
        let header = 0..codec::HEADER_BYTES as u64;
        let wal = self.log(id);
        // Slots are created in order, and a later one existed before this read.
        if self.bucket.get_range(&next, header).await?.is_missing()
            && wal.anchor_holds(newest.anchor()).await?
        {
            self.missing(&next, later);
        }
        Ok(())
    }
}
