//! OTLP span export, configured by the `OTEL_*` variables.
//!
//! Spans reach an SDK thread through a bounded queue. A slow or unreachable collector loses spans but never delays requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry_otlp::tonic_types::transport::ClientTlsConfig;
use opentelemetry_otlp::{Protocol, WithExportConfig, WithTonicConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::resource::{EnvResourceDetector, TelemetryResourceDetector};
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};
use tokio::runtime::Handle;

use crate::config::Environment;
use crate::telemetry::install_tracer;
use crate::telemetry::metrics::TraceMetrics;

/// Timeout for flushing spans at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// A running exporter. Flushes remaining spans on drop.
#[derive(Debug)]
pub struct Export(SdkTracerProvider);

impl Export {
    /// Enables tracing if the environment configures it. Invalid variables are logged and leave it off.
    ///
    /// Needs a multi-threaded runtime, and a TLS provider.
    pub fn start(environment: &Environment, metrics: &TraceMetrics) -> Option<Self> {
        if (environment.get("OTEL_METRICS_EXPORTER")).is_some_and(names_otlp) {
            tracing::warn!(
                "ignoring OTEL_METRICS_EXPORTER, since only traces are sent by OTLP: have the collector's `prometheus` receiver scrape /metrics"
            );
        }
        let is_enabled = match environment.get("OTEL_TRACES_EXPORTER") {
            Some(names) => names_otlp(names),
            None => exporter_option(environment, "ENDPOINT").is_some(),
        };
        if !is_enabled || environment.is_true("OTEL_SDK_DISABLED") {
            return None;
        }
        let otlp = exporter(environment)
            .inspect_err(|error| tracing::warn!(error, "serving without traces"))
            .ok()?;
        let exporter = Exporter {
            otlp: Arc::new(otlp),
            runtime: Handle::current(),
            metrics: metrics.clone(),
            is_failing: AtomicBool::new(false),
        };
        let builder = SdkTracerProvider::builder()
            .with_resource(resource(environment))
            .with_batch_exporter(exporter);
        install_tracer(builder).map(Self)
    }
}

impl Drop for Export {
    fn drop(&mut self) {
        if let Err(error) = self.0.shutdown_with_timeout(SHUTDOWN_TIMEOUT) {
            tracing::warn!(%error, "last spans were not exported");
        }
    }
}

fn names_otlp(exporters: &str) -> bool {
    let mut names = exporters.split(',');
    names.any(|name| name.trim().eq_ignore_ascii_case("otlp"))
}

/// Returns an exporter option, preferring the trace-specific variable to the general one.
fn exporter_option<'a>(environment: &'a Environment, name: &str) -> Option<&'a str> {
    ["TRACES_", ""]
        .iter()
        .find_map(|signal| environment.get(&format!("OTEL_EXPORTER_OTLP_{signal}{name}")))
}

fn exporter(environment: &Environment) -> Result<opentelemetry_otlp::SpanExporter, String> {
    let builder = opentelemetry_otlp::SpanExporter::builder();
    let outcome = match &*exporter_option(environment, "PROTOCOL")
        .unwrap_or("http/protobuf")
        .to_ascii_lowercase()
    {
        "http/protobuf" => builder
            .with_http()
            .with_protocol(Protocol::HttpBinary)
            .build(),
        "grpc" => {
            let builder = builder.with_tonic().with_protocol(Protocol::Grpc);
            let endpoint = exporter_option(environment, "ENDPOINT");
            if endpoint.is_none_or(|endpoint| endpoint.starts_with("http://")) {
                builder.build()
            } else {
                // The exporter's default trusts no certificate.
                builder
                    .with_tls_config(ClientTlsConfig::new().with_enabled_roots())
                    .build()
            }
        }
        other => {
            return Err(format!(
                "OTEL_EXPORTER_OTLP_PROTOCOL: expected `http/protobuf` or `grpc`, found `{other}`"
            ));
        }
    };
    outcome.map_err(|error| error.to_string())
}

fn resource(environment: &Environment) -> Resource {
    let name = environment
        .get("OTEL_SERVICE_NAME")
        .map(|name| KeyValue::new("service.name", name.to_owned()));
    Resource::builder_empty()
        .with_service_name("elacsym")
        .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")))
        .with_detectors(&[
            Box::new(TelemetryResourceDetector),
            Box::new(EnvResourceDetector::new()),
        ])
        .with_attributes(name)
        .build()
}

/// The OTLP exporter with counters, and one log line for each outage.
#[derive(Debug)]
struct Exporter {
    otlp: Arc<opentelemetry_otlp::SpanExporter>,
    runtime: Handle,
    metrics: TraceMetrics,
    is_failing: AtomicBool,
}

impl SpanExporter for Exporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let n_spans = batch.len() as u64;
        // The SDK's thread has no runtime. A task is cancelled at shutdown, whereas a timer under `block_on` would panic.
        let otlp = Arc::clone(&self.otlp);
        let task = self.runtime.spawn(async move { otlp.export(batch).await });
        let outcome = match task.await {
            Ok(outcome) => outcome,
            Err(error) if error.is_cancelled() => return Ok(()),
            Err(error) => Err(OTelSdkError::InternalFailure(error.to_string())),
        };
        let was_failing = self.is_failing.swap(outcome.is_err(), Ordering::Relaxed);
        match outcome {
            Ok(()) => self.metrics.exported.inc_by(n_spans),
            Err(error) => {
                self.metrics.failed.inc_by(n_spans);
                if !was_failing {
                    tracing::warn!(%error, "spans are dropped until the collector answers");
                }
            }
        }
        Ok(())
    }

    fn set_resource(&mut self, resource: &Resource) {
        // Called once, before any export shares the exporter.
        if let Some(otlp) = Arc::get_mut(&mut self.otlp) {
            otlp.set_resource(resource);
        }
    }
}
