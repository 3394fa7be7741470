//! Checks the pins of branches.

use std::collections::BTreeSet;

use super::Checker;
use super::survey::StateScan;
use crate::error::{Error, Result};
use crate::format::path;
use crate::format::record::{self, Pin};
use crate::types::NamespaceId;

impl Checker<'_> {
    /// Checks the pins on a namespace, and returns their keys and the objects that they hold.
    pub(super) async fn read_pins(&mut self, id: NamespaceId) -> Result<BTreeSet<String>> {
        let mut pinned_keys = BTreeSet::new();
        for object in self.bucket.list(&path::pin_prefix(id), None, None).await? {
            match self
                .read_decoded(&object.key, record::decode::<Pin>)
                .await?
            {
                Some(Ok(pin)) => pinned_keys.extend(pin.objects),
                Some(Err(error)) => self.report_damaged(&object.key, &error),
                None => {}
            }
            pinned_keys.insert(object.key);
        }
        Ok(pinned_keys)
    }

    /// Checks that a branch's pin holds every borrowed object that the branch needs.
    pub(super) async fn check_own_pin(&mut self, id: NamespaceId, scan: &StateScan) -> Result<()> {
        let Some(parent) = scan
            .newest_state
            .as_ref()
            .and_then(|newest_state| newest_state.parent.as_ref())
        else {
            return Ok(());
        };
        let key = path::pin(parent.namespace, id);
        let pin = match self.read_decoded(&key, record::decode::<Pin>).await? {
            Some(Err(error)) => {
                self.report_damaged(&key, &error);
                return Ok(());
            }
            decoded => decoded.and_then(Result::ok),
        };
        // A state read after the pin needs no object that was released from it.
        let fresh_scan = self.stable_scan(id).await?;
        let references = &fresh_scan.needed_references;
        let mut files = references
            .segments()
            .flat_map(|(segment, _)| segment.objects())
            .chain(references.vector_index_files().map(|(file, _)| file));
        let is_pinned = |key: &String| {
            path::namespace_of(key) == id
                || pin.as_ref().is_some_and(|pin| pin.objects.contains(key))
        };
        match (files.find(|file| !is_pinned(&file.path)), &pin) {
            (None, _) => {}
            (Some(file), None) => self.report_missing(&key, &file.path),
            (Some(file), Some(_)) => self.report_damaged(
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
