//! The customers' keys of namespaces, and the bucket layer that writes each object under the key of its namespace.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;

use super::NodeState;
use crate::error::{Error, Result};
use crate::format::path;
use crate::format::record::{self, Genesis};
use crate::lsm::State;
use crate::store::encryption::{check_key, with_key};
use crate::store::{Bucket, CreateOutcome, Layer, StoreError};
use crate::types::encryption::EncryptionKey;
use crate::types::lock::{Mutex, RwLock};
use crate::types::{NamespaceId, NamespaceName};

/// Namespaces remembered to have no key. One that is forgotten costs a read of its birth record.
const PLAIN_NAMESPACES_MAX: usize = 200_000;

/// The keys of the incarnations that this node has met. An incarnation never changes its key.
#[derive(Debug, Default)]
pub(crate) struct Keys {
    /// Never forgotten, since they also keep files off the disk cache.
    encrypted: RwLock<BTreeMap<NamespaceId, Arc<EncryptionKey>>>,
    plain: Mutex<BTreeSet<NamespaceId>>,
}

impl Keys {
    pub(crate) fn note(&self, id: NamespaceId, key: Option<&EncryptionKey>) {
        if let Some(key) = key {
            let mut encrypted = self.encrypted.write();
            encrypted.entry(id).or_insert_with(|| Arc::new(key.clone()));
            return;
        }
        let mut plain = self.plain.lock();
        if plain.len() >= PLAIN_NAMESPACES_MAX {
            plain.clear();
        }
        plain.insert(id);
    }

    /// Notes the owners of a state's files. A branch has the key of the ancestors that it borrows from.
    pub(crate) fn note_files(&self, state: &State) {
        if let Some(key) = state.encryption_key() {
            let owners = state.objects().map(|file| path::namespace_of(&file.path));
            for id in BTreeSet::from_iter(owners) {
                self.note(id, Some(&key));
            }
        }
    }

    /// Whether an object is known to lie under a customer's key.
    pub(super) fn is_encrypted(&self, object: &str) -> bool {
        let encrypted = self.encrypted.read();
        !encrypted.is_empty() && encrypted.contains_key(&path::namespace_of(object))
    }

    /// The key of an incarnation; the outer `None` if it is not known.
    fn find(&self, id: NamespaceId) -> Option<Option<Arc<EncryptionKey>>> {
        let key = self.encrypted.read().get(&id).cloned();
        key.map(Some)
            .or_else(|| self.plain.lock().contains(&id).then_some(None))
    }
}

/// A bucket layer that gives each write below `ns/` the key of its namespace.
#[derive(Debug)]
pub(super) struct NamespaceKeyLayer {
    pub(super) wrapped_bucket: Arc<dyn Bucket>,
    pub(super) keys: Arc<Keys>,
}

impl NamespaceKeyLayer {
    /// Runs a write under the key of its object. Without knowing that key, it writes nothing.
    async fn write<T>(
        &self,
        object: &str,
        write: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        let id = path::namespace_of(object);
        if id.0.is_nil() {
            return write.await;
        }
        let key = match self.keys.find(id) {
            Some(key) => key,
            None => self
                .read_key(id)
                .await
                .map_err(|error| StoreError::determinate("create", object, error.message()))?,
        };
        with_key(key, write).await
    }

    async fn read_key(&self, id: NamespaceId) -> Result<Option<Arc<EncryptionKey>>> {
        let object = path::genesis(id);
        if let Some(bytes) = self.wrapped_bucket.get(&object).await?.into_bytes() {
            let genesis: Genesis = record::decode(&object, &bytes)?;
            self.keys.note(id, genesis.key());
        }
        Ok(self.keys.find(id).flatten())
    }
}

#[async_trait]
impl Layer for NamespaceKeyLayer {
    fn wrapped(&self) -> &dyn Bucket {
        &*self.wrapped_bucket
    }

    async fn on_create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        self.write(key, self.wrapped_bucket.create(key, bytes))
            .await
    }

    async fn on_put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.write(key, self.wrapped_bucket.put(key, bytes)).await
    }

    fn on_try_get_ranges(&self, key: &str, ranges: &[Range<u64>]) -> Option<Vec<Bytes>> {
        self.wrapped_bucket.try_get_ranges(key, ranges)
    }
}

impl NodeState {
    /// Checks that a new namespace may name a key, and that the store encrypts under it. Errors: `InvalidRequest`, `Unavailable`.
    pub(crate) async fn admit_key(&self, name: &NamespaceName, key: &EncryptionKey) -> Result<()> {
        if !key.is_allowed(name, &self.options.encryption.allowed_keys) {
            return Err(Error::invalid(format!(
                "encryption key `{}` is not allowed for namespace `{name}`: ask the operator for a rule in `encryption.allowed_keys`",
                key.name
            )));
        }
        check_key(&*self.bucket, key, &path::probe(self.entropy.next_u128())).await
    }
}
