//! Checks the pins of branches.

use std::collections::BTreeSet;

use super::Checker;
use super::survey::Survey;
use crate::error::{Error, Result};
use crate::format::path;
use crate::format::record::{self, Pin};
use crate::types::NamespaceId;

impl Checker<'_> {
    /// Checks the pins on a namespace, and returns their keys and the objects that they hold.
    pub(super) async fn pinned(&mut self, id: NamespaceId) -> Result<BTreeSet<String>> {
        let mut held = BTreeSet::new();
        for object in self.bucket.list(&path::pin_prefix(id), None, None).await? {
            match self.decoded(&object.key, record::decode::<Pin>).await? {
                Some(Ok(pin)) => held.extend(pin.objects),
                Some(Err(error)) => self.damaged(&object.key, &error),
                None => {}
            }
            held.insert(object.key);
        }
        Ok(held)
    }

    /// Checks that a branch's pin holds every borrowed object that the branch needs.
    pub(super) async fn own_pin(&mut self, id: NamespaceId, survey: &Survey) -> Result<()> {
        let Some(parent) = survey
            .newest
            .as_ref()
            .and_then(|newest| newest.parent.as_ref())
        else {
            return Ok(());
        };
        let key = path::pin(parent.namespace, id);
        let pin = match self.decoded(&key, record::decode::<Pin>).await? {
            Some(Err(error)) => {
                self.damaged(&key, &error);
                return Ok(());
            }
            found => found.and_then(Result::ok),
        };
        // A state read after the pin needs no object that was released from it.
        let fresh = self.settled(id).await?;
        let mut files = fresh
            .needed
            .segments()
            .flat_map(|(segment, _)| segment.objects());
        let is_held = |key: &String| {
            path::namespace_of(key) == id
                || pin.as_ref().is_some_and(|pin| pin.objects.contains(key))
        };
        match (files.find(|file| !is_held(&file.path)), &pin) {
            (None, _) => {}
            (Some(file), None) => self.missing(&key, &file.path),
            (Some(file), Some(_)) => self.damaged(
                &key,
                &Error::corrupted(format!(
                    "object `{key}` does not hold `{}`, which its branch needs",
                    file.path
                )),
            ),
        }
        Ok(())
    }
}
