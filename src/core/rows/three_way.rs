//! Three-way merges of documents and schemas, and reverts that keep later changes. `None` is a missing document.

use super::fields::Fields;
use crate::error::{Error, Result};
use crate::types::nesting::{Container, Containers};
use crate::types::{AttributeSchema, AttributeType, NamespaceSchema, system};

/// The effect of a branch's version of a document on the source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resolution {
    /// The branch did not change it, or both sides agree.
    Unchanged,
    /// Only the branch changed it.
    Apply,
    /// Both changed it, in different ways.
    Conflict,
}

/// Compares the source's (`ours`) and the branch's (`theirs`) version of a document with the one that they shared.
pub fn resolve(
    base: Option<&Fields>,
    ours: Option<&Fields>,
    theirs: Option<&Fields>,
) -> Resolution {
    if theirs == base || theirs == ours {
        Resolution::Unchanged
    } else if ours == base {
        Resolution::Apply
    } else {
        Resolution::Conflict
    }
}

/// Adds to `ours` the attributes that the branch added, and the options that only the branch changed. No attribute is dropped.
///
/// Errors: `InvalidRequest` naming the attribute if the two disagree about a type.
pub fn merge_schemas(
    base: &NamespaceSchema,
    ours: &NamespaceSchema,
    theirs: &NamespaceSchema,
) -> Result<NamespaceSchema> {
    let mut merged = ours.clone();
    merged.id_kind = agreed("the type of ids", ours.id_kind, theirs.id_kind, |kind| {
        kind.name()
    })?;
    merged.metric = agreed(
        "the distance metric",
        ours.metric,
        theirs.metric,
        |metric| metric.name(),
    )?;
    for (name, attribute) in &theirs.attributes {
        match (base.get(name), ours.get(name)) {
            (Some(_), None) => {}
            (None, None) => add(&mut merged, name, attribute, ours.id_kind.is_some())?,
            (shared, Some(own)) => {
                let kind = common_type(own.kind, attribute.kind).ok_or_else(|| {
                    mismatch(&format!("attribute `{name}`"), own.kind, attribute.kind)
                })?;
                let is_untouched = shared.is_some_and(|shared| {
                    AttributeSchema {
                        id: own.id,
                        kind: own.kind,
                        ..shared.clone()
                    } == *own
                });
                let options = if is_untouched { attribute } else { own };
                merged.attributes.insert(
                    name.clone(),
                    AttributeSchema {
                        id: own.id,
                        kind,
                        ..options.clone()
                    },
                );
            }
        }
    }
    for (path, container) in theirs
        .nesting
        .0
        .iter()
        .filter(|(path, _)| base.nesting.get(path).is_none())
    {
        let is_taken = ours
            .nesting
            .get(path)
            .map_or(ours.get(path).is_some(), |own| own != *container);
        if is_taken {
            return Err(mismatch(
                &format!("attribute `{path}`"),
                "another type",
                "an object or a list of objects",
            ));
        }
        merged.nesting.0.insert(path.clone(), *container);
    }
    Ok(merged)
}

fn add(
    merged: &mut NamespaceSchema,
    name: &str,
    attribute: &AttributeSchema,
    has_documents: bool,
) -> Result<()> {
    if let Some(name) = [system::EXPIRES_AT, system::DELETED_AT]
        .into_iter()
        .find(|system| *system == name)
    {
        merged.ensure_system_attribute(name);
        return Ok(());
    }
    if merged.nesting.get(name) == Some(Container::Object) {
        return Err(mismatch(
            &format!("attribute `{name}`"),
            "an object",
            attribute.kind,
        ));
    }
    if attribute.kind.is_vector() && has_documents {
        return Err(mismatch(
            &format!("attribute `{name}`"),
            "missing",
            attribute.kind,
        ));
    }
    let id = merged.add(name, attribute.kind, attribute.filterable)?;
    merged.attributes.insert(
        name.to_owned(),
        AttributeSchema {
            id,
            ..attribute.clone()
        },
    );
    Ok(())
}

fn common_type(ours: AttributeType, theirs: AttributeType) -> Option<AttributeType> {
    match (ours, theirs) {
        (AttributeType::ArrayUnknown, known @ AttributeType::Array(_))
        | (known @ AttributeType::Array(_), AttributeType::ArrayUnknown) => Some(known),
        _ => (ours == theirs).then_some(ours),
    }
}

fn agreed<T: Copy + PartialEq>(
    what: &str,
    ours: Option<T>,
    theirs: Option<T>,
    name: impl Fn(T) -> &'static str,
) -> Result<Option<T>> {
    match (ours, theirs) {
        (Some(ours), Some(theirs)) if ours != theirs => {
            Err(mismatch(what, name(ours), name(theirs)))
        }
        _ => Ok(ours.or(theirs)),
    }
}

fn mismatch(what: &str, ours: impl std::fmt::Display, theirs: impl std::fmt::Display) -> Error {
    Error::invalid(format!(
        "cannot merge: {what} is {ours} in the namespace and {theirs} in the branch; make the schemas agree first"
    ))
}

/// A document as it would be without some of its writes. The others are applied again, each to the attributes that it changed.
#[derive(Debug, Clone, PartialEq)]
pub struct Revert {
    actual: Option<Fields>,
    reverted: Option<Fields>,
    is_touched: bool,
    has_later_writes: bool,
}

impl Revert {
    /// Begins with the version before all writes.
    pub fn new(first: Option<Fields>) -> Self {
        Self {
            actual: first.clone(),
            reverted: first,
            is_touched: false,
            has_later_writes: false,
        }
    }

    /// Takes back the write that produced the next version.
    pub fn undo(&mut self, version: Option<Fields>) {
        self.is_touched = true;
        self.skip(version);
    }

    /// Leaves out a version that is neither taken back now nor kept: an earlier undo wrote it, or has taken it back.
    pub fn skip(&mut self, version: Option<Fields>) {
        self.actual = version;
    }

    /// Keeps the write that produced the next version. A change to a document that an undone write created keeps all of it.
    pub fn keep(&mut self, version: Option<Fields>, nesting: &Containers) {
        self.has_later_writes |= self.is_touched;
        match (&mut self.reverted, &self.actual, &version) {
            (Some(reverted), Some(before), Some(after)) => {
                // Attributes derived from a list of objects change with it.
                let is_changed = |name: &str| {
                    let unit = nesting.source_list(name).unwrap_or(name);
                    before.get(unit) != after.get(unit)
                };
                reverted.retain(|name, _| !is_changed(name));
                let changed = after.iter().filter(|(name, _)| is_changed(name));
                reverted.extend(changed.map(|(name, value)| (name.clone(), value.clone())));
            }
            _ => self.reverted.clone_from(&version),
        }
        self.actual = version;
    }

    /// The last version that was written.
    pub fn actual(&self) -> Option<&Fields> {
        self.actual.as_ref()
    }

    /// Whether a kept write followed an undone one.
    pub fn has_later_writes(&self) -> bool {
        self.has_later_writes
    }

    /// The version to write, unless the document already has it.
    pub fn change(&self) -> Option<Option<&Fields>> {
        (self.reverted != self.actual).then_some(self.reverted.as_ref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{IdKind, ScalarType, Value};

    /// Parses `a1 b2` as the attributes a = 1 and b = 2, and `-` as no document.
    fn version(text: &str) -> Option<Fields> {
        let field = |word: &str| {
            let (name, value) = word.split_at(word.len() - 1);
            (name.into(), Value::String(value.into()))
        };
        (text != "-").then(|| text.split_whitespace().map(field).collect())
    }

    #[test]
    fn only_different_changes_on_both_sides_conflict() {
        for (base, ours, theirs, expected) in [
            ("a1", "a2", "a1", Resolution::Unchanged),
            ("a1", "a2", "a2", Resolution::Unchanged),
            ("a1", "-", "-", Resolution::Unchanged),
            ("a1", "a1", "a2", Resolution::Apply),
            ("a1", "a1", "-", Resolution::Apply),
            ("-", "-", "a1", Resolution::Apply),
            ("a1", "a2", "a3", Resolution::Conflict),
            ("a1", "-", "a2", Resolution::Conflict),
            ("a1", "a2", "-", Resolution::Conflict),
            ("-", "a1", "a2", Resolution::Conflict),
        ] {
            let [base, ours, theirs] = [base, ours, theirs].map(version);
            assert_eq!(
                resolve(base.as_ref(), ours.as_ref(), theirs.as_ref()),
                expected,
                "{base:?} {ours:?} {theirs:?}"
            );
        }
    }

    #[test]
    fn revert_takes_back_marked_writes_and_keeps_the_attributes_that_others_changed() {
        let nesting = Containers([("l".to_owned(), Container::List)].into());
        for (versions, expected) in [
            ("a1 b1, !a2 b1", "a1 b1"),
            ("a1 b1, !a2 b1, a2 b2", "a1 b2"),
            ("a1 b1, !a2 b1, a3 b1", "a3 b1"),
            ("a1 b1, !a2 b1 c1, a2 c1", "a1"),
            ("a1, !a2, -", "-"),
            ("a1, !-", "a1"),
            ("a1, !-, -", "-"),
            ("a1, !-, b1", "b1"),
            ("-, !a1", "-"),
            ("-, !a1, a1 b1, !a2 b1", "a1 b1"),
            ("l1 l.x1 l.y1, !l2 l.x2 l.y1, l3 l.x2 l.y2", "l3 l.x2 l.y2"),
        ] {
            let mut steps = versions.split(", ");
            let mut revert = Revert::new(steps.next().and_then(version));
            for step in steps {
                match step.strip_prefix('!') {
                    Some(undone) => revert.undo(version(undone)),
                    None => revert.keep(version(step), &nesting),
                }
            }
            assert_eq!(revert.reverted, version(expected), "{versions}");
        }
    }

    #[test]
    fn schemas_merge_by_name_and_refuse_two_types_of_one_attribute() {
        let (text, number) = (
            AttributeType::Scalar(ScalarType::String),
            AttributeType::Scalar(ScalarType::Int),
        );
        let with = |schema: &NamespaceSchema, name, kind| {
            let mut schema = schema.clone();
            schema.add(name, kind, true).expect("room");
            schema
        };
        let empty = NamespaceSchema {
            id_kind: Some(IdKind::Uint),
            ..NamespaceSchema::default()
        };
        let base = with(&with(&empty, "title", text), "gone", text);
        let (mut ours, mut theirs) = (with(&base, "year", number), with(&base, "genre", text));
        ours.attributes.remove("gone");
        theirs.attributes.get_mut("title").expect("shared").regex = true;
        let merged = merge_schemas(&base, &ours, &theirs).expect("no conflict");
        let ids: Vec<_> = merged
            .attributes
            .iter()
            .map(|(name, one)| (name.as_str(), one.id.0, one.regex))
            .collect();
        assert_eq!(
            ids,
            [("genre", 3, false), ("title", 0, true), ("year", 2, false)]
        );
        let error = merge_schemas(&base, &ours, &with(&base, "year", text)).expect_err("two types");
        assert!(
            error
                .message()
                .contains("`year` is int in the namespace and string in the branch"),
            "{error}"
        );
    }
}
