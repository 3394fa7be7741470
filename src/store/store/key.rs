//! Key validation. All backends share one rule, so keys are portable.

use super::StoreError;

/// Maximum key length, bytes (S3's limit).
pub const KEY_BYTES_MAX: usize = 1_024;
/// Maximum components per key, which bounds the depth of a local directory walk.
pub const KEY_PARTS_MAX: usize = 32;
/// Prefix of local temporary files; no key component may start with it.
pub const TEMP_PREFIX: &str = "~tmp-";

/// Validates a key: relative, `/`-separated, with no empty, `.` or `..` components and no control characters.
///
/// Errors: `Determinate`, the operation was not tried.
pub fn check(operation: &'static str, key: &str) -> Result<(), StoreError> {
    let refuse = |reason: &str| {
        let excerpt: String = key.chars().take(200).collect();
        Err(StoreError::determinate(
            operation,
            excerpt,
            format!("invalid key: {reason}"),
        ))
    };
    if key.is_empty() || key.len() > KEY_BYTES_MAX {
        return refuse("expected 1 to 1024 bytes");
    }
    if key.split('/').count() > KEY_PARTS_MAX {
        return refuse("expected at most 32 parts");
    }
    match key.split('/').find_map(component_problem) {
        Some(reason) => refuse(reason),
        None => Ok(()),
    }
}

/// Validates a listing prefix: like a key, but it may be empty or end in a partial component.
pub fn check_prefix(prefix: &str) -> Result<(), StoreError> {
    let (folder, _) = split_prefix(prefix);
    if folder.is_empty() {
        if prefix.starts_with('/') {
            return check("list", prefix);
        }
        return Ok(());
    }
    check("list", folder.trim_end_matches('/')).and_then(|()| {
        let has_one_slash = !folder.ends_with("//");
        has_one_slash.then_some(()).ok_or_else(|| {
            StoreError::determinate("list", prefix, "invalid prefix: it has an empty part")
        })
    })
}

/// Splits a prefix into its directory (empty or ending in `/`) and a partial name.
pub fn split_prefix(prefix: &str) -> (&str, &str) {
    match prefix.rfind('/') {
        Some(slash) => prefix.split_at(slash + 1),
        None => ("", prefix),
    }
}

fn component_problem(component: &str) -> Option<&'static str> {
    if component.is_empty() {
        return Some("it has an empty part");
    }
    if component == "." || component == ".." {
        return Some("`.` and `..` are not allowed as parts");
    }
    if component.starts_with(TEMP_PREFIX) {
        return Some("names that start with `~tmp-` are reserved");
    }
    let is_illegal = |byte: u8| byte.is_ascii_control() || byte == b'\\';
    component
        .bytes()
        .any(is_illegal)
        .then_some("it has a control character or a backslash")
}
