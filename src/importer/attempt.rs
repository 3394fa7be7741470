//! The idempotency key of an import, kept in a temporary file until the import ends.

use std::path::PathBuf;

use sha2::{Digest, Sha256};

use crate::runtime::OsEntropy;
use crate::types::Entropy;

/// A resumable import. Persists its idempotency key, so that a rerun on the same file skips committed pieces.
pub(super) struct Attempt {
    pub(super) key: String,
    key_file: PathBuf,
    /// Whether the key is that of an earlier run.
    pub(super) is_resumed: bool,
}

impl Attempt {
    /// Begins or resumes the import that `identity` names: its target, its options and the version of its file.
    pub(super) fn begin(identity: &str) -> Self {
        let digest = Sha256::digest(identity.as_bytes());
        let digest: String = digest
            .iter()
            .take(16)
            .map(|byte| format!("{byte:02x}"))
            .collect();
        let key_file = std::env::temp_dir().join(format!("elacsym-import-{digest}"));
        match std::fs::read_to_string(&key_file) {
            Ok(key) if key.len() == 32 => Self {
                key,
                key_file,
                is_resumed: true,
            },
            _ => Self::new(key_file),
        }
    }

    fn new(key_file: PathBuf) -> Self {
        let key = format!("{:032x}", OsEntropy.next_u128());
        // Best effort: without the key, a rerun just upserts the same documents again.
        let _ = std::fs::write(&key_file, &key);
        Self {
            key,
            key_file,
            is_resumed: false,
        }
    }

    /// Starts again under a new key.
    pub(super) fn restart(self) -> Self {
        Self::new(self.key_file)
    }

    pub(super) fn finish(self) {
        let _ = std::fs::remove_file(self.key_file);
    }
}
