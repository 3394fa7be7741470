//! Takes back some writes of a document, and keeps the changes of the others. `None` is a missing document.

use super::derived::DerivedVectors;
use super::fields::{Fields, is_hidden};
use crate::types::{NamespaceSchema, Timestamp, system};

/// A document as it would be without some of its writes. The others are applied again, each to the attributes that it changed.
#[derive(Debug, Clone, PartialEq)]
pub struct Revert {
    actual_version: Option<Fields>,
    reverted_version: Option<Fields>,
    is_touched: bool,
    has_later_writes: bool,
    /// The time of the next version.
    now: Timestamp,
    /// Whether a write that is left out has replaced the hidden `reverted_version`, which then counts as missing.
    is_replaced: bool,
}

impl Revert {
    /// Begins with the version before all writes.
    pub fn new(first: Option<Fields>) -> Self {
        Self {
            actual_version: first.clone(),
            reverted_version: first,
            is_touched: false,
            has_later_writes: false,
            now: Timestamp(0),
            is_replaced: false,
        }
    }

    /// Sets the time of the next version, which decides whether the document had expired.
    pub fn set_time(&mut self, now: Timestamp) {
        self.now = now;
    }

    /// Takes back the write that produced the next version.
    pub fn undo(&mut self, version: Option<Fields>, derived: &DerivedVectors) {
        self.is_touched = true;
        self.skip(version, derived);
    }

    /// Leaves out a version that is neither taken back now nor kept: an earlier undo wrote it, or has taken it back.
    pub fn skip(&mut self, version: Option<Fields>, derived: &DerivedVectors) {
        let is_hidden_now = |fields: &Option<Fields>| {
            fields
                .as_ref()
                .map(|document| is_hidden(document, self.now))
        };
        self.is_replaced |= is_hidden_now(&self.reverted_version) == Some(true)
            && is_hidden_now(&version) == Some(false);
        self.advance(version, derived, false);
    }

    /// Follows a version in which only vectors are new, from a model. They go with their texts, whichever writes are taken back.
    pub fn follow_model(&mut self, version: Option<Fields>, derived: &DerivedVectors) {
        let replaces_vector = (self.actual_version.as_ref().zip(version.as_ref()))
            .is_some_and(|(before, after)| !derived.are_sole_addition(before, after));
        self.advance(version, derived, replaces_vector);
    }

    /// Keeps the write that produced the next version. A change to a document that an undone write created keeps all of it.
    ///
    /// A write over a hidden document creates it, as it does once a purge has run.
    pub fn keep(
        &mut self,
        version: Option<Fields>,
        schema: &NamespaceSchema,
        derived: &DerivedVectors,
    ) {
        self.has_later_writes |= self.is_touched;
        let is_replaced = std::mem::take(&mut self.is_replaced);
        match (&mut self.reverted_version, &self.actual_version, &version) {
            (Some(reverted_version), Some(before), Some(after))
                if !is_replaced
                    && (!is_hidden(before, self.now) || is_restore(before, after, derived)) =>
            {
                // Attributes derived from a list of objects change with it, and a text and all its vectors with each other.
                let is_changed = |name: &str| {
                    let name = derived.source_of(name).unwrap_or(name);
                    let unit = schema.nesting.source_list(name).unwrap_or(name);
                    before.get(unit) != after.get(unit) || derived.is_replaced(name, before, after)
                };
                reverted_version.retain(|name, _| !is_changed(name));
                let changed_fields = after.iter().filter(|(name, _)| is_changed(name));
                reverted_version
                    .extend(changed_fields.map(|(name, value)| (name.clone(), value.clone())));
            }
            _ => self.reverted_version.clone_from(&version),
        }
        self.advance(version, derived, false);
    }

    /// Moves on to the next version, which may have the vectors that an older text lacks.
    fn advance(&mut self, version: Option<Fields>, derived: &DerivedVectors, replaces: bool) {
        if let Some((reverted_version, version)) =
            self.reverted_version.as_mut().zip(version.as_ref())
        {
            derived.adopt(reverted_version, version, replaces);
        }
        self.actual_version = version;
    }

    /// The last version that was written.
    pub fn actual(&self) -> Option<&Fields> {
        self.actual_version.as_ref()
    }

    /// Whether a kept write followed an undone one.
    pub fn has_later_writes(&self) -> bool {
        self.has_later_writes
    }

    /// The version to write, unless the document already has it.
    pub fn change(&self) -> Option<Option<&Fields>> {
        (self.reverted_version != self.actual_version).then_some(self.reverted_version.as_ref())
    }
}

/// Whether `after` only ends the soft delete of `before`.
fn is_restore(before: &Fields, after: &Fields, derived: &DerivedVectors) -> bool {
    let mut visible_fields = before.clone();
    visible_fields.remove(system::DELETED_AT).is_some()
        && derived.are_sole_difference(&visible_fields, after)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::fields::parse_version as version;
    use crate::types::nesting::Container;

    #[test]
    fn revert_undoes_the_chosen_writes_and_keeps_changes_by_other_writes() {
        let mut schema = NamespaceSchema::default();
        schema.nesting.0.insert("l".to_owned(), Container::List);
        let derived = DerivedVectors::default().with_ended([("u", "t"), ("v", "t")]);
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
            ("t1 u1, !t2 u2, t2 u2 v2", "t1 u1"),
            ("t1 a1, !t1 a2 u1", "t1 a1 u1"),
            ("t1 u1 v1, !t2 u2 v2, t2 u2 v3", "t2 u2 v3"),
            ("t1 u1 v1, !t1 u2 v1, t3 u3 v3", "t3 u3 v3"),
        ] {
            let mut steps = versions.split(", ");
            let mut revert = Revert::new(steps.next().and_then(version));
            for step in steps {
                match step.strip_prefix('!') {
                    Some(undone) => revert.undo(version(undone), &derived),
                    None => revert.keep(version(step), &schema, &derived),
                }
            }
            assert_eq!(revert.reverted_version, version(expected), "{versions}");
        }
    }
}
