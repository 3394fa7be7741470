//! The service inside another program, such as a command or a Python process, whose user has direct access to the bucket.

use std::sync::Arc;

use super::node::{Service, ServiceParts};
use crate::config::{AuthSettings, JwtSettings, Settings};
use crate::engine::ModelLoading;
use crate::error::Result;
use crate::node::{Node, Parts};
use crate::runtime::tasks::Tasks;

/// A service with the node behind it. Dropping it stops the background work without waiting.
#[derive(Debug)]
pub struct EmbeddedService {
    service: Service,
    node: Node,
    tasks: Tasks,
    new_store: Option<String>,
}

impl EmbeddedService {
    /// Opens the bucket of the settings, and starts the background work.
    ///
    /// Errors: `InvalidRequest` for invalid settings; `Unavailable` if the store is unreachable or fails its checks.
    pub async fn open(mut settings: Settings) -> Result<Self> {
        adapt_settings(&mut settings);
        let node_parts = Parts::open(&settings).await?;
        let mut node = Node::open(&settings, &node_parts).await?;
        node.promise_retention().await;
        node.engine().fleet().join_queues();
        let service_parts = ServiceParts::open(&node, &settings).await?;
        node.start_background_with(&settings, ModelLoading::OnFirstUse);
        let tasks = Tasks::default();
        let tenancy = Arc::clone(&service_parts.tenancy);
        tasks.spawn(async move { tenancy.follow_access_log().await });
        Ok(Self {
            service: Service::new(service_parts),
            node,
            tasks,
            new_store: node_parts.is_new.then_some(node_parts.location),
        })
    }

    /// Like [`Self::open`], for a short command: without background work, and without the disk cache, which a server may hold.
    pub async fn open_briefly(mut settings: Settings) -> Result<Self> {
        adapt_settings(&mut settings);
        let node_parts = Parts::open(&settings).await?;
        let node = Node::without_disk_cache(&settings, &node_parts)?;
        node.engine().fleet().join_queues();
        Ok(Self {
            service: Service::new(ServiceParts::open(&node, &settings).await?),
            node,
            tasks: Tasks::default(),
            new_store: node_parts.is_new.then_some(node_parts.location),
        })
    }

    /// The location of the store, if opening has created it.
    pub fn new_store(&self) -> Option<&str> {
        self.new_store.as_deref()
    }

    /// Lets a short command run the backfills of the namespaces that it opens. Needs a tokio runtime.
    pub fn start_backfills(&self) {
        let engine = self.node.engine().clone();
        self.tasks.spawn(async move {
            engine
                .jobs()
                .run_models_with(ModelLoading::OnFirstUse)
                .await
        });
    }

    /// The service, which asks for no key.
    pub fn service(&self) -> &Service {
        &self.service
    }

    /// Waits for commits in flight, and stops the background work.
    pub async fn close(&self) {
        self.node.finish().await;
    }
}

fn adapt_settings(settings: &mut Settings) {
    // The program has only its user's own access to other buckets.
    settings.remote.allowed_urls.push("*".to_owned());
    // Direct access to the bucket needs no API key, and is not metered.
    (settings.auth, settings.jwt, settings.usage.flush_secs) =
        (AuthSettings::default(), JwtSettings::default(), 0);
}
