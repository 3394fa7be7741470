//! Cross-key validation. Reports all violations at once.

use super::{
    AuthSettings, CacheSettings, CompactionSettings, MemorySettings, RemoteSettings,
    ServerSettings, Settings, StorageSettings, TailSettings,
};
use crate::types::limits;

/// Sanity limit on thread counts, above any machine's core count.
const THREADS_MAX: usize = 4_096;

/// Returns one message per violated rule.
pub fn violations(settings: &Settings) -> Vec<String> {
    let mut problems = Vec::new();
    check_positive(settings, &mut problems);
    check_access(settings, &mut problems);
    check_browsers(settings, &mut problems);
    check_digests(&settings.auth, &mut problems);
    check_bodies(&settings.server, &mut problems);
    check_storage(&settings.storage, &mut problems);
    if settings.wal.format_level > 17 {
        problems.push(format!(
            "`wal.format_level` is unknown: expected 16 or 17, found {}",
            settings.wal.format_level
        ));
    }
    check_tail(&settings.tail, &mut problems);
    check_ranges(settings, &mut problems);
    check_compaction_rate(&settings.compaction, &mut problems);
    check_cache(&settings.cache, &mut problems);
    check_memory(&settings.memory, &mut problems);
    check_remote(&settings.remote, &mut problems);
    check_erasure(settings, &mut problems);
    super::encryption::check(&settings.encryption, &mut problems);
    super::models::check(&settings.models, &mut problems);
    let compute = &settings.compute;
    for (key, threads) in [
        ("compute.threads", compute.threads),
        ("compute.background_threads", compute.background_threads),
    ] {
        if let Some(threads) = threads
            && threads > THREADS_MAX
        {
            problems.push(format!(
                "`{key}` is too large: expected 0 to {THREADS_MAX}, found {threads}"
            ));
        }
    }
    problems
}

fn check_positive(settings: &Settings, problems: &mut Vec<String>) {
    let positive_settings = [
        ("server.max_body_size", settings.server.max_body_bytes),
        ("server.request_timeout", settings.server.request_timeout_ms),
        (
            "storage.request_timeout",
            settings.storage.request_timeout_ms,
        ),
        (
            "storage.retry_max_tries",
            u64::from(settings.storage.retry_max_tries),
        ),
        (
            "server.max_connections",
            settings.server.max_connections as u64,
        ),
        ("server.idle_timeout", settings.server.idle_timeout_ms),
        ("auth.refresh", settings.auth.refresh_ms),
        ("jwt.refresh", settings.jwt.refresh_secs),
        ("storage.retry_budget", settings.storage.retry_budget_ms),
        ("backup.keep", settings.backup.keep as u64),
        ("flush.claim_patience", settings.flush.claim_patience_ms),
        ("background.interval", settings.background.interval_ms),
        (
            "background.open_namespaces_max",
            settings.background.open_namespaces_max as u64,
        ),
        ("query.max_concurrent", settings.query.max_concurrent as u64),
    ];
    for (name, value) in positive_settings {
        if value == 0 {
            problems.push(format!("`{name}` is 0: expected more"));
        }
    }
}

/// The deadline must leave room for all that keeps deleted values on purpose.
fn check_erasure(settings: &Settings, problems: &mut Vec<String>) {
    let Some(deadline_ms) = settings.retention.erasure_deadline_ms else {
        return;
    };
    let seconds = |ms: u64| ms as f64 / 1_000.0;
    for (key, ms, factor) in [
        ("retention.history", settings.retention.history_ms, 6),
        ("gc.undelete_grace", settings.gc.undelete_grace_ms, 2),
    ] {
        if ms.saturating_mul(factor) > deadline_ms {
            problems.push(format!(
                "`retention.erasure_deadline` is too short: expected at least {factor} times the {} s of `{key}`, found {} s",
                seconds(ms),
                seconds(deadline_ms)
            ));
        }
    }
}

fn check_remote(remote: &RemoteSettings, problems: &mut Vec<String>) {
    let is_region_entry = |entry: &&String| {
        entry
            .split_once('=')
            .is_some_and(|(region, url)| !region.is_empty() && !url.is_empty())
    };
    for entry in remote
        .regions
        .iter()
        .filter(|entry| !is_region_entry(entry))
    {
        problems.push(format!(
            "`remote.regions`: expected `region=URL`, found `{entry}`"
        ));
    }
    if remote.allowed_urls.iter().any(|url| url.trim().is_empty()) {
        problems.push(
            "`remote.allowed_urls` has an empty entry: expected a URL, a path or `*`".to_owned(),
        );
    }
    if remote.access_key_id.is_some() != remote.secret_access_key.is_some() {
        problems.push(
            "`remote.access_key_id` and `remote.secret_access_key`: expected both or neither"
                .to_owned(),
        );
    }
}

fn check_access(settings: &Settings, problems: &mut Vec<String>) {
    let Settings {
        server, jwt, tls, ..
    } = settings;
    let jwt_settings_present = [&jwt.jwks, &jwt.issuer, &jwt.audience].map(Option::is_some);
    if jwt_settings_present.contains(&true) && jwt_settings_present.contains(&false) {
        problems
            .push("`jwt.jwks`, `jwt.issuer` and `jwt.audience`: expected all or none".to_owned());
    }
    if jwt.jwks.is_none() && (jwt.filter.is_some() || jwt.require_filter) {
        problems.push("`jwt.filter` and `jwt.require_filter` need `jwt.jwks`".to_owned());
    }
    if tls.cert.is_some() != tls.key.is_some() {
        problems.push("`tls.cert` and `tls.key`: expected both or neither".to_owned());
    }
    if tls.client_ca.is_some() && tls.cert.is_none() {
        problems.push("`tls.client_ca` needs `tls.cert` and `tls.key`".to_owned());
    }
    let addresses = [
        ("server.listen", Some(server.listen)),
        ("server.grpc", server.grpc_address()),
        ("qdrant.listen", settings.qdrant.listen),
        ("qdrant.grpc_listen", settings.qdrant.grpc_listen),
    ];
    let mut addresses = addresses
        .into_iter()
        .filter_map(|(key, address)| Some((key, address?)));
    if let Some((key, address)) =
        addresses.find(|(_, address)| settings.is_open() && !address.ip().is_loopback())
    {
        problems.push(format!(
            "`{key}` is `{address}`, open to the network, but `auth.key_digests` is empty: listen on \
             127.0.0.1, or make a digest with `printf %s KEY | sha256sum` and add its 64 hex digits"
        ));
    }
    if !server.http && server.grpc_address().is_none() {
        problems.push(
            "`server.http` and `server.grpc` are both off, which leaves nothing to serve"
                .to_owned(),
        );
    }
}

fn check_browsers(settings: &Settings, problems: &mut Vec<String>) {
    for origin in &settings.server.allowed_origins {
        if origin == "*" && settings.is_open() {
            problems.push(
                "`server.allowed_origins` has `*`, so any web page could read and change a server without keys: list the origins, \
                 or set `auth.key_digests`"
                    .to_owned(),
            );
        } else if origin != "*" && !is_origin(origin) {
            problems.push(format!(
                "`server.allowed_origins`: expected an origin as browsers send it, such as `https://app.example.com` or \
                 `http://localhost:5173`, without a path, a wildcard or the default port, found `{origin}`"
            ));
        }
    }
    for host in &settings.server.allowed_hosts {
        let is_host_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        let is_ipv6 = (host.strip_prefix('['))
            .and_then(|rest| rest.strip_suffix(']'))
            .is_some_and(|address| address.parse::<std::net::Ipv6Addr>().is_ok());
        if host != "*" && !is_ipv6 && (host.is_empty() || !host.bytes().all(is_host_byte)) {
            problems.push(format!(
                "`server.allowed_hosts`: expected a name such as `search.internal`, without a scheme or port, found `{host}`"
            ));
        }
    }
}

/// Whether a browser could send this text as `Origin`. Other schemes than HTTP are those of extensions and desktop applications.
fn is_origin(text: &str) -> bool {
    let is_canonical_origin = |url: url::Url| {
        let port = url
            .port()
            .map(|port| format!(":{port}"))
            .unwrap_or_default();
        url.host_str().is_some_and(|host| {
            text.eq_ignore_ascii_case(&format!("{}://{host}{port}", url.scheme()))
        })
    };
    !text.contains('*') && url::Url::parse(text).is_ok_and(is_canonical_origin)
}

fn check_digests(auth: &AuthSettings, problems: &mut Vec<String>) {
    for (idx, digest) in auth.key_digests.iter().enumerate() {
        let earlier_digests = auth.key_digests.iter().take(idx);
        let mut earlier_digests = earlier_digests.filter(|earlier| {
            earlier.sha256 == digest.sha256
                || (earlier.name.is_some() && earlier.name == digest.name)
        });
        if earlier_digests.next().is_some() {
            problems.push(format!(
                "`auth.key_digests` entry {} (`{}`) repeats the digest or the name of an earlier one",
                idx + 1,
                digest.name.as_deref().unwrap_or("no name")
            ));
        }
    }
}

fn check_bodies(server: &ServerSettings, problems: &mut Vec<String>) {
    let hard_limit = limits::REQUEST_BODY_BYTES_MAX as u64;
    if server.max_body_bytes > hard_limit {
        problems.push(format!(
            "`server.max_body_size` is above the hard limit: expected at most {hard_limit}, found {}",
            server.max_body_bytes
        ));
    }
    if let Some(bytes) = server.max_inflight_body_bytes
        && bytes < server.max_body_bytes
    {
        problems.push(format!(
            "`server.max_inflight_body_size` is too small for one body: expected 0 or at least \
             `server.max_body_size` = {}, found {bytes}",
            server.max_body_bytes
        ));
    }
}

fn check_storage(storage: &StorageSettings, problems: &mut Vec<String>) {
    let authority = storage.url.split_once("://").map_or("", |(_, rest)| rest);
    if authority
        .split('/')
        .next()
        .is_some_and(|host| host.contains('@'))
    {
        problems.push(
            "`storage.url` holds credentials: use `storage.access_key_id` and \
             `storage.secret_access_key`, which are never printed"
                .to_owned(),
        );
    }
    if storage.access_key_id.is_some() != storage.secret_access_key.is_some() {
        problems.push(
            "`storage.access_key_id` and `storage.secret_access_key` must be set together: found only one"
                .to_owned(),
        );
    }
    let Some(endpoint) = &storage.endpoint else {
        return;
    };
    if endpoint.starts_with("http://") && !storage.allow_http {
        problems.push(
            "`storage.endpoint` is not encrypted: use https, or set `storage.allow_http = true`"
                .to_owned(),
        );
    } else if !endpoint.starts_with("http://") && !endpoint.starts_with("https://") {
        problems.push(
            "`storage.endpoint` is not a URL: expected `https://HOST` or `http://HOST`".to_owned(),
        );
    }
}

fn check_tail(tail: &TailSettings, problems: &mut Vec<String>) {
    let Some(max_bytes) = tail.max_bytes else {
        return;
    };
    if let Some(bytes) = tail.slow_bytes.filter(|bytes| *bytes > max_bytes) {
        problems.push(format!(
            "`tail.slow_size` is above `tail.max_size`: expected at most {max_bytes}, found {bytes}"
        ));
    }
    if let Some(bytes) = tail.node_bytes.filter(|bytes| *bytes < max_bytes) {
        problems.push(format!(
            "`tail.node_size` is too small for one full tail: expected 0 or at least \
             `tail.max_size` = {max_bytes}, found {bytes}"
        ));
    }
}

fn check_ranges(settings: &Settings, problems: &mut Vec<String>) {
    let mut check = |name: &str, value: Option<u64>, min: u64, max: u64| {
        if let Some(value) = value.filter(|value| !(min..=max).contains(value)) {
            problems.push(format!(
                "`{name}` is out of range: expected {min} to {max}, found {value}"
            ));
        }
    };
    let compaction = &settings.compaction;
    let max_segments = Some(compaction.max_segments as u64);
    let target_bytes = compaction.target_bytes;
    let target_rows = Some(compaction.target_rows);
    let dead_percent = Some(compaction.dead_percent);
    let max_rows = limits::SEGMENT_ROWS_MAX / 2;
    check("compaction.fan_in", Some(compaction.fan_in as u64), 2, 64);
    check("compaction.max_segments", max_segments, 2, 1_000);
    check("compaction.target_size", target_bytes, 1 << 20, 1 << 32);
    check("compaction.target_rows", target_rows, 1_000, max_rows);
    check("compaction.dead_percent", dead_percent, 1, 100);
    let index = &settings.vector_index;
    let build_bytes = index.build_bytes;
    let partition_rows = Some(index.partition_rows);
    check("vector_index.min_rows", Some(index.min_rows), 1, 100_000);
    check("vector_index.build_memory", build_bytes, 16 << 20, 64 << 30);
    check("vector_index.partition_rows", partition_rows, 256, 1 << 26);
}

fn check_compaction_rate(compaction: &CompactionSettings, problems: &mut Vec<String>) {
    let (rate, min) = (compaction.bytes_per_second, limits::COMPACTION_RATE_MIN);
    if rate != 0 && rate < min {
        problems.push(format!(
            "`compaction.bytes_per_second` is too small: expected 0 or at least {min}, found {rate}"
        ));
    }
}

fn check_memory(memory: &MemorySettings, problems: &mut Vec<String>) {
    let min = limits::MEMORY_LIMIT_BYTES_MIN;
    if let Some(bytes) = memory.limit_bytes.filter(|bytes| *bytes < min) {
        problems.push(format!(
            "`memory.limit` is too small: expected `0B` or at least `{}MiB`, found {bytes} bytes",
            min >> 20
        ));
    }
}

fn check_cache(cache: &CacheSettings, problems: &mut Vec<String>) {
    let min = limits::CACHE_BYTES_MIN;
    if let Some(bytes) = cache.memory_bytes.filter(|bytes| *bytes < min) {
        problems.push(format!(
            "`cache.memory` is too small: expected 0 or at least {min}, found {bytes}"
        ));
    }
    let min = limits::CACHE_DISK_BYTES_MIN;
    if cache.disk_bytes != 0 && cache.disk_bytes < min {
        problems.push(format!(
            "`cache.disk_size` is too small: expected 0 or at least {min}, found {}",
            cache.disk_bytes
        ));
    }
}
