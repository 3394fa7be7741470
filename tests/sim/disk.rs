//! The cache disk for parts of segments. It outlives the nodes and may be failing.
//!
//! All nodes share one, so each sees the others' writes; parts are content-addressed.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use elacsym_engine::store::cache::{Disk, PartKey, StoredPart};
use harness::random::Random;
use harness::world::World;
use parking_lot::Mutex;

/// Rate of each fault on a failing disk, per thousand.
const FAULTS: u64 = 60;

#[derive(Debug)]
pub(crate) struct CacheDisk {
    world: Arc<World>,
    is_dying: bool,
    parts: Mutex<BTreeMap<PartKey, StoredPart>>,
    /// A separate RNG, so that cache traffic affects no other choice.
    random: Mutex<Random>,
}

impl CacheDisk {
    /// The disk for a seed; some seeds have none.
    pub(crate) fn of(world: &Arc<World>, seed: u64) -> Option<Arc<dyn Disk>> {
        let mut random = Random::new(!seed);
        let kind = random.below(4);
        let disk = Self {
            world: Arc::clone(world),
            is_dying: kind > 1,
            parts: Mutex::default(),
            random: Mutex::new(random),
        };
        (kind > 0).then(|| Arc::new(disk) as Arc<dyn Disk>)
    }

    fn strikes(&self, what: &'static str) -> bool {
        let strikes = self.is_dying && self.random.lock().strikes(FAULTS);
        if strikes {
            self.world.count(what);
        }
        strikes
    }
}

#[async_trait]
impl Disk for CacheDisk {
    fn capacity_bytes(&self) -> u64 {
        1 << 30
    }

    fn may_have(&self, key: &PartKey) -> bool {
        self.parts.lock().contains_key(key)
    }

    async fn get(&self, key: &PartKey) -> Option<StoredPart> {
        if self.strikes("cache disk hung") {
            std::future::pending::<()>().await;
        }
        let mut part = self.parts.lock().get(key).cloned()?;
        if self.strikes("cache disk mistook a part") {
            part = self.parts.lock().values().next().cloned()?;
        }
        if self.strikes("cache disk damaged a part") {
            let mut bytes = part.bytes.to_vec();
            let at = self.random.lock().below(bytes.len() as u64) as usize;
            match bytes.get_mut(at) {
                Some(byte) if at.is_multiple_of(2) => *byte ^= 1,
                _ => bytes.truncate(at),
            }
            part.bytes = Bytes::from(bytes);
        }
        self.world.count("parts read from the cache disk");
        Some(part)
    }

    fn put(&self, key: PartKey, part: StoredPart) {
        if !self.strikes("cache disk was full") {
            self.parts.lock().insert(key, part);
        }
    }
}
