//! The calls of other servers. Holding a [`PeerCaller`] proves that one has sent the request.

use std::sync::Arc;

use futures::FutureExt;

use super::Call;
use super::node::Service;
use super::payload::{Body, Payload};
use crate::access::Identity;
use crate::engine::Peer;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::fleet::messages::{PeerRequest, PeerResponse};

/// Bytes of memory for each byte of a call, once decoded.
const EXPANSION: u64 = 4;

/// Another server of the bucket. No API key stands for one.
#[derive(Debug)]
pub struct PeerCaller {
    service: Service,
    peer: Arc<Peer>,
}

impl Service {
    /// Identifies the sender of a token for this server's `identity`. Errors: `Unauthenticated`.
    pub fn authenticate_peer(&self, identity: &Identity, token: &str) -> Result<PeerCaller> {
        let peer = Identity::sender_of(token).and_then(|id| self.engine().fleet().find_peer(id));
        let peer = peer.filter(|peer| identity.accept(&peer.record, token)).ok_or_else(|| {
            let message = "this route is for the servers of the bucket: expected a new token of one with a heartbeat, whose clock agrees to two minutes";
            Error::new(ErrorKind::Unauthenticated, Code::Unauthenticated, message)
        })?;
        Ok(PeerCaller {
            service: self.clone(),
            peer,
        })
    }
}

impl PeerCaller {
    /// Whether it may still call: that right ends with its heartbeat.
    pub fn has_heartbeat(&self) -> bool {
        let peer = self.service.engine().fleet().find_peer(self.peer.record.id);
        peer.is_some_and(|peer| Arc::ptr_eq(&peer, &self.peer))
    }

    /// Reads a call within the memory budget, and returns the encoded answer. Errors: `Internal`.
    pub fn answer(&self, body: Body) -> Call<'_, Vec<u8>> {
        async move {
            let parts = self.service.parts();
            let request = async {
                let payload = Payload::receive(parts, parts.budget.clone(), None, body).await?;
                payload
                    .parse(|bytes, meter| {
                        meter.charge(EXPANSION * bytes.len() as u64)?;
                        PeerRequest::decode(bytes)
                    })
                    .await
            };
            match request.await {
                Ok((request, _reservation)) => parts
                    .engine
                    .fleet()
                    .answer_peer(&self.peer, request)
                    .await
                    .encode(),
                Err(_) => PeerResponse::Declined.encode(),
            }
        }
        .boxed()
    }

    /// Like [`answer`](Self::answer), for a call that has been read and is small enough to decode on the event loop.
    pub async fn answer_small(&self, message: &[u8]) -> Result<Vec<u8>> {
        let parts = self.service.parts();
        if let Ok(_permit) = parts.budget.reserve(EXPANSION * message.len() as u64).await
            && let Ok(request) = PeerRequest::decode(message)
        {
            return parts
                .engine
                .fleet()
                .answer_peer(&self.peer, request)
                .await
                .encode();
        }
        PeerResponse::Declined.encode()
    }
}
