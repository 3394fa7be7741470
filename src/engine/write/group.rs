//! Evaluates a group of requests against one state and builds their single log entry. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow_array::RecordBatch;

use super::authors::Authors;
use super::bind::{self, BoundWrite};
use super::gather::GroupInputs;
use super::operations;
use super::quota::Growth;
use super::stage::{Changes, NewestVersion, RequestStager, StagingBase, written_ids};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::format::Effects;
use crate::format::wal::Body;
use crate::lsm::entry::{Id16, KeyedRequest, WriteEntry};
use crate::lsm::{Entry, State, Tail, TailView};
use crate::namespace::{WriteRequest, read_only};
use crate::rows::{self, convert};
use crate::types::position::{self, PositionChange, Positions};
use crate::types::quota::Footprint;
use crate::types::write::{WriteBatch, WriteOutcome};
use crate::types::{DocId, NamespaceSchema, RowMap, WalSeq, limits};

/// The disposition of one request.
#[derive(Debug)]
pub(super) enum Disposition {
    /// Included in the entry; `seq` is filled in after the commit.
    Applies(WriteOutcome),
    /// Evaluated, with nothing to commit.
    Unchanged(WriteOutcome),
    /// A replay of a committed request, with the original outcome.
    Repeats(WriteOutcome),
    /// A replay of an earlier request in this group.
    RepeatsInGroup(usize),
    /// Rejected, without affecting the rest of the group.
    Refused(Error),
    /// Left for the next commit.
    Deferred,
}

/// An evaluated group.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) dispositions: Vec<Disposition>,
    /// The entry, its rows and its bytes; `None` if no request applies.
    pub(super) commit: Option<Commit>,
}

/// An entry ready to be appended.
#[derive(Debug)]
pub(super) struct Commit {
    pub(super) entry: Entry,
    pub(super) effects: Effects,
    pub(super) body: Body,
}

/// Evaluates a group: request k against `state`, `tail` and `inputs` plus the effects of requests before it.
///
/// Errors: `Internal` if the rows cannot be concatenated or encoded. Per-request errors are returned in `dispositions`.
pub(super) fn evaluate(
    state: &State,
    tail: &Tail,
    mut inputs: GroupInputs,
    requests: &[WriteRequest],
    batch: Id16,
) -> Result<Group> {
    let bound_write = inputs.bound_write.take();
    let mut draft = Draft::new(state, tail, &inputs, bound_write);
    let dispositions = requests
        .iter()
        .map(|request| draft.add(request))
        .collect::<Vec<_>>();
    let has_changes = dispositions
        .iter()
        .any(|disposition| matches!(disposition, Disposition::Applies(_)));
    let commit = has_changes.then(|| draft.seal(batch)).transpose()?;
    Ok(Group {
        dispositions,
        commit,
    })
}

/// The accumulated changes of the requests evaluated so far.
pub(super) struct Draft<'a> {
    state: &'a State,
    tail: &'a Tail,
    inputs: &'a GroupInputs,
    /// The first request, if already bound.
    bound_write: Option<BoundWrite>,
    schema: Arc<NamespaceSchema>,
    batches: Vec<RecordBatch>,
    newest_versions: RowMap<DocId, NewestVersion>,
    receipts: Vec<(usize, KeyedRequest)>,
    n_requests: usize,
    /// Whether the group began with a cast, which commits alone.
    is_cast: bool,
    /// Rows of `batches`.
    n_rows: usize,
    /// The size of the namespace after the requests so far, if a quota limits it.
    footprint: Footprint,
    authors: Authors,
    /// Whether the group began with a purge. That commits alone and without an author, so that readers of the log recognize it.
    is_purge: bool,
    /// Whether the group began with a request that asks to commit alone.
    is_exclusive: bool,
    /// The API keys with a deferred request. Their later requests must not overtake it.
    deferred_keys: Vec<Option<Arc<str>>>,
    new_positions: Positions,
}

impl<'a> Draft<'a> {
    pub(super) fn new(
        state: &'a State,
        tail: &'a Tail,
        inputs: &'a GroupInputs,
        bound_write: Option<BoundWrite>,
    ) -> Self {
        Self {
            state,
            tail,
            inputs,
            bound_write,
            schema: Arc::clone(&state.schema),
            batches: Vec::new(),
            newest_versions: RowMap::default(),
            receipts: Vec::new(),
            n_requests: 0,
            is_cast: false,
            n_rows: 0,
            footprint: inputs.allowance.footprint,
            authors: Authors::default(),
            is_purge: false,
            is_exclusive: false,
            deferred_keys: Vec::new(),
            new_positions: Positions::new(),
        }
    }

    pub(super) fn add(&mut self, request: &WriteRequest) -> Disposition {
        let position = self.n_requests;
        self.n_requests += 1;
        if self.is_purge || self.is_exclusive {
            return Disposition::Deferred;
        }
        self.authors.add(request.batch.author.as_ref());
        if request.batch.commits_alone && position > 0 {
            self.deferred_keys.push(request.batch.author.clone());
            return Disposition::Deferred;
        }
        self.is_exclusive = request.batch.commits_alone;
        if self.is_cast || self.deferred_keys.contains(&request.batch.author) {
            return Disposition::Deferred;
        }
        match self.find_replay(request) {
            Ok(Some(disposition)) => return disposition,
            Ok(None) => {}
            Err(error) => return Disposition::Refused(error),
        }
        if self.state.settings().read_only {
            return Disposition::Refused(read_only());
        }
        let change = request.batch.position.as_ref();
        if let Some(Err(error)) = change.map(|change| self.check_position(change)) {
            return Disposition::Refused(error);
        }
        let evaluation = match request.batch.operations() {
            Some(_) => self.add_operations(position, &request.batch),
            None => self.add_batch(position, &request.batch),
        };
        match &evaluation {
            Ok(Disposition::Applies(outcome)) => {
                self.record_receipt(position, request, outcome);
                self.new_positions
                    .extend(change.map(|change| (change.source.clone(), change.to.clone())));
            }
            Ok(Disposition::Deferred) => self.deferred_keys.push(request.batch.author.clone()),
            _ => {}
        }
        self.is_purge = request.batch.purge().is_some() && !self.newest_versions.is_empty();
        evaluation.unwrap_or_else(Disposition::Refused)
    }

    fn check_position(&self, change: &PositionChange) -> Result<()> {
        let mut positions = Positions::clone(&self.state.positions);
        position::apply(&mut positions, &self.new_positions);
        change.check(&positions)
    }

    fn add_batch(&mut self, position: usize, batch: &WriteBatch) -> Result<Disposition> {
        let bound_write = match self.bound_write.take_if(|_| position == 0) {
            Some(bound_write) => bound_write,
            None => bind::bind(&self.schema, batch, self.inputs.now)?,
        };
        let Some(outcome) = self.apply_bound(position, batch, bound_write)? else {
            return Ok(Disposition::Deferred);
        };
        Ok(
            if batch.purge().is_some() && outcome.rows_deleted == Some(0) {
                self.no_op_disposition(outcome)
            } else {
                Disposition::Applies(outcome)
            },
        )
    }

    fn add_operations(&mut self, position: usize, batch: &WriteBatch) -> Result<Disposition> {
        let now = self.inputs.now;
        let net_write = operations::fold(&self.schema, batch, now, |id| {
            self.base().current_document(id)
        })?;
        let Some(schema) = net_write.schema() else {
            return Ok(self.no_op_disposition(net_write.outcome));
        };
        let mut bound_write = bind::bind(schema, &net_write.batch, now)?;
        bound_write.schema_changed = bound_write.schema != *self.schema;
        let Some(applied_outcome) = self.apply_bound(position, &net_write.batch, bound_write)?
        else {
            return Ok(Disposition::Deferred);
        };
        Ok(Disposition::Applies(WriteOutcome {
            bytes_written: applied_outcome.bytes_written,
            ..net_write.outcome
        }))
    }

    fn no_op_disposition(&self, outcome: WriteOutcome) -> Disposition {
        Disposition::Unchanged(WriteOutcome {
            seq: self.state.seq,
            ..outcome
        })
    }

    /// The first outcome of a request with the same `Idempotency-Key`, in the log or in this group.
    fn find_replay(&self, request: &WriteRequest) -> Result<Option<Disposition>> {
        let Some(key) = request.key else {
            return Ok(None);
        };
        let (key_hash, body) = (Id16(key.key), Id16(key.body));
        let group_receipt = self
            .receipts
            .iter()
            .find(|(_, receipt)| receipt.key == key_hash);
        if let Some((position, receipt)) = group_receipt {
            check_body(receipt, body)?;
            return Ok(Some(Disposition::RepeatsInGroup(*position)));
        }
        let log_receipts = self.state.keyed.iter().rev();
        let Some((seq, receipt)) = log_receipts
            .into_iter()
            .find(|(_, receipt)| receipt.key == key_hash)
        else {
            return Ok(None);
        };
        self.state.check_receipt(*seq, receipt)?;
        check_body(receipt, body)?;
        Ok(Some(Disposition::Repeats(WriteOutcome {
            seq: *seq,
            rows_upserted: receipt.rows_upserted,
            rows_patched: receipt.rows_patched,
            rows_deleted: receipt.rows_deleted,
            rows_remaining: receipt.rows_remaining,
            bytes_written: receipt.bytes_written,
            ..WriteOutcome::default()
        })))
    }

    fn record_receipt(&mut self, position: usize, request: &WriteRequest, outcome: &WriteOutcome) {
        if let Some(key) = request.key {
            let receipt = KeyedRequest {
                key: Id16(key.key),
                body: Id16(key.body),
                rows_upserted: outcome.rows_upserted,
                rows_patched: outcome.rows_patched,
                rows_deleted: outcome.rows_deleted,
                rows_remaining: outcome.rows_remaining,
                bytes_written: outcome.bytes_written,
            };
            self.receipts.push((position, receipt));
        }
    }

    /// Applies a bound request atomically; `None` if it needs another commit.
    fn apply_bound(
        &mut self,
        position: usize,
        batch: &WriteBatch,
        mut bound_write: BoundWrite,
    ) -> Result<Option<WriteOutcome>> {
        if bound_write.schema_changed {
            bind::start_backfills(&self.schema, &mut bound_write.schema, || {
                self.n_rows > 0 || has_documents(self.state, &self.tail.view(self.state.seq))
            });
        }
        let filter_matches = self
            .inputs
            .filter_matches
            .as_ref()
            .filter(|_| position == 0);
        let changes =
            RequestStager::new(self.base(), &bound_write, batch).run(position, filter_matches)?;
        if self.overwrites_another_key(&changes) {
            return Ok(None);
        }
        if let Some(ids) = self.inputs.writable_ids.get(&position) {
            changes.check_written_ids(ids)?;
        }
        let footprint = self.check_quotas(batch, &bound_write, &changes)?;
        let Changes {
            newest_versions,
            batches,
            outcome,
        } = changes;
        // All rows of a group are padded to its last schema. Half of the frame is left for ids, text and lists.
        let n_rows = self.n_rows + batches.iter().map(RecordBatch::num_rows).sum::<usize>();
        if !self.batches.is_empty()
            && rows::padded_bytes(&bound_write.schema, n_rows) > limits::FRAME_BYTES_MAX / 2
        {
            let message = "the write does not fit one commit with concurrent writes: send it again";
            return Err(Error::unavailable(message).with_retry_after_ms(100));
        }
        (self.n_rows, self.footprint) = (n_rows, footprint);
        self.is_cast = !bound_write.casts.is_empty();
        self.newest_versions.extend(newest_versions);
        self.batches.extend(batches);
        self.authors.attribute_batches(self.batches.len());
        if bound_write.schema_changed {
            self.schema = Arc::new(bound_write.schema);
        }
        Ok(Some(outcome))
    }

    /// Whether the latest request changes a document that another API key has changed in this group. An entry holds one version
    /// and one author of each document, and an undo needs both.
    #[allow(
        clippy::disallowed_methods,
        reason = "the answer is the same in any order"
    )]
    fn overwrites_another_key(&self, changes: &Changes) -> bool {
        let mut earlier_versions = changes
            .newest_versions
            .keys()
            .filter_map(|id| self.newest_versions.get(id));
        self.authors.has_several_keys()
            && earlier_versions.any(|version| !self.authors.is_of_latest_key(*version))
    }

    /// Returns the size of the namespace after a request. Errors: `QuotaExceeded`.
    #[allow(
        clippy::iter_over_hash_type,
        reason = "counts do not depend on the order"
    )]
    fn check_quotas(
        &self,
        batch: &WriteBatch,
        bound_write: &BoundWrite,
        changes: &Changes,
    ) -> Result<Footprint> {
        let allowance = &self.inputs.allowance;
        if bound_write.schema_changed {
            allowance
                .quotas
                .check_new_dimensions(&self.schema, &bound_write.schema)?;
        }
        // Soft deletes and expiry rewrite rows, but are ways to make room.
        let mut patched_attributes = batch.patches().iter().flat_map(|patch| &patch.attributes);
        let adds_data = !batch.upserts().is_empty()
            || batch.documents().patch_by_filter.is_some()
            || patched_attributes.any(|(name, _)| !name.starts_with('$'));
        let mut growth = Growth::from_bytes(if adds_data {
            changes.outcome.bytes_written
        } else {
            0
        });
        if allowance.quotas.limits_size() {
            let is_row = |version: &NewestVersion| matches!(version, NewestVersion::Row { .. });
            for (id, version) in &changes.newest_versions {
                let did_exist = match self.newest_versions.get(id) {
                    Some(earlier) => is_row(earlier),
                    None => allowance.exists(self.tail, id)?,
                };
                growth.count(did_exist, is_row(version));
            }
        }
        allowance.admit(self.footprint, growth, &bound_write.schema)
    }

    /// The documents as the next request finds them.
    fn base(&self) -> StagingBase<'_> {
        StagingBase {
            tail: self.tail,
            inputs: self.inputs,
            schema: &self.schema,
            batches: &self.batches,
            newest_versions: &self.newest_versions,
            n_requests: self.n_requests,
        }
    }

    /// The schema after the requests so far.
    pub(super) fn schema(&self) -> &NamespaceSchema {
        &self.schema
    }

    /// The documents that the requests so far store.
    pub(super) fn written_ids(&self) -> BTreeSet<DocId> {
        written_ids(&self.newest_versions)
    }

    fn seal(mut self, batch: Id16) -> Result<Commit> {
        // Readers of the log would take a dropped name with such a new type for a cast, and revive its values.
        let looks_cast = self.schema != self.state.schema
            && convert::retyped(&self.state.schema, &self.schema)
                .next()
                .is_some();
        if looks_cast && !self.is_cast {
            Arc::make_mut(&mut self.schema).next_attr_id += 1;
        }
        let effects = self.effects()?;
        if !self.is_purge {
            self.authors.sign_deletes(&self.schema);
        }
        let is_new_schema = self.schema != self.state.schema;
        let entry = Entry::Write(WriteEntry {
            batch,
            keyed: self
                .receipts
                .into_iter()
                .map(|(_, receipt)| receipt)
                .collect(),
            schema: is_new_schema.then_some(self.schema),
            authors: self.authors.into_entry_authors(None),
            load: None,
            positions: self.new_positions,
        });
        let body = Body::encode(&entry, &effects)?;
        Ok(Commit {
            entry,
            effects,
            body,
        })
    }

    /// The net effect: the newest version of each id, with rows in arrival order and deletes grouped by author.
    #[allow(
        clippy::iter_over_hash_type,
        reason = "what comes out is sorted: rows by place, deletes by author and id"
    )]
    fn effects(&mut self) -> Result<Effects> {
        let mut rows_by_batch: Vec<Vec<u32>> = vec![Vec::new(); self.batches.len()];
        let mut deleted_ids = Vec::new();
        for (id, version) in &self.newest_versions {
            match version {
                NewestVersion::Row { batch, row } => rows_by_batch[*batch].push(*row),
                NewestVersion::Deleted { deleter_position } => {
                    deleted_ids.push((self.authors.request_author(*deleter_position), id.clone()))
                }
            }
        }
        let mut kept_batches = Vec::new();
        for (batch_index, (batch, mut batch_rows)) in
            self.batches.iter().zip(rows_by_batch).enumerate()
        {
            self.authors.count_rows(batch_index, batch_rows.len());
            batch_rows.sort_unstable();
            if batch_rows.len() == batch.num_rows() && !batch_rows.is_empty() {
                kept_batches.push(batch.clone());
            } else if !batch_rows.is_empty() {
                kept_batches.push(rows::take_rows(batch, &batch_rows)?);
            }
        }
        let upserts = (!kept_batches.is_empty())
            .then(|| rows::concat(&kept_batches, &self.schema))
            .transpose()?;
        deleted_ids.sort_unstable();
        deleted_ids
            .iter()
            .for_each(|(deleter_position, _)| self.authors.count_delete(*deleter_position));
        let deleted_ids: Vec<DocId> = deleted_ids.into_iter().map(|(_, id)| id).collect();
        let deletes = match (deleted_ids.is_empty(), self.schema.id_kind) {
            (false, Some(kind)) => Some(rows::id_array(kind, &deleted_ids)?),
            _ => None,
        };
        Ok(Effects { upserts, deletes })
    }
}

/// Whether a state may have documents. Those that only the tail has deleted from a segment still count.
pub(super) fn has_documents(state: &State, tail: &TailView) -> bool {
    tail.live_rows > 0 || state.segments.iter().any(|segment| segment.live_rows() > 0)
}

fn check_body(receipt: &KeyedRequest, body: Id16) -> Result<()> {
    if receipt.body == body {
        return Ok(());
    }
    Err(Error::new(
        ErrorKind::Malformed,
        Code::IdempotencyKeyReused,
        "this `Idempotency-Key` was used before with another body",
    ))
}

/// The outcome of each request of a group; `None` if it was deferred.
pub(super) type Outcomes = Vec<Option<Result<WriteOutcome>>>;

/// Fills in the seq and resolves replays within the group.
pub(super) fn outcomes(dispositions: Vec<Disposition>, seq: WalSeq) -> Outcomes {
    let applied_outcomes: Vec<Option<WriteOutcome>> = dispositions
        .iter()
        .map(|disposition| match disposition {
            Disposition::Applies(outcome) => Some(WriteOutcome {
                seq,
                ..outcome.clone()
            }),
            Disposition::Unchanged(_)
            | Disposition::Repeats(_)
            | Disposition::RepeatsInGroup(_)
            | Disposition::Refused(_)
            | Disposition::Deferred => None,
        })
        .collect();
    let first_applied = applied_outcomes.iter().position(Option::is_some);
    dispositions
        .into_iter()
        .enumerate()
        .map(|(position, disposition)| match disposition {
            Disposition::Refused(error) => Some(Err(error)),
            // It has seen the earlier requests of this commit.
            Disposition::Unchanged(outcome)
                if first_applied.is_some_and(|first_position| first_position < position) =>
            {
                Some(Ok(WriteOutcome { seq, ..outcome }))
            }
            Disposition::Unchanged(outcome) | Disposition::Repeats(outcome) => Some(Ok(outcome)),
            Disposition::Applies(_) => Some(applied_outcome(&applied_outcomes, position)),
            Disposition::RepeatsInGroup(first_position) => {
                Some(applied_outcome(&applied_outcomes, first_position))
            }
            Disposition::Deferred => None,
        })
        .collect()
}

fn applied_outcome(
    applied_outcomes: &[Option<WriteOutcome>],
    position: usize,
) -> Result<WriteOutcome> {
    applied_outcomes
        .get(position)
        .cloned()
        .flatten()
        .ok_or_else(|| Error::internal("a repeated request has no first outcome"))
}
