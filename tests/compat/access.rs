//! The values of the golden access log entry, checkpoint, creator's record and usage record.

use elacsym_engine::format::access::{
    AccessChange, AccessCheckpoint, AccessEntry, AliasRecord, ApiKey, CreatorRecord,
    NamespaceLimit, Reservation, Role, TenantRecord, TenantStatus, closed_key, creator_prefix,
};
use elacsym_engine::format::path::retired;
use elacsym_engine::format::usage::{Usage, UsageRecord, delta_key};
use elacsym_engine::types::quota::Quotas;
use elacsym_engine::types::{NamespaceName, Timestamp};

const NOW: Timestamp = Timestamp(1_767_225_600_000);

fn key(role: Role) -> ApiKey {
    let is_full = role == Role::Read;
    ApiKey {
        name: role.name().into(),
        digest: "ab".repeat(32),
        previous: is_full.then(|| ("cd".repeat(32), NOW)),
        role,
        namespaces: vec!["acme".into(), "acme-*".into()],
        filter: is_full.then(|| r#"["team","Eq","a"]"#.into()),
        hidden_attributes: Vec::from_iter(is_full.then(|| "salary".into())),
        created_at: NOW,
        expires_at: is_full.then_some(Timestamp::MAX),
    }
}

fn tenant(status: TenantStatus) -> TenantRecord {
    let quotas = Quotas {
        max_vectors: Some(1),
        max_storage_bytes: Some(2),
        max_requests_per_second: Some(0.5),
        max_concurrent_queries: Some(3),
        max_dimension: Some(4),
        max_results_per_query: Some(5),
        max_batch_size: Some(6),
        max_query_cost: Some(1.0),
        max_tokens_per_hour: None,
    };
    TenantRecord {
        id: status.name().into(),
        name: "Acme Ltd".into(),
        created_at: NOW,
        status,
        status_since: NOW,
        deleting_since: (status == TenantStatus::PendingDeletion).then_some(NOW),
        quotas: if status == TenantStatus::Active {
            quotas
        } else {
            Quotas::default()
        },
    }
}

fn entry(action: &str, change: AccessChange) -> AccessEntry {
    AccessEntry {
        nonce: "0f".repeat(16),
        at: NOW,
        actor: "root".into(),
        action: action.into(),
        change,
    }
}

pub(crate) fn entries() -> [AccessEntry; 4] {
    [
        entry("rotate_key", AccessChange::PutKey(key(Role::Read))),
        entry("revoke_key", AccessChange::RemoveKey("read".into())),
        entry(
            "set_quotas",
            AccessChange::PutTenant(tenant(TenantStatus::Active)),
        ),
        entry(
            "delete_namespace",
            AccessChange::RemoveTenant("active".into()),
        ),
    ]
}

pub(crate) fn checkpoint() -> AccessCheckpoint {
    let statuses = [
        TenantStatus::Active,
        TenantStatus::PendingDeletion,
        TenantStatus::ReadOnly,
        TenantStatus::Suspended,
    ];
    AccessCheckpoint {
        seq: 7,
        keys: [Role::Admin, Role::Read, Role::Write].map(key).into(),
        tenants: statuses.map(tenant).into(),
        aliases: Vec::new(),
        erasure_seq: None,
    }
}

fn tenant_with_tokens() -> TenantRecord {
    let mut tenant = tenant(TenantStatus::Active);
    tenant.quotas.max_tokens_per_hour = Some(7);
    tenant
}

pub(crate) fn entry_with_tokens() -> AccessEntry {
    entry("set_quotas", AccessChange::PutTenant(tenant_with_tokens()))
}

pub(crate) fn checkpoint_with_tokens() -> AccessCheckpoint {
    AccessCheckpoint {
        seq: 8,
        keys: Vec::new(),
        tenants: vec![tenant_with_tokens(), tenant(TenantStatus::ReadOnly)],
        aliases: Vec::new(),
        erasure_seq: None,
    }
}

fn alias() -> AliasRecord {
    AliasRecord {
        name: "acme".into(),
        namespace: "acme-2".into(),
    }
}

pub(crate) fn alias_entries() -> [AccessEntry; 2] {
    [
        entry("put_alias", AccessChange::PutAlias(alias())),
        entry("delete_alias", AccessChange::RemoveAlias("acme".into())),
    ]
}

pub(crate) fn checkpoint_with_aliases() -> AccessCheckpoint {
    AccessCheckpoint {
        aliases: vec![alias()],
        ..checkpoint()
    }
}

pub(crate) fn checkpoint_with_erasure() -> AccessCheckpoint {
    AccessCheckpoint {
        keys: vec![key(Role::Erase)],
        erasure_seq: Some(5),
        ..checkpoint()
    }
}

pub(crate) fn creator(limit: NamespaceLimit) -> CreatorRecord {
    let reservation = |(name, record): (&str, u64)| Reservation {
        name: name.into(),
        record,
        at: NOW,
    };
    CreatorRecord {
        creator: "acme-app".into(),
        limit,
        reservations: [("acme", 1), ("acme-eu", 3)].map(reservation).into(),
    }
}

/// A changed key would lift every limit, open every closed name, or show a tenant the backups of the last one.
#[test]
fn object_keys_of_creators_and_closed_and_retired_names_are_stable() {
    // The BLAKE3 test vector of the empty input.
    assert_eq!(
        creator_prefix(""),
        "access/creators/af1349b9f5f9a1a6a0404dea36dcc949/"
    );
    let name = NamespaceName::parse("acme").expect("a name");
    assert_eq!(closed_key(&name), "access/closed/acme!");
    assert_eq!(retired(&name, 2), "access/retired/acme!/00000002");
}

pub(crate) fn usage() -> UsageRecord {
    let usage = Usage {
        requests: 1,
        queries: 2,
        writes: 3,
        upserts: 4,
        deletes: 5,
        rows_returned: 6,
        bytes_written: 7,
        store_reads: 8,
        store_writes: 9,
        store_bytes_read: 10,
        store_bytes_written: u64::MAX,
        ..Usage::default()
    };
    UsageRecord {
        folded: [delta_key(NOW, 1)].into(),
        resets: ["gone".into()].into(),
        namespaces: [("acme".into(), usage)].into(),
    }
}

pub(crate) fn usage_of_models() -> UsageRecord {
    let mut record = usage();
    for usage in record.namespaces.values_mut() {
        (usage.embedding_tokens, usage.reranked_documents) = (11, 12);
    }
    record
}
