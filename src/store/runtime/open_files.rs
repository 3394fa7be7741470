//! The limit on open files, which connections to clients and to the store count against.

/// Raises the soft limit, often only 256 or 1,024, as far as the hard one allows. Best effort.
#[cfg(unix)]
pub fn raise_limit() {
    use rustix::process::{Resource, getrlimit, setrlimit};
    /// macOS refuses more, even if the hard limit is infinite.
    const MACOS_FILES_MAX: u64 = 10_240;
    let mut limit = getrlimit(Resource::Nofile);
    let highest = match limit.maximum {
        _ if !cfg!(target_os = "macos") => limit.maximum,
        maximum => Some(maximum.unwrap_or(u64::MAX).min(MACOS_FILES_MAX)),
    };
    if limit.current.is_some() && highest > limit.current {
        limit.current = highest;
        let _ = setrlimit(Resource::Nofile, limit);
    }
}

/// Does nothing: only Unix has such a limit.
#[cfg(not(unix))]
pub fn raise_limit() {}
