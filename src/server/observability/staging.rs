//! The staging buffer between request threads and the SDK's export queue.
//!
//! A queued span would pin a dozen small allocations of its request's thread for seconds, and another thread would free them. That
//! scatters the allocator's free lists and slows every request, sampled or not. Spans are therefore copied into three long-lived
//! arrays, and rebuilt by a task.

use std::mem::{swap, take};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use opentelemetry::{Context, Key, KeyValue, Value};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{Span, SpanData, SpanProcessor};
use tokio::sync::Notify;
use tokio::task::JoinSet;

use crate::runtime::clock::within_ms;
use crate::types::lock::Mutex;

/// A span processor that stages ended spans for the next one.
#[derive(Debug)]
pub(super) struct StagingProcessor<P> {
    buffers: Arc<Buffers<P>>,
    /// Spans beyond this many are dropped.
    capacity: usize,
    _task: JoinSet<()>,
}

#[derive(Debug)]
struct Buffers<P> {
    filling_buffer: Mutex<SpanBuffer>,
    /// The other buffer, and the next processor.
    draining_buffer: Mutex<(SpanBuffer, P)>,
    is_due: Notify,
}

impl<P: SpanProcessor + 'static> StagingProcessor<P> {
    /// Starts handing ended spans to `next_processor`: after `delay_ms`, or once they fill a quarter of the `capacity`.
    pub(super) fn start(next_processor: P, capacity: usize, delay_ms: u64) -> Self {
        let buffers = Arc::new(Buffers {
            filling_buffer: Mutex::default(),
            draining_buffer: Mutex::new((SpanBuffer::default(), next_processor)),
            is_due: Notify::new(),
        });
        let (mut task, task_buffers) = (JoinSet::new(), Arc::clone(&buffers));
        task.spawn(async move {
            loop {
                within_ms(delay_ms, task_buffers.is_due.notified()).await;
                task_buffers.forward_spans(|_| ());
            }
        });
        Self {
            buffers,
            capacity,
            _task: task,
        }
    }
}

impl<P: SpanProcessor> Buffers<P> {
    fn forward_spans<T>(&self, after_forwarding: impl FnOnce(&P) -> T) -> T {
        let (buffer, next_processor) = &mut *self.draining_buffer.lock();
        swap(buffer, &mut self.filling_buffer.lock());
        buffer.drain(|span| next_processor.on_end(span));
        after_forwarding(next_processor)
    }
}

impl<P: SpanProcessor> SpanProcessor for StagingProcessor<P> {
    fn on_start(&self, _span: &mut Span, _parent: &Context) {}

    fn on_end(&self, span: SpanData) {
        let mut buffer = self.buffers.filling_buffer.lock();
        if buffer.spans.len() < self.capacity {
            buffer.push(span);
        }
        if buffer.spans.len() == self.capacity.div_ceil(4) {
            self.buffers.is_due.notify_one();
        }
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.buffers.forward_spans(P::force_flush)
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.buffers
            .forward_spans(|next_processor| next_processor.shutdown_with_timeout(timeout))
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.buffers.draining_buffer.lock().1.set_resource(resource);
    }
}

/// Spans whose names and attributes have no allocations of their own.
#[derive(Debug, Default)]
struct SpanBuffer {
    /// Each span, its name in `text`, and its number of `attributes`.
    spans: Vec<(SpanData, Range<usize>, usize)>,
    attributes: Vec<(Key, PackedValue)>,
    text: String,
}

#[derive(Debug)]
enum PackedValue {
    Text(Range<usize>),
    Other(Value),
}

impl SpanBuffer {
    fn push(&mut self, mut span: SpanData) {
        let (name, n_attributes) = (self.append(&take(&mut span.name)), span.attributes.len());
        for KeyValue { key, value, .. } in take(&mut span.attributes) {
            let value = match value {
                Value::String(text) => PackedValue::Text(self.append(text.as_str())),
                other => PackedValue::Other(other),
            };
            self.attributes.push((key, value));
        }
        self.spans.push((span, name, n_attributes));
    }

    fn append(&mut self, text: &str) -> Range<usize> {
        self.text.push_str(text);
        self.text.len() - text.len()..self.text.len()
    }

    fn drain(&mut self, mut on_span: impl FnMut(SpanData)) {
        let mut attributes = self.attributes.drain(..).map(|(key, value)| match value {
            PackedValue::Text(range) => KeyValue::new(key, self.text[range].to_owned()),
            PackedValue::Other(value) => KeyValue::new(key, value),
        });
        for (mut span, name, n_attributes) in self.spans.drain(..) {
            span.name = self.text[name].to_owned().into();
            span.attributes = attributes.by_ref().take(n_attributes).collect();
            on_span(span);
        }
        drop(attributes);
        self.text.clear();
    }
}

#[cfg(test)]
mod tests {
    use opentelemetry::trace::{Span as _, Tracer, TracerProvider};
    use opentelemetry_sdk::trace::SdkTracerProvider;

    use super::*;
    use crate::runtime::clock::sleep_ms;

    #[derive(Debug, Clone, Default)]
    struct Recorder(Arc<Mutex<Vec<SpanData>>>);

    impl SpanProcessor for Recorder {
        fn on_start(&self, _: &mut Span, _: &Context) {}
        fn on_end(&self, span: SpanData) {
            self.0.lock().push(span);
        }
        fn force_flush(&self) -> OTelSdkResult {
            Ok(())
        }
        fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
            Ok(())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn staged_spans_are_forwarded_unchanged_on_timer_threshold_and_shutdown() {
        let (direct_recorder, staged_recorder) = (Recorder::default(), Recorder::default());
        let provider = SdkTracerProvider::builder()
            .with_span_processor(direct_recorder.clone())
            .with_span_processor(StagingProcessor::start(staged_recorder.clone(), 40, 1_000))
            .build();
        let end = |count: usize| {
            for n in 0..count {
                let attributes = [
                    KeyValue::new("text", "é".repeat(n % 5)),
                    KeyValue::new("n", n as i64),
                ];
                let mut span = provider.tracer("test").start(format!("span {n}"));
                span.set_attributes(attributes.into_iter().take(n % 3));
            }
        };
        for (count, wait_ms) in [(6, 1_001), (10, 1)] {
            end(count);
            sleep_ms(wait_ms).await;
            assert_eq!(
                take(&mut *staged_recorder.0.lock()),
                take(&mut *direct_recorder.0.lock())
            );
        }
        end(41);
        provider.shutdown().expect("shut down");
        assert_eq!(
            *staged_recorder.0.lock(),
            direct_recorder.0.lock()[..40],
            "bounded"
        );
    }
}
