//! The HTTP client of one model.

use bytes::Bytes;

use super::failure::Failure;
use crate::config::ModelSettings;
use crate::types::Timestamp;

/// A client that is built on first use: loading the root certificates would slow every start.
#[derive(Debug, Default)]
pub(super) struct Transport {
    #[cfg(feature = "cloud")]
    client: std::sync::OnceLock<Option<reqwest::Client>>,
}

#[cfg(not(feature = "cloud"))]
impl Transport {
    pub(super) async fn post(
        &self,
        _: &ModelSettings,
        _: Bytes,
        _: usize,
        _: Timestamp,
    ) -> Result<Vec<u8>, Failure> {
        Err(Failure::Refusal(
            "models need the `cloud` feature of elacsym-engine".to_owned(),
        ))
    }
}

#[cfg(feature = "cloud")]
impl Transport {
    /// Sends JSON, and returns the body of a success, which may have up to `max_bytes`.
    pub(super) async fn post(
        &self,
        settings: &ModelSettings,
        body: Bytes,
        max_bytes: usize,
        now: Timestamp,
    ) -> Result<Vec<u8>, Failure> {
        let client = self.client.get_or_init(|| build_client(settings));
        let (Some(client), Ok(mut url)) = (client, url::Url::parse(&settings.url)) else {
            return Err(Failure::Outage(
                "cannot create an HTTP client".to_owned(),
                None,
            ));
        };
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().push(super::api::route(settings));
        }
        let mut request = client
            .post(url)
            .header(http::header::CONTENT_TYPE, "application/json")
            .body(body);
        if let Some(key) = &settings.api_key {
            request = request.bearer_auth(key.expose());
        }
        // Tenants see the error, so only the log has the cause, which may name the address.
        let connection_failure = |error: reqwest::Error| {
            let cause =
                crate::error::Error::unavailable("no response").with_source(error.without_url());
            tracing::warn!(
                model = settings.name,
                error = cause.chain(),
                "cannot reach a model"
            );
            Failure::Outage("the connection failed".to_owned(), None)
        };
        let mut response = request.send().await.map_err(connection_failure)?;
        let mut bytes = Vec::new();
        while bytes.len() <= max_bytes
            && let Some(chunk) = response.chunk().await.map_err(connection_failure)?
        {
            bytes.extend_from_slice(&chunk);
        }
        if !response.status().is_success() {
            let (status, delay_ms) = (
                response.status().as_u16(),
                retry_after_ms(response.headers(), now),
            );
            return Err(Failure::of_status(
                status,
                delay_ms,
                &bytes,
                settings.api_key.as_ref(),
            ));
        }
        if bytes.len() > max_bytes {
            return Err(Failure::InvalidResponse(format!(
                "expected at most {max_bytes} bytes"
            )));
        }
        Ok(bytes)
    }
}

#[cfg(feature = "cloud")]
fn build_client(settings: &ModelSettings) -> Option<reqwest::Client> {
    // A redirect would send the texts to an address that the operator has not named.
    let client = crate::store::cloud::http_client_for(settings.is_loopback(), |builder| {
        builder.redirect(reqwest::redirect::Policy::none())
    });
    client
        .inspect_err(|error| {
            tracing::warn!(
                model = settings.name,
                ?error,
                "cannot create an HTTP client"
            )
        })
        .ok()
}

/// Reads OpenAI's `retry-after-ms`, or else `Retry-After` as seconds or a date (RFC 9110, section 10.2.3).
#[cfg(feature = "cloud")]
fn retry_after_ms(headers: &http::HeaderMap, now: Timestamp) -> Option<u64> {
    let text = |name| headers.get(name)?.to_str().ok().map(str::trim);
    let number = |name| {
        text(name)?
            .parse::<f64>()
            .ok()
            .filter(|number| number.is_finite())
    };
    let until_date_ms = || {
        let date = chrono::DateTime::parse_from_rfc2822(text("retry-after")?).ok()?;
        Some(date.timestamp_millis().saturating_sub(now.0) as f64)
    };
    let delay_ms = number("retry-after-ms")
        .or_else(|| number("retry-after").map(|seconds| seconds * 1e3))
        .or_else(until_date_ms)?;
    Some(delay_ms.ceil() as u64)
}

#[cfg(all(test, feature = "cloud"))]
mod tests {
    use super::*;

    #[test]
    fn retry_delay_is_read_as_milliseconds_seconds_or_a_date() {
        for (name, value, expected) in [
            ("retry-after-ms", "250", Some(250)),
            ("retry-after", "1.5", Some(1_500)),
            ("retry-after", "Thu, 01 Jan 1970 00:00:07 GMT", Some(5_000)),
            ("retry-after", "Thu, 01 Jan 1970 00:00:01 GMT", Some(0)),
            ("retry-after", "NaN", None),
            ("retry-after", "soon", None),
        ] {
            let header = (
                http::HeaderName::from_static(name),
                http::HeaderValue::from_static(value),
            );
            let headers = http::HeaderMap::from_iter([header]);
            assert_eq!(
                retry_after_ms(&headers, Timestamp(2_000)),
                expected,
                "{value}"
            );
        }
    }
}
