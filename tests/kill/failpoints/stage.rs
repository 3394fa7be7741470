//! Directory contents before and after a failpoint fires.

use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::client::Client;
use crate::journal::{Journal, SeriesOutcome};
use crate::random::Random;
use crate::server::Server;
use crate::walk::file_paths;

pub(super) const NAMESPACE: &str = "struck";
pub(super) const WRITERS: u64 = 3;
const SEED: u64 = 20_260_102;
/// A log's third block opens at slot 513, and with it the second manifest is written.
const LONG_WRITES: u64 = 500;
const SMALL_WRITES: u64 = 5;

/// The store's contents before the armed server starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum InitialState {
    /// An initialised store without a namespace.
    Nothing,
    /// A namespace of a few slots.
    Small,
    /// A namespace with one manifest, shortly before its second.
    Long,
}

/// A directory and its writers' journals.
#[derive(Debug)]
pub(super) struct Stage {
    directory: TempDir,
    pub(super) journals: Vec<Journal>,
}

impl Stage {
    fn new(directory: TempDir) -> Self {
        let mut random = Random::new(SEED);
        let journals = (0..WRITERS)
            .map(|writer| Journal::new(writer, random.next()))
            .collect();
        Self {
            directory,
            journals,
        }
    }

    pub(super) fn path(&self) -> &Path {
        self.directory.path()
    }

    /// The bucket.
    pub(super) fn data(&self) -> PathBuf {
        self.path().join("data")
    }

    fn copy(&self) -> Self {
        // Not below `/tmp`, which may lie in memory: a server reads other ranges there, and may never use a flipped bit.
        let directory = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
        copy_tree(&self.data(), &directory.path().join("data"));
        Self {
            directory,
            journals: self.journals.clone(),
        }
    }

    fn write(&mut self, writes: u64) {
        let server = Server::start(self.path());
        let client = Client::new(&server.url, NAMESPACE);
        let mut left = writes;
        for journal in &mut self.journals {
            let here = left.min(writes.div_ceil(WRITERS));
            left -= here;
            assert_eq!(journal.write_keyed(&client, here), SeriesOutcome::Done);
        }
        assert_eq!(server.terminate().code(), Some(0));
    }
}

/// A template of each kind, built once and copied for each case.
#[derive(Debug)]
pub(super) struct Stages {
    nothing: Stage,
    small: Stage,
    long: Option<Stage>,
}

impl Stages {
    pub(super) fn set() -> Self {
        let mut stages = Self::set_bare();
        let mut long = stages.small.copy();
        long.write(LONG_WRITES);
        stages.long = Some(long);
        stages
    }

    /// Without the long one.
    pub(super) fn set_bare() -> Self {
        let nothing = Stage::new(TempDir::new().expect("a directory"));
        assert_eq!(Server::start(nothing.path()).terminate().code(), Some(0));
        let mut small = nothing.copy();
        small.write(SMALL_WRITES);
        Self {
            nothing,
            small,
            long: None,
        }
    }

    pub(super) fn copy(&self, before: InitialState) -> Stage {
        match before {
            InitialState::Nothing => self.nothing.copy(),
            InitialState::Small => self.small.copy(),
            InitialState::Long => self.long.as_ref().expect("it was set").copy(),
        }
    }
}

pub(super) fn copy_tree(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a directory");
    for entry in fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("an entry");
        let place = to.join(entry.file_name());
        if entry.file_type().expect("a kind").is_dir() {
            copy_tree(&entry.path(), &place);
        } else {
            fs::copy(entry.path(), place).expect("a copy");
        }
    }
}

/// The leftovers of a failpoint: checked, then degraded as a machine crash would.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Leftovers {
    Whatever,
    /// No second manifest; half of one is planted as a temporary file.
    HalfManifest,
    /// Two manifests; `head` is the first.
    StaleHead,
    /// Two manifests; `head` is the second, the name's hint the first.
    StaleHint,
    /// A file without a name in the bucket.
    NamelessFile,
    /// As above, and the newest slot's unsynced directory entry is removed.
    WithoutNewestEntry,
}

impl Leftovers {
    pub(super) fn check(self, data: &Path) {
        match self {
            Self::Whatever => {}
            Self::HalfManifest => {
                let manifests = named(data, "/manifest/");
                assert_eq!(manifests.len(), 1, "{manifests:?}");
                let bytes = fs::read(&manifests[0]).expect("a manifest");
                let half = manifests[0].with_file_name("~tmp-0000000000000000-0");
                fs::write(half, &bytes[..bytes.len() / 2]).expect("a file");
            }
            Self::StaleHead => check_heads(data, 1),
            Self::StaleHint => check_heads(data, 0),
            Self::NamelessFile => {
                assert_eq!(unfinished(data).len(), 1, "{:?}", unfinished(data));
            }
            Self::WithoutNewestEntry => {
                assert_eq!(unfinished(data).len(), 1, "{:?}", unfinished(data));
                fs::remove_file(newest_slot(data)).expect("a slot");
            }
        }
    }
}

/// Checks that `head` lags the newest manifest by `behind`, and that the hint, not written with the second, is shorter.
fn check_heads(data: &Path, behind: usize) {
    let manifests = named(data, "/manifest/");
    assert_eq!(manifests.len(), 2, "{manifests:?}");
    let heads = named(data, "/head");
    assert_eq!(heads.len(), 1, "{heads:?}");
    let head = fs::read(&heads[0]).expect("a head");
    // Keys of manifests sort newest first.
    let manifest = fs::read(&manifests[behind]).expect("a manifest");
    assert!(head == manifest, "head is not manifest {behind}");
}

/// The slot of the highest sequence.
pub(super) fn newest_slot(data: &Path) -> PathBuf {
    let mut slots = named(data, "/wal/");
    slots.pop().expect("a slot")
}

/// Sorted files whose path in the bucket contains `part`, excluding temporary files.
pub(super) fn named(data: &Path, part: &str) -> Vec<PathBuf> {
    let mut found = file_paths(data);
    found.retain(|path| path.to_string_lossy().contains(part) && !is_unfinished(path));
    found
}

fn unfinished(data: &Path) -> Vec<PathBuf> {
    let mut found = file_paths(data);
    found.retain(|path| is_unfinished(path));
    found
}

fn is_unfinished(path: &Path) -> bool {
    let name = path.file_name().map(|name| name.to_string_lossy());
    name.is_some_and(|name| name.starts_with("~tmp-"))
}
