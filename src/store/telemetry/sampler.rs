//! Head sampling of traces.

use std::cell::Cell;

use opentelemetry::trace::{Link, SpanKind, TraceContextExt, TraceId};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::trace::{
    IdGenerator, RandomIdGenerator, Sampler, SamplingDecision, SamplingResult, ShouldSample,
};

/// Decisions drawn per batch.
const DECISIONS_PER_BATCH: u32 = u64::BITS - 1;

/// The configured sampler, used for requests and for jobs with no sampled parent or link.
#[derive(Debug, Clone)]
pub(super) struct HeadSampler(pub(super) Box<dyn ShouldSample>);

impl HeadSampler {
    /// Decides whether a new trace is recorded, before any span is built.
    ///
    /// Decisions are drawn in batches, so that a request that is not sampled touches neither the code nor the state of the SDK.
    #[inline]
    pub(super) fn samples_root(&self) -> bool {
        thread_local! {
            /// A bit per decision, below a sentinel bit.
            static DECISIONS: Cell<u64> = const { Cell::new(1) };
        }
        let decisions = match DECISIONS.get() {
            1 => self.draw_decisions(),
            remaining_decisions => remaining_decisions,
        };
        DECISIONS.set(decisions >> 1);
        decisions & 1 == 1
    }

    #[cold]
    fn draw_decisions(&self) -> u64 {
        (0..DECISIONS_PER_BATCH).fold(1, |decisions, _| {
            let trace = RandomIdGenerator::default().new_trace_id();
            let result = self
                .0
                .should_sample(None, trace, "", &SpanKind::Server, &[], &[]);
            decisions << 1 | u64::from(result.decision == SamplingDecision::RecordAndSample)
        })
    }
}

impl ShouldSample for HeadSampler {
    /// Samples requests that carry a `traceparent`. Other spans are only started if already sampled.
    fn should_sample(
        &self,
        parent: Option<&Context>,
        trace: TraceId,
        name: &str,
        kind: &SpanKind,
        attributes: &[KeyValue],
        links: &[Link],
    ) -> SamplingResult {
        let has_caller = *kind == SpanKind::Server && parent.is_some_and(Context::has_active_span);
        let sampler: &dyn ShouldSample = if has_caller {
            &*self.0
        } else {
            &Sampler::AlwaysOn
        };
        sampler.should_sample(parent, trace, name, kind, attributes, links)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_spans_are_sampled_at_the_configured_ratio() {
        // The middle range is ten standard deviations wide on each side.
        for (ratio, expected) in [(0.0, 0..=0), (0.01, 380..=880), (1.0, 63_000..=63_000)] {
            let sampler = HeadSampler(Box::new(Sampler::ParentBased(Box::new(
                Sampler::TraceIdRatioBased(ratio),
            ))));
            let n_sampled = (0..1_000 * DECISIONS_PER_BATCH)
                .filter(|_| sampler.samples_root())
                .count();
            assert!(expected.contains(&n_sampled), "{n_sampled} at {ratio}");
        }
    }
}
