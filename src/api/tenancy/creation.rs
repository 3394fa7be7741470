//! Admission of new namespaces: the limit of their creator, and the names that an operator has closed.
//!
//! Both are read from the bucket at each creation, so they hold exactly over all servers and take no memory.

use bytes::Bytes;
use futures::stream::{self, StreamExt, TryStreamExt};

use super::Tenancy;
use super::creators::empty_record;
use crate::access::{Directory, KeySpec, NewKey, Principal, forbidden};
use crate::engine::Creation;
use crate::error::{Error, Fact, Result};
use crate::format::access::{
    AccessChange, CreatorRecord, NamespaceLimit, Reservation, Role, closed_key,
};
use crate::types::NamespaceName;
use crate::types::quota::exceeded;

/// Time for which a reservation counts although its namespace has not appeared, milliseconds.
const RESERVATION_TTL_MS: i64 = 600_000;
const LOOKUP_CONCURRENCY: usize = 16;
/// A creator at its limit has each of its names looked up, to find deleted ones. With more names than this, a search in vain
/// delays the next by some milliseconds for each, so that refused requests do not multiply into requests to the store.
const UNPACED_NAMES_MAX: usize = 32;
const PAUSE_MS_PER_NAME: u64 = 10;

/// The limit of a key, and its use.
#[derive(Debug)]
pub struct KeyQuotas {
    /// The namespaces that it may create; `None` is unlimited.
    pub max_namespaces: Option<u64>,
    /// The namespaces that count against that limit, sorted.
    pub namespaces: Vec<String>,
}

impl Tenancy {
    /// Decides whether a principal may create a namespace, and counts it.
    ///
    /// Errors: `PermissionDenied` for a closed name; `Conflict` for an alias; `QuotaExceeded`; `Unavailable`; `Corrupted`. Cancel safe.
    pub async fn admit_creation(
        &self,
        principal: &Principal,
        creation: Creation<'_>,
    ) -> Result<()> {
        let name = creation.name;
        self.check_no_alias(name).await?;
        if principal.is_operator() {
            if creation.is_final && creation.record > 1 {
                self.reopen(name).await?;
            }
            return Ok(());
        }
        if self.is_closed(name).await? {
            let message = format!(
                "namespace `{name}` was deleted by an operator: only an operator can create it again"
            );
            return Err(forbidden(message).with_fact(Fact::Namespace(name.to_string())));
        }
        if principal.is_token()
            && principal
                .max_namespaces
                .or(self.default_max_namespaces)
                .is_none()
        {
            return Ok(());
        }
        let reserve = |record| self.reserve(principal, creation, record);
        self.creators
            .update(principal.label(), reserve)
            .await
            .map(drop)
    }

    /// Creates a key with a limit. The namespaces of an earlier key of its name do not count.
    ///
    /// Errors: as [`crate::access::Authenticator::create_key`].
    pub async fn create_key(
        &self,
        actor: &str,
        spec: KeySpec,
        limit: NamespaceLimit,
    ) -> Result<NewKey> {
        check_limit(spec.role, &spec.namespaces, limit)?;
        self.check_hidden_attributes(&spec).await?;
        let new_key = self.auth.create_key(actor, spec).await?;
        let name = &new_key.key.name;
        let reset_record = |_| async move { Ok(empty_record(name, limit)) };
        if let Err(error) = self.creators.update(name, reset_record).await {
            // Nobody learns the secret, but a rotation would issue one without the limit.
            if self.auth.revoke_key(actor, name).await.is_ok() {
                return Err(error);
            }
            let message =
                format!("key `{name}` may exist without its limit: revoke it, and create it again");
            return Err(Error::outcome_unknown(message).with_source(error));
        }
        Ok(new_key)
    }

    /// Returns the limit of a stored key and its use. Errors: `NotFound`, `Unavailable`, `Corrupted`. Cancel safe.
    pub async fn key_quotas(&self, name: &str) -> Result<KeyQuotas> {
        let key = self.auth.key(name).await?;
        let record = self.creators.read(name).await?;
        let live_reservations = self.live_reservations(record.reservations).await?;
        let mut namespaces: Vec<_> = live_reservations
            .into_iter()
            .map(|reservation| reservation.name)
            .collect();
        namespaces.sort();
        Ok(KeyQuotas {
            max_namespaces: self
                .resolve(record.limit)
                .filter(|_| !is_operator(key.role, &key.namespaces)),
            namespaces,
        })
    }

    /// Changes the limit of a stored key. Errors: `InvalidRequest` for an operator's; `OutcomeUnknown`; as `key_quotas`.
    pub async fn set_key_limit(
        &self,
        actor: &str,
        name: &str,
        limit: NamespaceLimit,
    ) -> Result<()> {
        let key = self.auth.key(name).await?;
        check_limit(key.role, &key.namespaces, limit)?;
        // The entry changes nothing, but puts the call into the audit log.
        let audit = |directory: &Directory, _| {
            Ok((
                AccessChange::PutKey(self.auth.find_stored_key(directory, name)?.clone()),
                (),
            ))
        };
        self.log.commit((actor, "set_key_quotas"), audit).await?;
        let set_limit =
            |record: CreatorRecord| async move { Ok(CreatorRecord { limit, ..record }) };
        self.creators.update(name, set_limit).await.map(drop)
    }

    pub(super) async fn is_closed(&self, name: &NamespaceName) -> Result<bool> {
        let marker = self.engine.bucket().get(&closed_key(name)).await?;
        Ok(marker.into_bytes().is_some())
    }

    /// Reserves a name for operators.
    pub(super) async fn close(&self, name: &NamespaceName) -> Result<()> {
        Ok(self
            .engine
            .bucket()
            .put(&closed_key(name), Bytes::new())
            .await?)
    }

    pub(super) async fn reopen(&self, name: &NamespaceName) -> Result<()> {
        Ok(self.engine.bucket().delete(&closed_key(name)).await?)
    }

    fn resolve(&self, limit: NamespaceLimit) -> Option<u64> {
        match limit {
            NamespaceLimit::Default => self.default_max_namespaces,
            NamespaceLimit::Unlimited => None,
            NamespaceLimit::Max(namespace_limit) => Some(namespace_limit),
        }
    }

    /// The creator's record with room for a creation; unchanged if the creation is not final or needs none.
    async fn reserve(
        &self,
        principal: &Principal,
        creation: Creation<'_>,
        record: CreatorRecord,
    ) -> Result<CreatorRecord> {
        let Some(namespace_limit) = principal.max_namespaces.or(self.resolve(record.limit)) else {
            return Ok(record);
        };
        let (name, now) = (creation.name.as_str(), self.engine.clock().now());
        let covers_creation = |reservation: &Reservation| {
            // A later record means that this creation has already lost its race.
            reservation.name == name
                && (reservation.record > creation.record
                    || (reservation.record == creation.record
                        && now.0.saturating_sub(reservation.at.0) < RESERVATION_TTL_MS / 2))
        };
        if record.reservations.iter().any(covers_creation) {
            return Ok(record);
        }
        let mut reservations = record.reservations.clone();
        reservations.retain(|reservation| reservation.name != name);
        if reservations.len() as u64 >= namespace_limit {
            reservations = self
                .prune_reservations(&record.creator, reservations, namespace_limit)
                .await?;
        }
        if !creation.is_final {
            return Ok(record);
        }
        reservations.push(Reservation {
            name: name.to_owned(),
            record: creation.record,
            at: now,
        });
        Ok(CreatorRecord {
            reservations,
            ..record
        })
    }

    /// Drops the reservations of deleted namespaces. Errors: `QuotaExceeded` unless fewer than `namespace_limit` remain.
    async fn prune_reservations(
        &self,
        creator: &str,
        mut reservations: Vec<Reservation>,
        namespace_limit: u64,
    ) -> Result<Vec<Reservation>> {
        let (now_ms, n_names) = (self.engine.clock().monotonic_ms(), reservations.len());
        let is_paused = {
            let mut pauses = self.lookup_pauses.lock();
            pauses.retain(|_, until_ms| *until_ms > now_ms);
            pauses.contains_key(creator)
        };
        if !is_paused {
            reservations = self.live_reservations(reservations).await?;
            if (reservations.len() as u64) < namespace_limit {
                return Ok(reservations);
            }
            if n_names > UNPACED_NAMES_MAX {
                let until_ms =
                    self.engine.clock().monotonic_ms() + n_names as u64 * PAUSE_MS_PER_NAME;
                self.lookup_pauses
                    .lock()
                    .insert(creator.to_owned(), until_ms);
            }
        }
        let message = format!(
            "Namespace limit exceeded: {} / {namespace_limit} namespaces created by key `{creator}`",
            reservations.len()
        );
        Err(exceeded("max_namespaces", message).with_fact(Fact::Limit(namespace_limit)))
    }

    /// The reservations whose namespaces exist, or may be about to.
    async fn live_reservations(&self, reservations: Vec<Reservation>) -> Result<Vec<Reservation>> {
        let now = self.engine.clock().now();
        let lookups = stream::iter(reservations).map(|reservation| async move {
            let newest_record = self
                .engine
                .admin()
                .count_name_records(&NamespaceName::parse(&reservation.name)?)
                .await?;
            let is_pending = newest_record < reservation.record
                && now.0.saturating_sub(reservation.at.0) < RESERVATION_TTL_MS;
            Ok::<_, Error>(
                (newest_record == reservation.record || is_pending).then_some(reservation),
            )
        });
        let results: Vec<_> = lookups.buffered(LOOKUP_CONCURRENCY).try_collect().await?;
        Ok(results.into_iter().flatten().collect())
    }
}

fn is_operator(role: Role, namespaces: &[String]) -> bool {
    role >= Role::Admin && namespaces.iter().any(|pattern| pattern == "*")
}

fn check_limit(role: Role, namespaces: &[String], limit: NamespaceLimit) -> Result<()> {
    if is_operator(role, namespaces) && matches!(limit, NamespaceLimit::Max(_)) {
        return Err(Error::invalid(
            "`max_namespaces`: an operator could lift its own limit: expected a key without the role `admin` in `*`",
        ));
    }
    Ok(())
}
