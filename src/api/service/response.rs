//! The text of a query's response, within the memory budget.

use bytes::Bytes;

use super::action::Action;
use super::caller::Caller;
use super::payload::ChargedResponse;
use super::tenant::Tenant;
use crate::error::{Error, Result};
use crate::query::reply::QueryResponse;
use crate::runtime::meter::MeteredBuffer;
use crate::runtime::{Meter, Permit};
use crate::wire::query::body::ResponseFormat;
use crate::wire::query::reply::{QueryReply, encode_query};

/// Largest result, in memory, that is encoded on the event loop and charged afterwards.
const INLINE_RESULT_BYTES_MAX: u64 = 512 << 10;
/// The most that a text is larger than its result: an escape takes six bytes, and a JSON value eight times a float.
const TEXT_FACTOR: u64 = 8;
/// The usual bound of that factor: the text of a vector's element has about twelve characters.
const USUAL_TEXT_FACTOR: u64 = 3;

impl Caller {
    /// Runs an encoder of a result of `result_bytes`: for a large one on the compute pool, with memory reserved for its text.
    ///
    /// Errors: those of `encode`; `Unavailable` from the budget. Cancel safe.
    pub async fn encode_result<T: Send + 'static>(
        &self,
        result_bytes: u64,
        encode: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        if result_bytes <= INLINE_RESULT_BYTES_MAX {
            return encode();
        }
        // Never the whole budget, of which the request's own body holds a part.
        let budget = self.budget();
        let text_bytes = (TEXT_FACTOR * result_bytes).min(budget.total_bytes() / 2);
        let memory = budget.reserve_response(text_bytes).await?;
        let work = move || {
            let _memory = memory;
            encode()
        };
        self.service().parts().compute.run_long(work).await?
    }
}

impl Tenant {
    /// Encodes the response to a query as JSON, which is charged to the memory budget until it is sent.
    ///
    /// The text may be many times the result, so a large result waits for the usual size of its text, and is charged for more as the
    /// text grows, on the compute pool. Errors: `TooLarge` or `Unavailable` from the budget. Cancel safe.
    pub async fn encode_response(
        &self,
        response: QueryResponse,
        format: ResponseFormat,
        elapsed_ms: u64,
    ) -> Result<Bytes> {
        let caller = self.caller();
        let result_bytes = response.memory_bytes();
        if result_bytes <= INLINE_RESULT_BYTES_MAX {
            return caller.charge_response(encode_query(&response, format, elapsed_ms)?);
        }
        let budget = caller.budget();
        let usual_bytes = (USUAL_TEXT_FACTOR * result_bytes).min(budget.total_bytes() / 8 * 3);
        // A shorter text may still fit.
        let permit = budget.reserve_response(usual_bytes).await.ok();
        let text_bytes = permit.as_ref().map_or(0, Permit::bytes);
        let meter = Meter::with_reserved(budget, permit);
        let encode = move || {
            let reply = QueryReply::new(&response, format, elapsed_ms, true);
            let bytes = MeteredBuffer::fill(&meter, text_bytes, |text| {
                serde_json::to_writer(text, &reply).map_err(|error| {
                    Error::internal("cannot encode the response").with_source(error)
                })
            })?;
            Ok(Bytes::from_owner(ChargedResponse {
                bytes,
                _permits: meter.into_charged_permits(),
            }))
        };
        let compute = &caller.service().parts().compute;
        self.perform(Action::Read, compute.run_long(encode)).await?
    }
}
