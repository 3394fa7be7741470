//! Verified reads of small checksummed objects, retried once on corruption.

use bytes::Bytes;

use super::{Bucket, GetOutcome, StoreError};
use crate::error::{Error, ErrorKind, Result};
use crate::types::Timestamp;

/// The outcome of a verified read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VerifiedRead<T> {
    /// The decoded object.
    Found(T),
    /// The object does not exist.
    Missing {
        /// The store's clock at the response, if reported.
        store_date: Option<Timestamp>,
    },
}

impl<T> VerifiedRead<T> {
    /// Returns the object, if it exists.
    pub fn found(self) -> Option<T> {
        match self {
            Self::Found(value) => Some(value),
            Self::Missing { .. } => None,
        }
    }
}

/// Reads and decodes an object. Rereads it once on corruption, which may have occurred in transit.
///
/// Errors: those of the store, and of `decode` on the last read. Cancel safe.
pub async fn read_verified<T, F>(
    key: &str,
    read: impl Fn() -> F,
    decode: impl Fn(Bytes) -> Result<T>,
) -> Result<VerifiedRead<T>>
where
    F: Future<Output = Result<GetOutcome, StoreError>>,
{
    let mut corruption_error = None;
    loop {
        let bytes = match (read().await?, corruption_error.take()) {
            // A corrupt object that has since vanished must not look as if it never existed.
            (GetOutcome::Missing { .. }, Some(corruption_error)) => return Err(corruption_error),
            (GetOutcome::Missing { store_date }, None) => {
                return Ok(VerifiedRead::Missing { store_date });
            }
            (GetOutcome::Found(object), Some(_)) => {
                return decode(object.bytes).map(VerifiedRead::Found);
            }
            (GetOutcome::Found(object), None) => object.bytes,
        };
        match decode(bytes) {
            Err(error) if error.kind() == ErrorKind::Corrupted => {
                log_reread(key, &error);
                corruption_error = Some(error);
            }
            decode_result => return decode_result.map(VerifiedRead::Found),
        }
    }
}

fn log_reread(key: &str, error: &Error) {
    tracing::warn!(object_key = %key, error = %error.chain(), "checksum mismatch, rereading object");
}

/// Reads an object and decodes it by its key; `None` if it does not exist. Errors and cancel safety: as [`read_verified`].
pub async fn read_decoded<T: Send>(
    bucket: &dyn Bucket,
    key: &str,
    decode: impl Fn(&str, &[u8]) -> Result<T> + Sync + Send,
) -> Result<Option<T>> {
    Ok(
        read_verified(key, || bucket.get(key), |bytes| decode(key, &bytes))
            .await?
            .found(),
    )
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::error::Code;
    use crate::store::fault::{FaultLayer, FaultRates, ReadFault};
    use crate::store::object::ObjectBucket;

    fn decode(bytes: Bytes) -> Result<Bytes> {
        match bytes.as_ref() {
            b"whole" => Ok(bytes),
            other => Err(Error::corrupted(format!("found {other:?}"))),
        }
    }

    #[tokio::test]
    async fn corrupt_read_is_retried_once_and_then_reported() {
        let inner: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
        inner
            .put("k", Bytes::from_static(b"whole"))
            .await
            .expect("a put");
        let faulty = FaultLayer::new(inner, FaultRates::default(), 0);
        let read = async || read_verified("k", || faulty.get("k"), decode).await;
        faulty.script_reads([(1, ReadFault::Flip(0))]);
        let found = read().await.expect("the second read").found();
        assert_eq!(found.as_deref(), Some(b"whole".as_slice()));
        faulty.script_reads([(3, ReadFault::Flip(0)), (4, ReadFault::Truncate(2))]);
        let error = read().await.expect_err("wrong twice");
        assert_eq!(error.kind(), ErrorKind::Corrupted);
        // No more than two: the fifth read is the next caller's.
        faulty.script_reads([(5, ReadFault::Refuse)]);
        assert_eq!(
            read().await.expect_err("refused").code(),
            Code::StoreUnavailable
        );
        let missing = read_verified("none", || faulty.get("none"), decode).await;
        assert_eq!(missing.expect("an answer").found(), None);
    }

    #[tokio::test]
    async fn corrupt_object_that_is_gone_on_retry_is_reported_corrupt_not_missing() {
        let reads = std::cell::Cell::new(0);
        let read = async || {
            reads.set(reads.get() + 1);
            Ok(match reads.get() {
                1 => GetOutcome::Found(crate::store::ObjectData {
                    bytes: Bytes::from_static(b"bad"),
                    store_date: None,
                }),
                _ => GetOutcome::Missing { store_date: None },
            })
        };
        let error = read_verified("k", read, decode).await.expect_err("damaged");
        assert_eq!(error.kind(), ErrorKind::Corrupted);
        assert_eq!(reads.get(), 2);
    }
}
