//! The engine under test: its router over a store, which outlives the engine.

use std::sync::Arc;

use axum::body::Body;
use elacsym_engine::store::Bucket;
use serde_json::Value;

use crate::{app_over, engine, request, send};

pub(crate) struct Server {
    bucket: Arc<dyn Bucket>,
    app: axum::Router,
    n_engines: u64,
    /// Whether to print every request.
    prints: bool,
}

impl Server {
    pub(crate) async fn new(prints: bool) -> Self {
        let bucket = engine::store().await;
        let app = app_over(engine::over(Arc::clone(&bucket), 0), &[]);
        Self {
            bucket,
            app,
            n_engines: 0,
            prints,
        }
    }

    /// Discards all state except the store.
    pub(crate) fn restart(&mut self) {
        if self.prints {
            println!("restart");
        }
        self.n_engines += 1;
        self.app = app_over(engine::over(Arc::clone(&self.bucket), self.n_engines), &[]);
    }

    pub(crate) async fn ask(&self, method: &str, path: &str, body: &Value) -> (u16, Value) {
        if self.prints {
            println!("{method} {path} {body}");
        }
        let sent = request(method, path, Body::from(body.to_string()));
        let (status, _, answer) = send(&self.app, sent).await;
        if self.prints {
            println!("  {status} {answer}");
        }
        (status.as_u16(), answer)
    }
}
