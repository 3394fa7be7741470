//! Spans: the operations of a request, and the links from writes to their commit, flush and merge.
//!
//! The [`Span`] of an unsampled request is empty and costs one branch. [`Span::scope`] propagates the current span
//! through a future; a spawned task starts without one. The current span is OpenTelemetry's own, so an embedder's span
//! becomes the parent.

use std::collections::VecDeque;
use std::fmt::Display;
use std::sync::OnceLock;

use futures::future::Either;
use http::{HeaderMap, HeaderName};
use opentelemetry::context::{FutureExt, WithContext};
use opentelemetry::propagation::TextMapPropagator;
use opentelemetry::trace::{
    Link, SpanBuilder, SpanContext, SpanKind, SpanRef, Status, TraceContextExt, TracerProvider,
};
use opentelemetry::{Context, KeyValue};
use opentelemetry_http::{HeaderExtractor, HeaderInjector};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{Config, SdkTracer, SdkTracerProvider, TracerProviderBuilder};

use super::sampler::HeadSampler;
use crate::types::lock::Mutex;

static TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");

/// Maximum spans retained for a flush or merge to link to.
const LINKS_MAX: usize = 64;

/// The tracer of the process and its sampler; unset while tracing is off.
static TRACER: OnceLock<(SdkTracer, HeadSampler)> = OnceLock::new();

/// Turns tracing on for the process, with the sampler that `OTEL_TRACES_SAMPLER` selects; `None` if it is already on.
pub fn install_tracer(builder: TracerProviderBuilder) -> Option<SdkTracerProvider> {
    let sampler = HeadSampler(Config::default().sampler);
    let provider = builder.with_sampler(sampler.clone()).build();
    TRACER.set((provider.tracer("elacsym"), sampler)).ok()?;
    Some(provider)
}

/// A span handle. The span ends when the last handle is dropped.
#[derive(Debug, Clone, Default)]
pub struct Span(Option<Context>);

impl Span {
    /// Starts a request span, as a child of its `traceparent` if present.
    pub fn server(route: &'static str, headers: &HeaderMap) -> Self {
        let Some((_, sampler)) = TRACER.get() else {
            return Self::default();
        };
        // Comparing a few names is faster than hashing one.
        let caller = headers.keys().any(|name| name == TRACEPARENT).then(|| {
            TraceContextPropagator::new()
                .extract_with_context(&Context::new(), &HeaderExtractor(headers))
        });
        let caller = caller.filter(Context::has_active_span);
        if caller.is_none() && !sampler.samples_root() {
            return Self::default();
        }
        Self::start(
            SpanBuilder::from_name(route).with_kind(SpanKind::Server),
            &caller.unwrap_or_default(),
        )
    }

    /// Starts a child of another server's span. Without a valid `traceparent` it is empty.
    pub fn continuing(name: &'static str, traceparent: Option<&str>) -> Self {
        match traceparent.and_then(|text| text.parse().ok()) {
            Some(value) => {
                Self::server(name, &HeaderMap::from_iter([(TRACEPARENT.clone(), value)]))
            }
            None => Self::default(),
        }
    }

    /// Starts the span of a flush or a merge, which is sampled if it has links. Outside of a sampled request it begins a trace.
    pub fn job(name: &'static str, links: Vec<Link>) -> Self {
        let parent = match Self::current().0 {
            Some(parent) if is_sampled(&parent) => parent,
            _ if !links.is_empty() => Context::new(),
            None if TRACER
                .get()
                .is_some_and(|(_, sampler)| sampler.samples_root()) =>
            {
                Context::new()
            }
            unsampled => return Self(unsampled),
        };
        Self::start(SpanBuilder::from_name(name).with_links(links), &parent)
    }

    /// Starts a span for work shared by several requests: a child of the first sampled one, linked to the others.
    pub fn shared<'a>(name: &'static str, requests: impl Iterator<Item = &'a Self>) -> Self {
        let mut sampled_contexts = requests
            .filter_map(|request| request.0.as_ref())
            .filter(|request| is_sampled(request));
        let Some(parent) = sampled_contexts.next() else {
            return Self::default();
        };
        let shared_span = Self::start(SpanBuilder::from_name(name), parent);
        shared_span.record(|shared_span| {
            for linked_span in sampled_contexts.map(Context::span) {
                shared_span.add_link(linked_span.span_context().clone(), Vec::new());
                linked_span.add_link(shared_span.span_context().clone(), Vec::new());
            }
        });
        shared_span
    }

    /// Starts a child of the current span.
    #[inline]
    pub fn child(name: &'static str) -> Self {
        Self::child_of_current(name, SpanKind::Internal)
    }

    /// Starts a child of the current span for a request to another service.
    #[inline]
    pub fn client(name: &'static str) -> Self {
        Self::child_of_current(name, SpanKind::Client)
    }

    /// The current span, for a task or a queue.
    #[inline]
    pub fn current() -> Self {
        // While tracing is off, an embedder's span is neither changed nor propagated.
        if TRACER.get().is_none() {
            return Self::default();
        }
        Self(Context::map_current(|context| {
            context.has_active_span().then(|| context.clone())
        }))
    }

    #[inline(always)]
    fn child_of_current(name: &'static str, kind: SpanKind) -> Self {
        match Self::current().0 {
            None => Self::default(),
            Some(parent) => Self::child_of(parent, name, kind),
        }
    }

    #[cold]
    fn child_of(parent: Context, name: &'static str, kind: SpanKind) -> Self {
        if is_sampled(&parent) {
            Self::start(SpanBuilder::from_name(name).with_kind(kind), &parent)
        } else {
            Self::default()
        }
    }

    /// Starts a span. A span in a caller's trace is propagated and logged even if unsampled.
    #[cold]
    fn start(builder: SpanBuilder, parent: &Context) -> Self {
        Self(
            TRACER
                .get()
                .map(|(tracer, _)| parent.with_span(builder.start_with_context(tracer, parent))),
        )
    }

    /// Makes this the current span while a future is polled. Large futures are best passed pinned.
    #[inline]
    pub fn scope<F: Future>(&self, future: F) -> Either<F, WithContext<F>> {
        match &self.0 {
            None => Either::Left(future),
            Some(context) => Either::Right(future.with_context(context.clone())),
        }
    }

    /// Sets a string attribute.
    #[inline]
    pub fn set_text(&self, key: &'static str, value: impl Display) -> &Self {
        self.record(|span| span.set_attribute(KeyValue::new(key, value.to_string())))
    }

    /// Sets an integer attribute.
    #[inline]
    pub fn set_number(&self, key: &'static str, value: impl TryInto<i64>) -> &Self {
        self.record(|span| {
            span.set_attribute(KeyValue::new(key, value.try_into().unwrap_or(i64::MAX)))
        })
    }

    /// Renames the span.
    pub fn rename(&self, name: impl Display) -> &Self {
        self.record(|span| span.update_name(name.to_string()))
    }

    /// Marks the span as failed. Takes a code rather than a message, which might quote a document.
    pub fn fail(&self, code: &'static str) -> &Self {
        self.set_text("error.type", code)
            .record(|span| span.set_status(Status::error(code)))
    }

    /// The trace id, for log lines.
    pub fn trace_id(&self) -> Option<String> {
        Some(
            self.0
                .as_ref()?
                .span()
                .span_context()
                .trace_id()
                .to_string(),
        )
    }

    /// Adds `traceparent` and `tracestate` to the headers of an outgoing request.
    pub fn inject(&self, headers: &mut HeaderMap) {
        if let Some(context) = &self.0 {
            TraceContextPropagator::new().inject_context(context, &mut HeaderInjector(headers));
        }
    }

    #[inline]
    fn record(&self, change: impl FnOnce(SpanRef<'_>)) -> &Self {
        if let Some(context) = self.0.as_ref().filter(|context| is_sampled(context)) {
            change(context.span());
        }
        self
    }
}

fn is_sampled(context: &Context) -> bool {
    context.has_active_span() && context.span().span_context().is_sampled()
}

/// Recent sampled spans for later work to link to, by log position.
#[derive(Debug, Default)]
pub struct Links(Mutex<VecDeque<(u64, SpanContext)>>);

impl Links {
    /// Remembers a span.
    pub fn push(&self, seq: u64, span: &Span) {
        span.record(|span| {
            let mut links = self.0.lock();
            links.truncate(LINKS_MAX - 1);
            links.push_front((seq, span.span_context().clone()));
        });
    }

    /// The position and the `traceparent` of the newest span.
    pub fn newest(&self) -> Option<(u64, String)> {
        let links = self.0.lock();
        let (seq, span) = links.front()?;
        Some((
            *seq,
            format!("00-{}-{}-01", span.trace_id(), span.span_id()),
        ))
    }

    /// Returns links to the spans whose positions match `is_covered`.
    pub fn select(&self, is_covered: impl Fn(u64) -> bool) -> Vec<Link> {
        let links = self.0.lock();
        links
            .iter()
            .filter(|(seq, _)| is_covered(*seq))
            .map(|(_, span)| Link::with_context(span.clone()))
            .collect()
    }
}
