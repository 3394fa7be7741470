//! The queue, in the bucket, of the servers that wait to commit to one log. Advisory: a fault costs a race, never data.

use bytes::Bytes;

use super::Fleet;
use crate::error::Result;
use crate::fleet::records::{QueuePlace, queue_prefix};
use crate::runtime::clock::sleep_ms;
use crate::types::NamespaceId;

const POLL_MS: u64 = 40;
/// The time after which the first in the queue is taken for dead, milliseconds.
const TURN_MS_MAX: u64 = 1_200;

impl Fleet {
    /// The places of the other servers, in order. Errors: `Unavailable`.
    pub(crate) async fn queue(&self, namespace: NamespaceId) -> Result<Vec<QueuePlace>> {
        let listing = self
            .bucket
            .list(&queue_prefix(namespace), None, None)
            .await?;
        let places = listing
            .iter()
            .filter_map(|entry| QueuePlace::parse(&entry.key));
        let mut places: Vec<QueuePlace> = places
            .filter(|place| place.server != self.record.id)
            .collect();
        places.sort_unstable();
        Ok(places)
    }

    /// Takes a place and waits until it is the first. The caller deletes its marker, also after an error. Errors: `Unavailable`.
    pub(crate) async fn wait_in_queue(
        &self,
        namespace: NamespaceId,
        place: QueuePlace,
    ) -> Result<()> {
        self.bucket.put(&place.key(namespace), Bytes::new()).await?;
        let (mut first_place, mut first_since_ms) = (place, 0);
        while let Some(first) = self
            .queue(namespace)
            .await?
            .into_iter()
            .next()
            .filter(|first| *first < place)
        {
            let now_ms = self.clock.monotonic_ms();
            if first != first_place {
                (first_place, first_since_ms) = (first, now_ms);
            } else if now_ms >= first_since_ms + TURN_MS_MAX {
                self.bucket.delete(&first.key(namespace)).await?;
            }
            sleep_ms(POLL_MS).await;
        }
        Ok(())
    }
}
