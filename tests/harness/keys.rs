//! The key service of a simulated store: a revoked key makes its objects unreadable, but they can still be listed and deleted.

use std::collections::{BTreeMap, BTreeSet};

use elacsym_engine::store::StoreError;
use parking_lot::Mutex;

#[derive(Debug, Default)]
pub struct KeyService {
    /// The customer's key of each encrypted object.
    object_keys: Mutex<BTreeMap<String, String>>,
    revoked_keys: Mutex<BTreeSet<String>>,
}

impl KeyService {
    pub fn set_revoked(&self, encryption_key: &str, is_revoked: bool) {
        let mut revoked_keys = self.revoked_keys.lock();
        if is_revoked {
            revoked_keys.insert(encryption_key.to_owned());
        } else {
            revoked_keys.remove(encryption_key);
        }
    }

    /// Notes the key under which an object was written; `None` for a plain or a deleted object.
    pub(crate) fn note_write(&self, object: &str, encryption_key: Option<String>) {
        let mut object_keys = self.object_keys.lock();
        match encryption_key {
            Some(encryption_key) => object_keys.insert(object.to_owned(), encryption_key),
            None => object_keys.remove(object),
        };
    }

    pub(crate) fn check_key(
        &self,
        operation: &'static str,
        object: &str,
        encryption_key: &str,
    ) -> Result<(), StoreError> {
        if self.revoked_keys.lock().contains(encryption_key) {
            return Err(StoreError::key_refused(
                operation,
                object,
                "simulated revocation",
            ));
        }
        Ok(())
    }

    pub(crate) fn check_read(
        &self,
        operation: &'static str,
        object: &str,
    ) -> Result<(), StoreError> {
        match self.object_keys.lock().get(object) {
            Some(encryption_key) => self.check_key(operation, object, encryption_key),
            None => Ok(()),
        }
    }
}
