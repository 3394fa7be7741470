//! A stand-in for the providers' HTTP endpoints, which lets a simulation call models in virtual time.

use std::fmt::Debug;

use async_trait::async_trait;
use bytes::Bytes;

use super::failure::Failure;

/// The receiver of all calls to models that are not local.
#[async_trait]
pub trait ModelEndpoint: Debug + Send + Sync {
    /// Takes the JSON of a call, and returns the status and the body of its response.
    async fn post(&self, body: Bytes) -> (u16, Vec<u8>);
}

/// Sends a call, and returns the body of a success.
pub(super) async fn post(endpoint: &dyn ModelEndpoint, body: Bytes) -> Result<Vec<u8>, Failure> {
    match endpoint.post(body).await {
        (200, response) => Ok(response),
        (status, response) => Err(Failure::of_status(status, None, &response, None)),
    }
}
