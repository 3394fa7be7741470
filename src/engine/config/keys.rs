//! The key table that the file, the environment and flags are checked against.

use super::Settings;
use super::source::RawValue;
use super::values::Value;

/// A configuration key.
pub(super) struct Key {
    /// `section.key`.
    pub(super) name: &'static str,
    /// Sets the field. Errors: a type mismatch.
    pub(super) set: fn(&mut Settings, &RawValue) -> Result<(), Mismatch>,
}

/// A value of the wrong type.
pub(super) struct Mismatch {
    pub(super) expected: &'static str,
    pub(super) found: String,
}

fn assign<T: Value>(field: &mut T, given: &RawValue) -> Result<(), Mismatch> {
    *field = T::read(given).ok_or_else(|| Mismatch {
        expected: T::EXPECTED,
        found: given.describe(T::SHOWN),
    })?;
    Ok(())
}

macro_rules! keys {
    ($($section:ident . $field:ident),* $(,)?) => {
        &[$(Key {
            name: concat!(stringify!($section), ".", stringify!($field)),
            set: |settings, given| assign(&mut settings.$section.$field, given),
        }),*]
    };
}

/// All keys, in file order.
pub(super) const KEYS: &[Key] = keys![
    server.listen,
    server.max_body_bytes,
    server.max_inflight_body_bytes,
    server.max_spool_bytes,
    server.request_timeout_ms,
    server.shutdown_grace_ms,
    server.slow_request_ms,
    server.max_connections,
    server.idle_timeout_ms,
    server.console,
    server.allowed_origins,
    server.allowed_hosts,
    storage.url,
    storage.endpoint,
    storage.region,
    storage.access_key_id,
    storage.secret_access_key,
    storage.allow_http,
    storage.instance_metadata,
    storage.allow_network_fs,
    storage.request_timeout_ms,
    storage.retry_max_tries,
    storage.retry_budget_ms,
    auth.key_digests,
    auth.required,
    auth.refresh_ms,
    jwt.jwks,
    jwt.issuer,
    jwt.audience,
    jwt.other_issuers,
    jwt.other_audiences,
    jwt.audience_claim,
    jwt.leeway_secs,
    jwt.scope_claim,
    jwt.scope_map,
    jwt.filter,
    jwt.require_filter,
    jwt.refresh_secs,
    tls.cert,
    tls.key,
    tls.client_ca,
    quota.default_tier,
    quota.servers,
    usage.flush_secs,
    usage.read_price,
    usage.write_price,
    usage.transfer_price,
    usage.storage_price,
    log.level,
    log.format,
    metrics.per_namespace,
    compute.threads,
    compute.background_threads,
    compute.instructions,
    compute.fairness,
    wal.freshness,
    wal.format_level,
    tail.slow_bytes,
    tail.max_bytes,
    tail.node_bytes,
    flush.bytes,
    flush.slots,
    flush.age_ms,
    flush.keep_blocks,
    flush.claim_patience_ms,
    bulk.memory_bytes,
    retention.history_ms,
    backup.url,
    backup.interval_secs,
    backup.keep,
    backup.prefix,
    remote.allowed_urls,
    remote.regions,
    remote.endpoint,
    remote.region,
    remote.access_key_id,
    remote.secret_access_key,
    compaction.enabled,
    compaction.fan_in,
    compaction.max_segments,
    compaction.target_bytes,
    compaction.target_rows,
    compaction.dead_percent,
    compaction.dead_rows,
    compaction.bytes_per_second,
    gc.enabled,
    gc.interval_ms,
    gc.claim_grace_ms,
    gc.undelete_grace_ms,
    background.find,
    background.interval_ms,
    background.sweep_ms,
    background.idle_ms,
    background.open_namespaces_max,
    maintenance.interval_secs,
    maintenance.expiry_grace_secs,
    cache.memory_bytes,
    cache.disk_path,
    cache.disk_bytes,
    cache.result_bytes,
    query.max_concurrent,
    query.max_queue_ms,
    query.memory_bytes,
];

/// Finds a key by its dotted name.
pub(super) fn find(name: &str) -> Option<&'static Key> {
    KEYS.iter().find(|key| key.name == name)
}

/// Returns the known name closest to `unknown`, ignoring case. Known names are formatted with `spell`.
pub(super) fn nearest(unknown: &str, spell: impl Fn(&str) -> String) -> String {
    let unknown = lower_start(unknown);
    KEYS.iter()
        .map(|key| spell(key.name))
        .min_by_key(|known| strsim::damerau_levenshtein(&known.to_lowercase(), &unknown))
        .unwrap_or_default()
}

/// Truncates and lowercases a name, bounding the quadratic cost of the edit distance.
fn lower_start(name: &str) -> String {
    name.chars().take(100).collect::<String>().to_lowercase()
}
