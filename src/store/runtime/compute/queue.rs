//! The jobs that wait for a thread of a lane, and the rule by which threads take them.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::future;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::{Error, Result};
use crate::runtime::fairness::{CpuShare, FairLane};
use crate::types::lock::{Condvar, Mutex};

/// The kind of a thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Worker {
    /// Takes the oldest job.
    Regular,
    /// Takes only the job of a tenant that has none running, and that no regular thread is free for.
    Spare,
}

/// The sender of a job to a lane with spare threads.
pub(super) struct Tenant {
    pub(super) share: CpuShare,
    pub(super) lane: FairLane,
}

impl Tenant {
    fn n_running_jobs(&self) -> &AtomicUsize {
        &self.share.seat(self.lane).n_running_jobs
    }

    fn own_queue_place(&self) -> Arc<Semaphore> {
        Arc::clone(&self.share.seat(self.lane).own_queue_place)
    }
}

struct Job {
    /// `None` in a lane without spare threads.
    tenant: Option<Tenant>,
    run: Box<dyn FnOnce() + Send>,
}

pub(super) struct JobQueue {
    state: Mutex<State>,
    /// Wakes one regular thread per job, and all on close.
    job_available: Condvar,
    spare_needed: Condvar,
    /// A permit is released when its job starts.
    places: Arc<Semaphore>,
}

#[derive(Default)]
struct State {
    jobs: VecDeque<Job>,
    /// Regular threads without a job, each of which is about to take one of the first.
    n_idle_threads: usize,
    is_closed: bool,
}

impl State {
    /// The position of the job that a worker would take.
    fn next_position(&self, worker: Worker) -> Option<usize> {
        let is_shut_out = |tenant: &Tenant| tenant.n_running_jobs().load(Ordering::Relaxed) == 0;
        match worker {
            Worker::Regular => (!self.jobs.is_empty()).then_some(0),
            Worker::Spare => (self.n_idle_threads..self.jobs.len()).find(|position| {
                self.jobs[*position]
                    .tenant
                    .as_ref()
                    .is_some_and(is_shut_out)
            }),
        }
    }
}

impl JobQueue {
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            state: Mutex::default(),
            job_available: Condvar::new(),
            spare_needed: Condvar::new(),
            places: Arc::new(Semaphore::new(capacity)),
        }
    }

    /// Waits for a place in the queue, or for the tenant's own. Cancel safe.
    pub(super) async fn reserve(&self, tenant: Option<&Tenant>) -> Result<OwnedSemaphorePermit> {
        let common_place = pin!(Arc::clone(&self.places).acquire_owned());
        let place = match tenant {
            None => common_place.await,
            Some(tenant) => {
                let own_place = pin!(async { tenant.own_queue_place().acquire_owned().await });
                match future::select(common_place, own_place).await {
                    future::Either::Left((place, _)) | future::Either::Right((place, _)) => place,
                }
            }
        };
        place.map_err(|_| Error::internal("the compute pool is closed"))
    }

    pub(super) fn push(
        &self,
        place: OwnedSemaphorePermit,
        tenant: Option<Tenant>,
        job: impl FnOnce() + Send + 'static,
    ) {
        let run = Box::new(move || {
            drop(place);
            job();
        });
        let mut state = self.state.lock();
        state.jobs.push_back(Job { tenant, run });
        self.wake_spare_if_needed(&state);
        drop(state);
        self.job_available.notify_one();
    }

    /// Makes the threads end once no job is left.
    pub(super) fn close(&self) {
        self.state.lock().is_closed = true;
        self.job_available.notify_all();
        self.spare_needed.notify_all();
    }

    /// Runs jobs until the queue is closed and has none for this thread.
    pub(super) fn work(&self, worker: Worker) {
        let mut last_tenant = None;
        while let Some(Job { tenant, run }) = self.next_job(worker, last_tenant) {
            run();
            last_tenant = tenant;
        }
    }

    /// Ends a job of `last_tenant`, and waits for another.
    fn next_job(&self, worker: Worker, last_tenant: Option<Tenant>) -> Option<Job> {
        let mut state = self.state.lock();
        if let Some(tenant) = last_tenant {
            tenant.n_running_jobs().fetch_sub(1, Ordering::Relaxed);
        }
        loop {
            if let Some(position) = state.next_position(worker) {
                let job = state.jobs.remove(position)?;
                if let Some(tenant) = &job.tenant {
                    tenant.n_running_jobs().fetch_add(1, Ordering::Relaxed);
                    self.wake_spare_if_needed(&state);
                }
                return Some(job);
            }
            if state.is_closed {
                return None;
            }
            if worker == Worker::Spare {
                state = self.spare_needed.wait(state);
            } else {
                state.n_idle_threads += 1;
                state = self.job_available.wait(state);
                state.n_idle_threads -= 1;
            }
        }
    }

    fn wake_spare_if_needed(&self, state: &State) {
        if state.next_position(Worker::Spare).is_some() {
            self.spare_needed.notify_one();
        }
    }

    #[cfg(test)]
    pub(super) fn n_waiting_jobs(&self) -> usize {
        self.state.lock().jobs.len()
    }
}
