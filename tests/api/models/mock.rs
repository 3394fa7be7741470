//! A provider on a loopback port, with OpenAI's `/embeddings` and Cohere's `/embed` and `/rerank`, that misbehaves on request.

use std::collections::VecDeque;
use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use elacsym_engine::config::{ModelApi, ModelSettings, Secret};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

pub(crate) const KEY: &str = "provider-key";
pub(crate) const DIMS: usize = 8;
/// The context of the models, bytes.
pub(crate) const CONTEXT_BYTES: usize = 200;

/// The treatment of one call.
pub(crate) enum Fault {
    /// A status, with a header and a body.
    Status(u16, Option<(&'static str, &'static str)>, Value),
    /// A change to the list of results.
    Results(fn(&mut Vec<Value>)),
    /// The response with this text as the first number of the first result.
    Number(&'static str),
    /// Reports the call, and answers once the receiver resolves.
    Hold(oneshot::Sender<()>, oneshot::Receiver<()>),
    /// No response.
    Silence,
}

#[derive(Default)]
struct Ledger {
    faults: VecDeque<Fault>,
    is_down: bool,
    max_texts: Option<usize>,
    requests: Vec<Value>,
    n_in_flight: usize,
    max_in_flight: usize,
}

/// The provider, which stops when it is dropped.
pub(crate) struct Provider {
    pub(crate) url: String,
    ledger: Arc<Mutex<Ledger>>,
    _server: JoinSet<()>,
}

/// The embedding of a text. Its numbers are exact in 16 bits.
pub(crate) fn vector_of(text: &str) -> Vec<f64> {
    let bytes = xxhash_rust::xxh3::xxh3_64(text.as_bytes()).to_le_bytes();
    bytes.map(|byte| (f64::from(byte) - 127.5) / 128.0).to_vec()
}

/// The share of a query's words that a document has.
fn relevance(query: &str, document: &str) -> f64 {
    let matches = query
        .split(' ')
        .filter(|word| document.split(' ').any(|other| other == *word));
    matches.count() as f64 / query.split(' ').count() as f64
}

fn texts_of(request: &Value) -> Vec<String> {
    let list = ["input", "texts", "documents"]
        .into_iter()
        .find_map(|name| request.get(name));
    serde_json::from_value(list.expect("texts").clone()).expect("strings")
}

fn refusal(status: u16, message: &str) -> Response {
    let status = StatusCode::from_u16(status).expect("a status");
    (status, json!({"error": {"message": message}}).to_string()).into_response()
}

async fn answer(
    State(ledger): State<Arc<Mutex<Ledger>>>,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    if headers
        .get("authorization")
        .is_none_or(|value| *value != format!("Bearer {KEY}"))
    {
        return refusal(
            401,
            &format!("incorrect key: {:?}", headers.get("authorization")),
        );
    }
    let request: Value = serde_json::from_slice(&body).expect("JSON");
    let texts = texts_of(&request);
    let mut fault = {
        let mut ledger = ledger.lock();
        if ledger.is_down {
            return refusal(503, "down");
        }
        ledger.requests.push(request.clone());
        ledger.n_in_flight += 1;
        ledger.max_in_flight = ledger.max_in_flight.max(ledger.n_in_flight);
        ledger.faults.pop_front()
    };
    match fault.take_if(|fault| matches!(fault, Fault::Hold(..) | Fault::Silence)) {
        Some(Fault::Hold(arrival, release)) => {
            arrival.send(()).expect("the test waits");
            release.await.unwrap_or_default();
        }
        Some(_) => std::future::pending().await,
        // Lets concurrent calls overlap.
        None => tokio::task::yield_now().await,
    }
    ledger.lock().n_in_flight -= 1;
    if ledger.lock().max_texts.is_some_and(|max| texts.len() > max) {
        return refusal(413, "batch size above the maximum");
    }
    if texts
        .iter()
        .any(|text| text.is_empty() || text.len() > CONTEXT_BYTES)
    {
        return refusal(400, &format!("maximum context length exceeded for {KEY}"));
    }
    let dims = request["dimensions"]
        .as_u64()
        .or(request["output_dimension"].as_u64());
    let vector = |text: &str| json!(vector_of(text)[..dims.map_or(DIMS, |dims| dims as usize)]);
    let (texts, query) = (
        texts.iter().enumerate(),
        request["query"].as_str().unwrap_or_default(),
    );
    let tokens: usize = texts.clone().map(|(_, text)| text.split(' ').count()).sum();
    // Results that carry their index come last first.
    let mut results: Vec<Value> = match uri.path() {
        "/v1/embeddings" => texts
            .rev()
            .map(|(index, text)| json!({"index": index, "embedding": vector(text)}))
            .collect(),
        "/v2/embed" => texts.map(|(_, text)| vector(text)).collect(),
        "/v2/rerank" => texts
            .rev()
            .map(|(index, text)| json!({"index": index, "relevance_score": relevance(query, text)}))
            .collect(),
        _ => return refusal(404, "no such route"),
    };
    let mut number = "";
    match fault {
        Some(Fault::Status(status, header, body)) => {
            let headers = axum::response::AppendHeaders(header);
            return (
                StatusCode::from_u16(status).expect("a status"),
                headers,
                body.to_string(),
            )
                .into_response();
        }
        Some(Fault::Results(change)) => change(&mut results),
        Some(Fault::Number(text)) => {
            let mut pointers = ["/embedding/0", "/0", "/relevance_score"].into_iter();
            let pointer = pointers
                .find(|pointer| results[0].pointer(pointer).is_some())
                .expect("a number");
            *results[0].pointer_mut(pointer).expect("found above") = "NUMBER".into();
            number = text;
        }
        _ => {}
    }
    let response = match uri.path() {
        "/v1/embeddings" => {
            json!({"object": "list", "data": results, "usage": {"prompt_tokens": tokens, "total_tokens": tokens}})
        }
        "/v2/embed" => {
            json!({"embeddings": {"float": results}, "meta": {"billed_units": {"input_tokens": tokens}}})
        }
        _ => json!({"results": results, "meta": {"billed_units": {"search_units": 1}}}),
    };
    response
        .to_string()
        .replace("\"NUMBER\"", number)
        .into_response()
}

/// Serves on a loopback port, until the returned tasks are dropped.
pub(crate) async fn serve(app: Router) -> (String, JoinSet<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let mut server = JoinSet::new();
    server.spawn(async move {
        let mut connections = JoinSet::new();
        while let Ok((socket, _)) = listener.accept().await {
            let service = TowerToHyperService::new(app.clone());
            connections.spawn(async move {
                drop(
                    Builder::new(TokioExecutor::new())
                        .serve_connection(TokioIo::new(socket), service)
                        .await,
                );
            });
        }
    });
    (url, server)
}

impl Provider {
    pub(crate) async fn start() -> Self {
        let ledger = Arc::<Mutex<Ledger>>::default();
        let (url, server) = serve(
            Router::new()
                .fallback(answer)
                .with_state(Arc::clone(&ledger)),
        )
        .await;
        Self {
            url,
            ledger,
            _server: server,
        }
    }

    /// The embedding models `openai/small` and `cohere/small`, and the reranker `ranker`. None retries.
    pub(crate) fn models(&self) -> Vec<ModelSettings> {
        let model = |name: &str, api, path: &str, dims| ModelSettings {
            name: name.to_owned(),
            api,
            url: format!("{}{path}", self.url),
            api_key: Some(Secret::new(KEY)),
            dims,
            min_dims: dims / 2,
            max_text_bytes: CONTEXT_BYTES as u64,
            retry_max_tries: 1,
            // A stalled machine must not fail these tests.
            request_timeout_ms: 600_000,
            ..ModelSettings::default()
        };
        vec![
            model("openai/small", ModelApi::Openai, "/v1", DIMS as u32),
            model("cohere/small", ModelApi::Cohere, "/v2/", DIMS as u32),
            model("ranker", ModelApi::Cohere, "/v2", 0),
        ]
    }

    /// Applies a fault to the next call that has none.
    pub(crate) fn fail(&self, fault: Fault) {
        self.ledger.lock().faults.push_back(fault);
    }

    /// Holds the next call. The receiver resolves when it arrives, and dropping the sender releases it.
    pub(crate) fn hold(&self) -> (oneshot::Receiver<()>, oneshot::Sender<()>) {
        let ((arrival, has_arrived), (release, is_released)) =
            (oneshot::channel(), oneshot::channel());
        self.fail(Fault::Hold(arrival, is_released));
        (has_arrived, release)
    }

    pub(crate) fn set_down(&self, is_down: bool) {
        self.ledger.lock().is_down = is_down;
    }

    /// Refuses every call with more texts than this.
    pub(crate) fn set_max_texts(&self, max_texts: usize) {
        self.ledger.lock().max_texts = Some(max_texts);
    }

    /// Takes the bodies of the calls so far.
    pub(crate) fn take_requests(&self) -> Vec<Value> {
        std::mem::take(&mut self.ledger.lock().requests)
    }

    /// Takes the calls so far, and returns all their texts, sorted.
    pub(crate) fn take_texts(&self) -> Vec<String> {
        let mut texts: Vec<String> = self.take_requests().iter().flat_map(texts_of).collect();
        texts.sort();
        texts
    }

    pub(crate) fn max_in_flight(&self) -> usize {
        self.ledger.lock().max_in_flight
    }
}
