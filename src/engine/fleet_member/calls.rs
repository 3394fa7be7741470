//! The answers to the calls of other servers. The caller has checked keys and quotas, and counts the request.

use std::sync::Arc;
use std::sync::atomic::AtomicU32;

use super::FleetMember;
use crate::boxed;
use crate::catalog::Attempt;
use crate::error::{Error, Result};
use crate::fleet::messages::{DelegatedJob, ForwardedWrite, PeerRequest, PeerResponse};
use crate::lsm::entry::Id16;
use crate::namespace::{Forwarder, IdempotencyKey, Namespace, WriteRequest, WriteTerms, not_found};
use crate::peers::Peer;
use crate::types::{NamespaceId, NamespaceName};
use crate::{maintain, read, write};

impl FleetMember {
    /// Answers an authenticated server. Cancel safe: a write that it has approved may still happen.
    #[boxed]
    pub async fn answer_peer(&self, caller: &Arc<Peer>, request: PeerRequest) -> PeerResponse {
        let kind = request.kind();
        self.try_answer(caller, request)
            .await
            .unwrap_or_else(|error| {
                // The message may quote documents.
                tracing::debug!(
                    kind,
                    error = error.code().name(),
                    "declined the call of another server"
                );
                PeerResponse::Declined
            })
    }

    async fn try_answer(&self, caller: &Arc<Peer>, request: PeerRequest) -> Result<PeerResponse> {
        let fleet = self
            .shared
            .fleet
            .get()
            .ok_or_else(|| Error::internal("this node has joined no fleet"))?;
        match request {
            PeerRequest::Ping => return Ok(PeerResponse::Report(fleet.report.load_full())),
            PeerRequest::Intent(intent) => {
                return Ok(PeerResponse::Approvals(
                    fleet.tickets.lock().approve(intent),
                ));
            }
            PeerRequest::Write(write) => return self.commit_forwarded(caller, *write).await,
            PeerRequest::Scan(scan) => {
                let namespace = self
                    .open_exactly(&scan.list.name, scan.list.namespace)
                    .await?;
                return read::answer_scan(&namespace, *scan, maintain::on_read).await;
            }
            PeerRequest::Rerank(rerank) => {
                let namespace = self
                    .open_exactly(&rerank.list.name, rerank.list.namespace)
                    .await?;
                return read::answer_rerank(&namespace, *rerank, maintain::on_read).await;
            }
            PeerRequest::ScanLeaves(request) => {
                let namespace = self
                    .open_exactly(&request.list.name, request.list.namespace)
                    .await?;
                return read::answer_leaves(&namespace, *request).await;
            }
            PeerRequest::Build(name, id, task) => {
                let namespace = self.open_exactly(&name, id).await?;
                return Ok(PeerResponse::Built(
                    maintain::run_task_for_peer(&namespace, &task).await?,
                ));
            }
            PeerRequest::News => caller.request_ping(),
            PeerRequest::Leave(names) => {
                caller.mark_leaving();
                self.warm_in_background(names);
            }
            PeerRequest::Warm(name) => self.warm_in_background(vec![name]),
            PeerRequest::Delegate(name, id, job) => {
                let member = self.clone();
                // After a failure the job is still due, and is sent again.
                self.shared
                    .tasks
                    .spawn(async move { drop(member.start_job(&name, id, job).await) });
            }
        }
        Ok(PeerResponse::Accepted)
    }

    /// Opens the incarnation of a name that another server means. Errors: `NotFound` if the name has another.
    async fn open_exactly(&self, name: &NamespaceName, id: NamespaceId) -> Result<Arc<Namespace>> {
        let namespace = match self.catalog.get(name) {
            Some(namespace) if namespace.id() == id => namespace,
            _ => Box::pin(self.catalog.open_live(name)).await?,
        };
        namespace.touch();
        (namespace.id() == id)
            .then_some(namespace)
            .ok_or_else(|| not_found(name))
    }

    #[boxed]
    async fn commit_forwarded(
        &self,
        caller: &Arc<Peer>,
        write: ForwardedWrite,
    ) -> Result<PeerResponse> {
        if !caller.is_reachable() {
            return Err(Error::unavailable(
                "the forwarder cannot be asked for approval",
            ));
        }
        let namespace = self.open_exactly(&write.name, write.namespace).await?;
        let request = WriteRequest {
            batch: Arc::new(write.batch.into_batch()?),
            key: write.key.map(|(key, body)| IdempotencyKey { key, body }),
        };
        let schema = Arc::clone(&namespace.view().schema);
        let terms = WriteTerms {
            memory: write::growth::reserve(&self.shared, &namespace.name, &schema, &request.batch)
                .await?,
            writable_ids: None,
        };
        let delivery = Id16(self.shared.entropy.next_u128());
        let forwarder = Forwarder {
            peer: Arc::clone(caller),
            ticket: write.ticket,
            delivery,
            n_attempts: AtomicU32::new(0),
        };
        match Attempt::from_outcome(
            Arc::clone(&namespace),
            write::submit(&namespace, request, terms, Some(forwarder)).await,
        )? {
            Attempt::Done(outcome) => Ok(PeerResponse::Written(outcome, delivery)),
            // An undelete would go unnoticed by this handle.
            _ => {
                self.catalog.forget(&namespace);
                Ok(PeerResponse::Declined)
            }
        }
    }

    #[boxed]
    async fn start_job(
        &self,
        name: &NamespaceName,
        id: NamespaceId,
        job: DelegatedJob,
    ) -> Result<()> {
        let namespace = self.open_exactly(name, id).await?;
        let view = namespace.live_view().await?;
        match job {
            DelegatedJob::Flush(flushed_seq) if view.state.flushed_seq <= flushed_seq => {
                maintain::flush_soon(&namespace)
            }
            DelegatedJob::MergeSmall => view.note_many_reads(),
            DelegatedJob::Collect => maintain::consider_collection(&namespace),
            DelegatedJob::Flush(_) | DelegatedJob::Upkeep => {}
        }
        maintain::start_upkeep(&namespace, &view);
        Ok(())
    }
}
