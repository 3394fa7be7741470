//! Quarantine markers: each corrupt object is recorded once, off the request path.
//!
//! Markers are advisory and block nothing. They only inform operators and `fsck`.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use super::NodeState;
use crate::error::{Error, ErrorKind};
use crate::format::path;
use crate::format::record::{self, Marker};
use crate::lsm::entry::Id16;
use crate::store::CreateOutcome;
use crate::types::NamespaceName;
use crate::types::lock::Mutex;

/// Maximum corrupt objects tracked per server. Further ones are not marked.
const TRACKED_OBJECTS_MAX: usize = 1_024;
/// Delay before an object is marked again. Its marker may have been removed after a restore.
const MARK_INTERVAL_MS: u64 = 10 * 60 * 1_000;
/// Retry delay after a failed marker write.
const MARKER_RETRY_MS: u64 = 10 * 1_000;
/// Maximum characters per text field of a marker.
const MARKER_TEXT_CHARS_MAX: usize = 1_024;

/// The objects that this server found corrupt.
#[derive(Debug, Default)]
pub(crate) struct Quarantine {
    /// Earliest time to mark each object again, in monotonic milliseconds.
    next_mark_ms: Mutex<BTreeMap<String, u64>>,
    /// A random id that identifies this server's markers.
    node: OnceLock<u128>,
}

impl Quarantine {
    /// Number of objects this server found corrupt since startup.
    pub(crate) fn objects(&self) -> u64 {
        self.next_mark_ms.lock().len() as u64
    }

    /// Returns `Some(is_new)` if the object should be marked.
    fn try_mark(&self, object: &str, now_ms: u64) -> Option<bool> {
        let mut deadlines = self.next_mark_ms.lock();
        let is_full = deadlines.len() >= TRACKED_OBJECTS_MAX;
        match deadlines.entry(object.to_owned()) {
            Entry::Occupied(entry) if *entry.get() > now_ms => None,
            Entry::Occupied(mut entry) => {
                entry.insert(now_ms.saturating_add(MARK_INTERVAL_MS));
                Some(false)
            }
            Entry::Vacant(_) if is_full => None,
            Entry::Vacant(entry) => {
                entry.insert(now_ms.saturating_add(MARK_INTERVAL_MS));
                Some(true)
            }
        }
    }

    fn schedule_retry(&self, object: &str, now_ms: u64) {
        if let Some(deadline_ms) = self.next_mark_ms.lock().get_mut(object) {
            *deadline_ms = now_ms.saturating_add(MARKER_RETRY_MS);
        }
    }
}

/// Namespaces whose last read on this server failed, each with the offending object.
#[derive(Debug, Default)]
pub(crate) struct UnreadableNamespaces(Mutex<BTreeMap<NamespaceName, String>>);

impl UnreadableNamespaces {
    /// Records the outcome of reading a namespace.
    pub(crate) fn record_outcome<T>(&self, name: &NamespaceName, outcome: &Result<T, Error>) {
        let object = match outcome {
            Ok(_) => None,
            Err(error) if error.kind() == ErrorKind::Corrupted => error.object(),
            // Other errors say nothing about the namespace.
            Err(_) => return,
        };
        let mut namespaces = self.0.lock();
        match object {
            Some(object) if namespaces.len() < TRACKED_OBJECTS_MAX => {
                namespaces.insert(name.clone(), object.to_owned());
            }
            Some(_) => {}
            None => {
                namespaces.remove(name);
            }
        }
    }

    /// Returns all entries, sorted by name.
    pub(crate) fn entries(&self) -> Vec<(NamespaceName, String)> {
        let namespaces = self.0.lock();
        namespaces
            .iter()
            .map(|(name, object)| (name.clone(), object.clone()))
            .collect()
    }
}

impl NodeState {
    /// Logs, counts and marks the corrupt object that `error` names, if any.
    ///
    /// Returns immediately: a task writes the marker and only logs a failure.
    pub(crate) fn report_damage(self: &Arc<Self>, error: &Error) {
        if error.kind() != ErrorKind::Corrupted {
            return;
        }
        let Some(object) = error.object() else {
            return;
        };
        let Some(is_newly_quarantined) = self
            .store_health
            .quarantine
            .try_mark(object, self.clock.monotonic_ms())
        else {
            return;
        };
        if is_newly_quarantined {
            self.metrics.damage.quarantined_objects_total.inc();
        }
        let node = Id16(
            *self
                .store_health
                .quarantine
                .node
                .get_or_init(|| self.entropy.next_u128()),
        );
        let key = path::quarantine(object);
        tracing::error!(
            object_key = %object,
            marker = %key,
            node = %format_args!("{:032x}", node.0),
            offset = error.offset(),
            expected = error.expected(),
            found = error.found(),
            error = %error.chain(),
            "quarantining damaged object"
        );
        let text = |text: &str| text.chars().take(MARKER_TEXT_CHARS_MAX).collect::<String>();
        let marker = Marker {
            object: object.to_owned(),
            kind: path::kind_of(object),
            offset: error.offset(),
            expected: error.expected().map(text),
            found: error.found().map(text),
            error: text(&error.chain()),
            at: self.clock.now(),
            node,
        };
        let shared = Arc::clone(self);
        self.tasks
            .spawn(async move { shared.put_marker(&key, &marker).await });
    }

    async fn put_marker(&self, key: &str, marker: &Marker) {
        let bytes = Bytes::from(record::encode(marker));
        let error = match self.bucket.create(key, bytes).await {
            Ok(CreateOutcome::Created { .. } | CreateOutcome::Exists) => return,
            Ok(CreateOutcome::Unknown(error)) | Err(error) => error,
        };
        let now_ms = self.clock.monotonic_ms();
        self.store_health
            .quarantine
            .schedule_retry(&marker.object, now_ms);
        tracing::warn!(object_key = %key, error = %error, "quarantine marker was not written");
    }

    /// Records any corruption in `outcome` and passes it through.
    pub(crate) fn inspect_damage<T>(
        self: &Arc<Self>,
        outcome: Result<T, Error>,
    ) -> Result<T, Error> {
        if let Err(error) = &outcome {
            self.report_damage(error);
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quarantine_marker_is_rewritten_only_after_the_repeat_or_retry_interval() {
        let quarantine = Quarantine::default();
        assert_eq!(quarantine.try_mark("a", 0), Some(true));
        assert_eq!(quarantine.try_mark("a", MARK_INTERVAL_MS - 1), None);
        assert_eq!(quarantine.try_mark("a", MARK_INTERVAL_MS), Some(false));
        assert_eq!(quarantine.try_mark("b", 5), Some(true));
        quarantine.schedule_retry("b", 5);
        assert_eq!(quarantine.try_mark("b", 5 + MARKER_RETRY_MS), Some(false));
        assert_eq!(quarantine.objects(), 2);
    }

    #[test]
    fn quarantine_tracks_a_bounded_number_of_objects() {
        let quarantine = Quarantine::default();
        for n in 0..TRACKED_OBJECTS_MAX + 10 {
            let begun = quarantine.try_mark(&n.to_string(), 0);
            assert_eq!(begun, (n < TRACKED_OBJECTS_MAX).then_some(true), "{n}");
        }
        assert_eq!(quarantine.objects(), TRACKED_OBJECTS_MAX as u64);
    }
}
