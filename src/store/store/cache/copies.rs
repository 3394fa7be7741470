//! Copies of small objects that are not segment files. Their reader fetches and verifies them.

use bytes::Bytes;

use super::{Admission, BlockCache, CachedFile, Part, PartKey};

/// The largest object that is copied, bytes.
const OBJECT_BYTES_MAX: usize = 1 << 20;

/// The result of looking for a copy.
#[derive(Debug)]
pub struct ObjectCopy {
    /// The cached bytes, if any.
    pub bytes: Option<Bytes>,
    /// The place for bytes that are fetched after this look.
    pub place: CopyPlace,
}

/// The place of a copy. It is lost when the cache is emptied.
#[derive(Debug)]
pub struct CopyPlace {
    hash: u128,
    n_clearings: u64,
}

impl BlockCache {
    /// Looks in memory and on disk for the copy of the object that `hash` identifies. Cancel safe.
    pub async fn object_copy(&self, hash: u128) -> ObjectCopy {
        let n_clearings = *self.0.n_clearings.read();
        let key = PartKey {
            hash,
            part: Part::Piece(0),
        };
        let mut bytes = self.0.memory.get(&key);
        if bytes.is_none() {
            bytes = self.0.disk.get_all(&[key]).await.pop().flatten();
        }
        ObjectCopy {
            bytes,
            place: CopyPlace { hash, n_clearings },
        }
    }

    /// Keeps a copy of the object at `path`: on the disk if that takes it, and otherwise in memory.
    pub fn keep_object_copy(&self, place: CopyPlace, path: &str, bytes: &[u8]) {
        if bytes.len() > OBJECT_BYTES_MAX {
            return;
        }
        let file = CachedFile {
            path: path.into(),
            bytes: bytes.len() as u64,
            hash: place.hash,
            sums: None,
        };
        let admission = if self.0.disk.accepts(path) {
            Admission::Spare
        } else {
            Admission::Keep
        };
        let copy = Bytes::copy_from_slice(bytes);
        self.admit(&file, &(0..file.bytes), &copy, admission, place.n_clearings);
    }
}
