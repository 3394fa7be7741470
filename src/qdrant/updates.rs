//! The changes to points. Each is one commit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::{Value, json};

use super::collection::{Collection, PAYLOAD};
use super::field::Field;
use super::filter::Context;
use super::memory::translation_bytes_max;
use super::point::{PointId, has_id};
use super::selection::find_space;
use super::vector::{Space, Vector};
use crate::error::{Error, Result, allowance};
use crate::rows::json::to_raw;
use crate::types::WalSeq;
use crate::types::document::{Document, RawAttributes, RawValue};
use crate::types::filter::Filter;
use crate::types::json::{JsonEdit, JsonPath};
use crate::types::write::{DeleteByFilter, DocumentChanges, PatchByFilter};
use elacsym_engine::text::TextUse;

/// A kind of change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UpdateKind {
    /// Inserts or replaces points.
    Upsert,
    /// Deletes points.
    Delete,
    /// Sets keys of payloads.
    SetPayload,
    /// Replaces payloads.
    OverwritePayload,
    /// Removes keys of payloads.
    DeletePayload,
    /// Removes payloads.
    ClearPayload,
    /// Replaces vectors of points.
    UpdateVectors,
    /// Removes vectors of points.
    DeleteVectors,
}

/// The kinds by their names in a batch.
const KINDS: [(&str, UpdateKind); 8] = [
    ("upsert", UpdateKind::Upsert),
    ("delete", UpdateKind::Delete),
    ("set_payload", UpdateKind::SetPayload),
    ("overwrite_payload", UpdateKind::OverwritePayload),
    ("delete_payload", UpdateKind::DeletePayload),
    ("clear_payload", UpdateKind::ClearPayload),
    ("update_vectors", UpdateKind::UpdateVectors),
    ("delete_vectors", UpdateKind::DeleteVectors),
];

/// A change, and the points that must exist for it.
struct Update {
    changes: DocumentChanges,
    required_ids: Vec<PointId>,
}

impl Update {
    /// The number of points that the change names.
    fn n_points(&self) -> usize {
        let changes = &self.changes;
        let n_written = changes.upserts.as_ref().map_or(0, Vec::len)
            + changes.patches.as_ref().map_or(0, Vec::len)
            + changes.deletes.as_ref().map_or(0, Vec::len);
        // A change of payloads names its points in a filter.
        n_written.max(self.required_ids.len())
    }
}

/// The reply to a change. It is durable and visible by then, whatever `wait` says.
pub(super) fn completed(seq: WalSeq) -> Value {
    json!({"operation_id": seq, "status": "completed"})
}

/// Gives the replies to changes the status that a client expects if it did not ask to wait.
pub(super) fn acknowledge(reply: &mut Value) {
    match reply {
        Value::Array(replies) => replies.iter_mut().for_each(acknowledge),
        Value::Object(fields) if fields.contains_key("operation_id") => {
            reply["status"] = "acknowledged".into()
        }
        _ => {}
    }
}

/// Makes one change, or with `None` those of a batch in order. None is made unless all are well-formed, and together fit the
/// quotas of batch size and rate.
pub(super) async fn apply(
    mut collection: Collection,
    kind: Option<UpdateKind>,
    body: Value,
    n_bytes: u64,
) -> Result<Value> {
    let settings = collection.settings();
    let is_bytes =
        |space: &&Space| settings["params"]["vectors"][&space.name]["datatype"] == "uint8";
    let byte_spaces = collection
        .spaces
        .iter()
        .filter(is_bytes)
        .map(|space| space.name.clone())
        .collect();
    let parser = Parser {
        context: collection.filter_context(),
        byte_spaces,
        payload: PAYLOAD.into(),
    };
    let parse = move || {
        let request = Field::root(&body);
        match kind {
            Some(kind) => Ok(vec![parser.update(kind, &request)?]),
            None => request.required("operations")?.list(|operation| {
                let (name, request) = operation.one_of(&KINDS.map(|(name, _)| name))?;
                let kind = KINDS
                    .into_iter()
                    .find_map(|(own_name, kind)| (own_name == name).then_some(kind));
                parser.update(kind.unwrap_or(UpdateKind::Upsert), &request)
            }),
        }
    };
    let parse = move || allowance::within(translation_bytes_max(n_bytes), parse)?;
    let updates = collection.tenant.compute(n_bytes, parse).await?;
    let n_points = updates.iter().map(Update::n_points).sum();
    collection.tenant.check_batch_size(n_points)?;
    collection.count_as_requests(updates.len())?;
    let mut replies = Vec::new();
    for update in updates {
        let points = collection.fetch(&update.required_ids, &[]).await?;
        if let Some(id) = update
            .required_ids
            .iter()
            .find(|id| !points.contains_key(id))
        {
            return Err(id.not_found());
        }
        collection.write(update.changes.into()).await?;
        replies.push(completed(collection.seq));
    }
    Ok(if kind.is_some() {
        replies.swap_remove(0)
    } else {
        replies.into()
    })
}

struct Parser {
    context: Context,
    /// The names of the vectors with the datatype `uint8`.
    byte_spaces: BTreeSet<String>,
    payload: Arc<str>,
}

/// A write names an id once, so the last version of a point counts.
type Points = BTreeMap<PointId, RawAttributes>;

fn documents(points: Points) -> Option<Vec<Document>> {
    Some(
        points
            .into_iter()
            .map(|(id, attributes)| Document {
                id: id.to_raw(),
                attributes,
            })
            .collect(),
    )
}

fn refuse_empty(n_points: usize) -> Result<()> {
    if n_points == 0 {
        return Err(Error::invalid(
            "Empty update request: expected at least one point",
        ));
    }
    Ok(())
}

impl Parser {
    fn update(&self, kind: UpdateKind, request: &Field<'_>) -> Result<Update> {
        request.refuse_shards()?;
        let payload = || {
            request
                .required("payload")
                .and_then(|payload| self.payload(&payload))
        };
        let patch = |attributes, edits| self.patch(request, attributes, edits);
        match kind {
            UpdateKind::Upsert => self.upsert(request),
            UpdateKind::Delete => {
                let mut changes = DocumentChanges::default();
                match self.selected(request)? {
                    (filter, None) => {
                        changes.delete_by_filter = Some(DeleteByFilter {
                            filter,
                            allow_partial: false,
                        })
                    }
                    (_, Some(ids)) => {
                        changes.deletes = Some(
                            BTreeSet::from_iter(ids)
                                .iter()
                                .map(PointId::to_raw)
                                .collect(),
                        )
                    }
                }
                Ok(Update {
                    changes,
                    required_ids: Vec::new(),
                })
            }
            UpdateKind::SetPayload => {
                let path = request
                    .optional("key", Field::json_path)?
                    .unwrap_or_default();
                patch(Vec::new(), vec![JsonEdit::Merge(path, payload()?.1)])
            }
            UpdateKind::OverwritePayload => patch(vec![payload()?], Vec::new()),
            UpdateKind::DeletePayload => {
                let paths: Vec<JsonPath> = request.required("keys")?.list(Field::json_path)?;
                patch(
                    Vec::new(),
                    paths.into_iter().map(JsonEdit::Remove).collect(),
                )
            }
            UpdateKind::ClearPayload => patch(
                vec![(Arc::clone(&self.payload), RawValue::Null)],
                Vec::new(),
            ),
            UpdateKind::UpdateVectors => self.update_vectors(request),
            UpdateKind::DeleteVectors => {
                let (_, names) = request.one_of(&["vector", "vectors"])?;
                let attributes =
                    BTreeSet::from_iter(names.list(|name| {
                        Ok(&find_space(&self.context.spaces, name.text()?)?.attribute)
                    })?);
                if attributes.is_empty() {
                    return Err(names.out_of_range("must specify vector names to delete"));
                }
                patch(
                    attributes
                        .into_iter()
                        .map(|name| (name.as_str().into(), RawValue::Null))
                        .collect(),
                    Vec::new(),
                )
            }
        }
    }

    fn filter(&self, request: &Field<'_>, name: &str) -> Result<Option<Filter>> {
        request.optional(name, |field| super::filter::parse(field, &self.context))
    }

    /// The points that a request selects, with their ids if it lists them.
    fn selected(&self, request: &Field<'_>) -> Result<(Filter, Option<Vec<PointId>>)> {
        match request.one_of(&["points", "filter"])? {
            ("points", ids) => {
                let ids = ids.list(PointId::parse)?;
                Ok((has_id(&ids), Some(ids)))
            }
            (_, filter) => Ok((super::filter::parse(&filter, &self.context)?, None)),
        }
    }

    fn patch(
        &self,
        request: &Field<'_>,
        attributes: RawAttributes,
        edits: Vec<JsonEdit>,
    ) -> Result<Update> {
        let (filter, ids) = self.selected(request)?;
        let edits = BTreeMap::from_iter((!edits.is_empty()).then(|| (PAYLOAD.to_owned(), edits)));
        let patch = PatchByFilter {
            filter,
            attributes,
            edits,
            allow_partial: false,
        };
        Ok(Update {
            changes: DocumentChanges {
                patch_by_filter: Some(patch),
                ..DocumentChanges::default()
            },
            required_ids: ids.unwrap_or_default(),
        })
    }

    fn payload(&self, field: &Field<'_>) -> Result<(Arc<str>, RawValue)> {
        field.object()?;
        Ok((Arc::clone(&self.payload), to_raw(field.value)))
    }

    fn vector(&self, name: &str, field: &Field<'_>) -> Result<(Arc<str>, RawValue)> {
        let vector = Vector::parse(field, TextUse::Stored)?;
        let space = find_space(&self.context.spaces, name)?;
        let mut vector = space.admit(vector)?;
        if self.byte_spaces.contains(name) {
            vector
                .parts_mut()
                .iter_mut()
                .flatten()
                .for_each(|number| *number = f32::from(*number as u8));
        } else {
            space.normalize(&mut vector);
        }
        Ok((space.attribute.as_str().into(), vector.to_raw()))
    }

    fn vectors(&self, field: &Field<'_>) -> Result<RawAttributes> {
        if !field.value.is_object() || field.value["model"].is_string() {
            return Ok(vec![self.vector("", field)?]);
        }
        field
            .entries()?
            .map(|(name, vector)| self.vector(name, &vector))
            .collect()
    }

    fn listed_points(&self, list: &Field<'_>) -> Result<Points> {
        let point = |point: Field<'_>| {
            let mut attributes = self.vectors(&point.required("vector")?)?;
            attributes.extend(point.optional("payload", |payload| self.payload(payload))?);
            Ok::<_, Error>((PointId::parse(&point.required("id")?)?, attributes))
        };
        let mut points = Points::new();
        for entry in list.items()?.map(point) {
            points.extend([entry?]);
        }
        Ok(points)
    }

    fn columns(&self, batch: &Field<'_>) -> Result<Points> {
        let ids = batch.required("ids")?.list(PointId::parse)?;
        let vectors = batch.required("vectors")?;
        let named_columns = if vectors.value.is_object() {
            vectors.entries()?.collect()
        } else {
            vec![("", vectors.clone())]
        };
        let payloads = batch.get("payloads");
        let mut rows = vec![RawAttributes::new(); ids.len()];
        for (name, column) in named_columns
            .iter()
            .map(|(name, column)| (Some(*name), column))
            .chain(payloads.iter().map(|column| (None, column)))
        {
            let cells = column.items()?;
            if cells.len() != ids.len() {
                return Err(column.out_of_range(format_args!(
                    "expected as many as the {} ids, found {}",
                    ids.len(),
                    cells.len()
                )));
            }
            for (row, cell) in rows.iter_mut().zip(cells) {
                match name {
                    Some(name) => row.push(self.vector(name, &cell)?),
                    None if cell.value.is_null() => {}
                    None => row.push(self.payload(&cell)?),
                }
            }
        }
        let mut points = Points::new();
        points.extend(ids.into_iter().zip(rows));
        Ok(points)
    }

    fn upsert(&self, request: &Field<'_>) -> Result<Update> {
        let mut points = match request.one_of(&["points", "batch"])? {
            ("points", list) => self.listed_points(&list)?,
            (_, batch) => self.columns(&batch)?,
        };
        refuse_empty(points.len())?;
        let mut condition = self.filter(request, "update_filter")?;
        let mut changes = DocumentChanges::default();
        match request.get("update_mode") {
            Some(mode) if mode.value == "update_only" => {
                // A patch skips a missing point, and replaces an existing one if it names every attribute.
                let names = Vec::from_iter(
                    self.context
                        .spaces
                        .iter()
                        .map(|space| space.attribute.as_str())
                        .chain([PAYLOAD]),
                );
                for attributes in points.values_mut() {
                    let missing = Vec::from_iter(names.iter().filter(|name| {
                        attributes.iter().all(|(own_name, _)| **own_name != ***name)
                    }));
                    attributes.extend(
                        missing
                            .into_iter()
                            .map(|name| (Arc::from(*name), RawValue::Null)),
                    );
                }
                changes.patches = documents(points);
            }
            Some(mode) if mode.value == "insert_only" => {
                condition = Some(Filter::Or(Vec::new()));
                changes.upserts = documents(points);
            }
            Some(mode) if mode.value != "upsert" => {
                return Err(mode.expected("`upsert`, `insert_only` or `update_only`"));
            }
            _ => changes.upserts = documents(points),
        }
        if let Some(condition) = condition {
            changes.set_condition(condition.into());
        }
        Ok(Update {
            changes,
            required_ids: Vec::new(),
        })
    }

    fn update_vectors(&self, request: &Field<'_>) -> Result<Update> {
        let mut points = Points::new();
        for point in request.required("points")?.items()? {
            let field = point.required("vector")?;
            let vectors = self.vectors(&field)?;
            if vectors.is_empty() {
                return Err(field.out_of_range("must specify vectors to update for point"));
            }
            let earlier = points
                .entry(PointId::parse(&point.required("id")?)?)
                .or_default();
            earlier.retain(|(name, _)| vectors.iter().all(|(later_name, _)| later_name != name));
            earlier.extend(vectors);
        }
        refuse_empty(points.len())?;
        let condition = self.filter(request, "update_filter")?;
        let required_ids = points
            .keys()
            .filter(|_| condition.is_none())
            .cloned()
            .collect();
        let changes = DocumentChanges {
            patches: documents(points),
            patch_condition: condition.map(Into::into),
            ..DocumentChanges::default()
        };
        Ok(Update {
            changes,
            required_ids,
        })
    }
}
