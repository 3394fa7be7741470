//! Hands what was set by hand on the served copy of a table to the next copy.

use elacsym_client::{Admin, if_found};
use serde_json::{Map, Value, json};

use super::analysis::Samples;
use super::cursor::Cursor;
use super::follower::Follower;
use super::options;
use super::replica::{Replica, Replicas};
use crate::error::{ErrorKind, Result};

async fn create(
    follower: &Follower<'_>,
    replicas: &mut Replicas<'_>,
    mut creation: Value,
    samples: &Samples,
    cursor: &Cursor,
) -> Result<Replica> {
    let notes = samples.complete(&mut creation);
    let replica = replicas.create(&creation, cursor).await?;
    for note in notes {
        follower.say(format_args!("{note}"));
    }
    Ok(replica)
}

/// Creates the namespace of a further copy, with the encryption and the attribute options of the served one.
pub(super) async fn create_successor<'a>(
    follower: &Follower<'_>,
    replicas: &mut Replicas<'a>,
    creation: &Value,
    samples: &Samples,
    cursor: &Cursor,
) -> Result<Replica> {
    let Some(old) = replicas.served_replica() else {
        return create(follower, replicas, creation.clone(), samples, cursor).await;
    };
    let metadata = old.namespace.metadata().await?;
    let digests = old.cursor().and_then(|cursor| cursor.declarations);
    let mut plain = creation.clone();
    if !metadata["encryption"]["key_name"].is_null() {
        plain["encryption"] = metadata["encryption"].clone();
    }
    let inherited = options::inherit(&plain, &metadata["schema"], digests.as_deref());
    match create(follower, replicas, inherited, samples, cursor).await {
        Err(error) if error.kind() == ErrorKind::InvalidRequest => {
            let replica = create(follower, replicas, plain, samples, cursor).await?;
            follower.say(format_args!(
                "`{}` starts without the attribute options of the old copy, so set them again: {}",
                replica.name(),
                error.message()
            ));
            Ok(replica)
        }
        outcome => outcome,
    }
}

/// The part of the metadata that can be set and does not stop the follower.
fn distribution(metadata: &Value) -> Value {
    let replicas = metadata["pinning"].get("replicas");
    json!({"pinning": replicas.map(|count| json!({"replicas": count})), "sharding": metadata["sharding"]})
}

/// The fields of `old` that `new` does not have alike. Settings that both take from the server so stay the server's.
fn changes(old: &Value, new: &Value) -> Option<Value> {
    let mut fields = Map::new();
    for (name, value) in old.as_object()? {
        if new[name] != *value {
            fields.insert(name.clone(), value.clone());
        }
    }
    (!fields.is_empty()).then_some(fields.into())
}

/// Whether `old` has each quota of `new`, and none of them is higher.
fn is_as_strict(old: &Value, new: &Value) -> bool {
    let mut quotas = new.as_object().into_iter().flatten();
    quotas.all(|(name, limit)| {
        limit.as_f64().is_none_or(|limit| {
            old[name]
                .as_f64()
                .is_some_and(|old_limit| old_limit <= limit)
        })
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SettingKind {
    Synonyms,
    Compaction,
    Distribution,
    Quotas,
}

impl SettingKind {
    fn name(self) -> &'static str {
        match self {
            Self::Synonyms => "synonyms",
            Self::Compaction => "compaction settings",
            Self::Distribution => "pinning and shards",
            Self::Quotas => "quotas",
        }
    }

    async fn read(self, admin: &Admin, replica: &Replica) -> Result<Value> {
        match self {
            Self::Synonyms => replica.namespace.synonyms().await,
            Self::Compaction => replica.namespace.compaction().await,
            Self::Distribution => Ok(distribution(&replica.namespace.metadata().await?)),
            Self::Quotas => {
                let tenant = if_found(admin.tenant(replica.name().as_str()).await)?;
                Ok(tenant.unwrap_or_default()["quotas"].clone())
            }
        }
    }

    async fn copy(self, admin: &Admin, old: &Replica, new: &Replica) -> Result<()> {
        let Some(body) = changes(&self.read(admin, old).await?, &self.read(admin, new).await?)
        else {
            return Ok(());
        };
        let outcome = match self {
            Self::Synonyms => new.namespace.set_synonyms(&body).await,
            Self::Compaction => new.namespace.update_compaction(&body).await,
            Self::Distribution => new.namespace.update_metadata(&body).await,
            Self::Quotas => admin.set_quotas(new.name().as_str(), &body).await,
        };
        outcome.map(drop)
    }
}

/// Gives a whole copy the settings of the served one, just before it takes that place. A setting that the server refuses is told, and
/// does not hold up the table. Returns whether the key may not set the quotas, so that the switch of the alias has to lower them.
pub(super) async fn hand_over(
    follower: &Follower<'_>,
    replicas: &Replicas<'_>,
    new: &Replica,
) -> Result<bool> {
    let Some(old) = replicas.served_replica() else {
        return Ok(false);
    };
    let admin = &follower.client.admin();
    let mut lacks_quotas = false;
    for setting in [
        SettingKind::Synonyms,
        SettingKind::Compaction,
        SettingKind::Distribution,
        SettingKind::Quotas,
    ] {
        let Err(error) = setting.copy(admin, old, new).await else {
            continue;
        };
        if error.kind() == ErrorKind::Unavailable {
            return Err(error);
        }
        if setting == SettingKind::Quotas && error.kind() == ErrorKind::Unauthenticated {
            lacks_quotas = true;
            if is_as_strict(
                &setting.read(admin, old).await?,
                &setting.read(admin, new).await?,
            ) {
                continue;
            }
        }
        follower.say(format_args!(
            "`{}` lacks the {} of the old copy, so set them again: {}",
            new.name(),
            setting.name(),
            error.message()
        ));
    }
    Ok(lacks_quotas)
}
