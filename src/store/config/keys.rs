//! The key table that the file, the environment and flags are checked against.

use super::Settings;
use super::units::Unit;
use super::values::{RawValue, Value};

/// A configuration key.
pub(super) struct Key {
    /// `section.field`.
    pub(super) name: &'static str,
    /// The name of a duration or size without its unit, under which the value must have one.
    pub(super) unitless_name: Option<&'static str>,
    field: FieldAccessor,
}

/// The way to a key's field.
enum FieldAccessor {
    /// A function that parses a value by the field's type and stores it.
    Plain(fn(&mut Settings, &RawValue) -> Result<(), TypeMismatch>),
    /// A duration or size, counted in this unit.
    Quantity(Unit, fn(&mut Settings) -> &mut u64),
}

/// A value of the wrong type.
pub(super) struct TypeMismatch {
    pub(super) expected: String,
    pub(super) found: String,
}

impl Key {
    /// Sets the field to a value given under `name`, one of this key's names. Errors: a type mismatch.
    pub(super) fn set(
        &self,
        settings: &mut Settings,
        name: &str,
        value: &RawValue,
    ) -> Result<(), TypeMismatch> {
        match self.field {
            FieldAccessor::Plain(set) => set(settings, value),
            FieldAccessor::Quantity(unit, field) => {
                let allows_bare_number = name == self.name;
                let quantity = u64::read(value)
                    .filter(|_| allows_bare_number)
                    .or_else(|| unit.parse(value.text()?));
                *field(settings) = quantity.ok_or_else(|| TypeMismatch {
                    expected: unit.describe(allows_bare_number),
                    found: value.describe(true),
                })?;
                Ok(())
            }
        }
    }

    fn names(&self) -> impl Iterator<Item = &'static str> {
        self.unitless_name.into_iter().chain([self.name])
    }
}

pub(super) fn assign<T: Value>(field: &mut T, value: &RawValue) -> Result<(), TypeMismatch> {
    *field = T::read(value).ok_or_else(|| TypeMismatch {
        expected: T::EXPECTED_FORM.to_owned(),
        found: value.describe(T::IS_PRINTABLE),
    })?;
    Ok(())
}

macro_rules! keys {
    (@unitless $section:ident) => { None };
    (@unitless $section:ident $name:ident) => {
        Some(concat!(stringify!($section), ".", stringify!($name)))
    };
    (@field $section:ident $field:ident) => {
        FieldAccessor::Plain(|settings, value| assign(&mut settings.$section.$field, value))
    };
    (@field $section:ident $field:ident $unit:ident) => {
        FieldAccessor::Quantity(Unit::$unit, |settings| &mut settings.$section.$field)
    };
    ($($section:ident . $field:ident $(: $unit:ident $(as $unitless:ident)?)?),* $(,)?) => {
        &[$(Key {
            name: concat!(stringify!($section), ".", stringify!($field)),
            unitless_name: keys!(@unitless $section $($($unitless)?)?),
            field: keys!(@field $section $field $($unit)?),
        }),*]
    };
}

/// All keys, in file order. A duration or size has the unit of its field and, after `as`, its name without the unit.
pub(super) const KEYS: &[Key] = keys![
    server.listen,
    server.scale_to_zero,
    server.max_body_bytes: Bytes as max_body_size,
    server.max_inflight_body_bytes: Bytes as max_inflight_body_size,
    server.max_spool_bytes: Bytes as max_spool_size,
    server.request_timeout_ms: Milliseconds as request_timeout,
    server.shutdown_grace_ms: Milliseconds as shutdown_grace,
    server.slow_request_ms: Milliseconds as slow_request,
    server.max_connections,
    server.idle_timeout_ms: Milliseconds as idle_timeout,
    server.console,
    server.allowed_origins,
    server.allowed_hosts,
    server.http,
    server.grpc,
    server.mcp,
    server.long_text,
    server.metrics,
    server.replication_status,
    server.vecstore_wrap_list,
    server.vecstore_dimension,
    storage.url,
    storage.endpoint,
    storage.region,
    storage.access_key_id,
    storage.secret_access_key,
    storage.allow_http,
    storage.instance_metadata,
    storage.allow_network_fs,
    storage.request_timeout_ms: Milliseconds as request_timeout,
    storage.retry_max_tries,
    storage.retry_budget_ms: Milliseconds as retry_budget,
    auth.key_digests,
    auth.required,
    auth.refresh_ms: Milliseconds as refresh,
    jwt.jwks,
    jwt.issuer,
    jwt.audience,
    jwt.other_issuers,
    jwt.other_audiences,
    jwt.audience_claim,
    jwt.leeway_secs: Seconds as leeway,
    jwt.scope_claim,
    jwt.scope_map,
    jwt.filter,
    jwt.require_filter,
    jwt.refresh_secs: Seconds as refresh,
    tls.cert,
    tls.key,
    tls.client_ca,
    quota.default_tier,
    quota.servers,
    usage.flush_secs: Seconds as flush,
    usage.read_price,
    usage.write_price,
    usage.transfer_price,
    usage.storage_price,
    log.level,
    log.format,
    metrics.per_namespace,
    metrics.census,
    compute.threads,
    compute.background_threads,
    compute.instructions,
    compute.fairness,
    memory.limit_bytes: Bytes as limit,
    wal.freshness,
    wal.format_level,
    tail.slow_bytes: Bytes as slow_size,
    tail.max_bytes: Bytes as max_size,
    tail.node_bytes: Bytes as node_size,
    flush.bytes: Bytes as size,
    flush.slots,
    flush.age_ms: Milliseconds as age,
    flush.keep_blocks,
    flush.claim_patience_ms: Milliseconds as claim_patience,
    bulk.memory_bytes: Bytes as memory,
    retention.history_ms: Milliseconds as history,
    retention.max_log_bytes: Bytes as max_log_size,
    retention.erasure_deadline_ms: Milliseconds as erasure_deadline,
    backup.url,
    backup.interval_secs: Seconds as interval,
    backup.keep,
    backup.prefix,
    remote.allowed_urls,
    remote.regions,
    remote.endpoint,
    remote.region,
    remote.access_key_id,
    remote.secret_access_key,
    encryption.allowed_keys,
    encryption.recheck_ms: Milliseconds as recheck,
    compaction.enabled,
    compaction.fan_in,
    compaction.max_segments,
    compaction.target_bytes: Bytes as target_size,
    compaction.target_rows,
    compaction.dead_percent,
    compaction.dead_rows,
    compaction.bytes_per_second: Bytes,
    vector_index.min_rows,
    vector_index.build_bytes: Bytes as build_memory,
    vector_index.partition_rows,
    gc.enabled,
    gc.interval_ms: Milliseconds as interval,
    gc.claim_grace_ms: Milliseconds as claim_grace,
    gc.undelete_grace_ms: Milliseconds as undelete_grace,
    background.find,
    background.interval_ms: Milliseconds as interval,
    background.sweep_ms: Milliseconds as sweep,
    background.idle_ms: Milliseconds as idle,
    background.open_namespaces_max,
    maintenance.interval_secs: Seconds as interval,
    maintenance.expiry_grace_secs: Seconds as expiry_grace,
    cache.memory_bytes: Bytes as memory,
    cache.disk_path,
    cache.disk_bytes: Bytes as disk_size,
    cache.result_bytes: Bytes as result_size,
    query.max_concurrent,
    query.max_queue_ms: Milliseconds as max_queue,
    query.memory_bytes: Bytes as memory,
    fleet.enabled,
    fleet.role,
    fleet.advertise_host,
    fleet.advertise_port,
    qdrant.listen,
    qdrant.grpc_listen,
];

/// Finds a key by either of its dotted names.
pub(super) fn find(name: &str) -> Option<&'static Key> {
    KEYS.iter()
        .find(|key| key.name == name || key.unitless_name == Some(name))
}

/// The way out for a setting that people expect from other engines, and whose nearest name would mislead.
pub(super) fn advice_instead_of(name: &str) -> Option<&'static str> {
    Some(match name {
        "compaction.interval" | "compaction.interval_secs" | "compaction.interval_ms" => {
            "a merge starts when it is due, not on a timer; for a schedule, call `POST /v1/namespaces/NAME/compact` from cron"
        }
        "compaction.min_segment_size" => {
            "use `compaction.target_size`; a segment below half of that size counts as small"
        }
        "compaction.policy" => "there is one policy, which follows sizes, deletions and reads",
        _ => return None,
    })
}

/// Returns the known name closest to `unknown_name`, ignoring case. Known names are formatted with `spell`.
pub(super) fn nearest_name(unknown_name: &str, spell: impl Fn(&str) -> String) -> String {
    let unknown_name = lowercase_prefix(unknown_name);
    KEYS.iter()
        .flat_map(Key::names)
        .map(spell)
        .min_by_key(|name| strsim::damerau_levenshtein(&name.to_lowercase(), &unknown_name))
        .unwrap_or_default()
}

/// Truncates and lowercases a name, bounding the quadratic cost of the edit distance.
fn lowercase_prefix(name: &str) -> String {
    name.chars().take(100).collect::<String>().to_lowercase()
}
