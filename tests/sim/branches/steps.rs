//! The steps at which a node is killed.

/// An operation of the workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Branch,
    Copy,
    Snapshot,
    DeleteSnapshot,
    RestoreSnapshot,
    Backup,
    DeleteBackup,
    RestoreBackup,
    Merge,
    Drop,
    Reap,
    Collect,
    Expire,
}

/// A crash point: an operation, and its writes up to the fatal one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Step {
    pub(crate) name: &'static str,
    pub(super) operation: Operation,
    pub(super) writes: &'static [&'static str],
}

const fn step(name: &'static str, operation: Operation, writes: &'static [&'static str]) -> Step {
    Step {
        name,
        operation,
        writes,
    }
}

const SLOT: &str = "create /wal/";
const MANIFEST: &str = "create /manifest/";
const GENESIS: &str = "create /genesis";
const NAME: &str = "create names/";

#[rustfmt::skip]
pub(crate) const STEPS: [Step; 34] = [
    step("branch: marker", Operation::Branch, &["create dropped/"]),
    step("branch: birth record", Operation::Branch, &[GENESIS]),
    step("branch: pin", Operation::Branch, &["create /pins/"]),
    step("branch: first slot", Operation::Branch, &[GENESIS, SLOT]),
    step("branch: manifest", Operation::Branch, &[GENESIS, MANIFEST]),
    step("branch: name", Operation::Branch, &[GENESIS, NAME]),
    step("branch: second slot", Operation::Branch, &[GENESIS, NAME, SLOT]),
    step("branch: marker's removal", Operation::Branch, &["delete dropped/"]),
    step("copy: file", Operation::Copy, &[GENESIS, "create /seg/"]),
    step("copy: name", Operation::Copy, &[GENESIS, NAME]),
    step("snapshot: manifest", Operation::Snapshot, &[MANIFEST]),
    step("snapshot: entry", Operation::Snapshot, &[MANIFEST, SLOT]),
    step("snapshot: deletion", Operation::DeleteSnapshot, &[SLOT]),
    step("snapshot: restore", Operation::RestoreSnapshot, &[SLOT]),
    step("backup: manifest", Operation::Backup, &["create /manifests/"]),
    step("backup: file", Operation::Backup, &["create /files/"]),
    step("backup: record", Operation::Backup, &["create !/names/"]),
    step("backup: record's removal", Operation::DeleteBackup, &["delete !/names/"]),
    step("backup: manifest's removal", Operation::DeleteBackup, &["delete /manifests/"]),
    step("backup: file's removal", Operation::DeleteBackup, &["delete /files/"]),
    step("restore: claim", Operation::RestoreBackup, &[SLOT]),
    step("restore: file", Operation::RestoreBackup, &["create /seg/"]),
    step("restore: entry", Operation::RestoreBackup, &["create /seg/", SLOT]),
    step("merge: documents", Operation::Merge, &[MANIFEST, SLOT, SLOT]),
    step("merge: lineage", Operation::Merge, &[MANIFEST, SLOT, SLOT, SLOT]),
    step("merge: new base", Operation::Merge, &[MANIFEST, SLOT, SLOT, SLOT, SLOT]),
    step("drop: entry", Operation::Drop, &[SLOT]),
    step("drop: marker", Operation::Drop, &["create dropped/"]),
    step("drop: name", Operation::Drop, &[NAME]),
    step("reap: entry", Operation::Reap, &[SLOT]),
    step("reap: tombstone", Operation::Reap, &[MANIFEST]),
    step("reap: pin's removal", Operation::Reap, &["delete /pins/"]),
    step("collect: pin's removal", Operation::Collect, &["delete /pins/"]),
    step("expire: entry", Operation::Expire, &[SLOT]),
];
