//! Clients that write to one name, and delete and restore its namespace.

use elacsym_engine::engine::Engine;
use elacsym_engine::error::Code;
use elacsym_engine::query::request::Consistency;
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::types::NamespaceName;
use elacsym_engine::types::write::WriteOutcome;
use parking_lot::Mutex;

use super::law::{Observation, Operation, Request};
use crate::client::{CallError, CallResult, Client};
use crate::history::{Change, WrittenValue};
use crate::shape::{batch_of, query};

/// Documents that clients write.
const DOCUMENTS: u64 = 2;

/// All requests to the name, with their outcomes.
#[derive(Debug)]
pub(super) struct History {
    pub(super) operations: Mutex<Vec<Operation>>,
    last_value: Mutex<WrittenValue>,
    /// Minimum time for which a deleted namespace can be restored, milliseconds.
    grace_ms: u64,
}

impl History {
    pub(super) fn new(grace_ms: u64) -> Self {
        Self {
            operations: Mutex::default(),
            last_value: Mutex::default(),
            grace_ms,
        }
    }

    fn next_value(&self) -> WrittenValue {
        let mut last = self.last_value.lock();
        *last += 1;
        *last
    }
}

pub(super) fn name() -> NamespaceName {
    NamespaceName::parse("name").expect("a legal name")
}

/// Runs `n` operations sequentially.
pub(super) async fn run(client: Client, history: &History, n: u64) {
    for _ in 0..n {
        sleep_ms(client.world.choose(|random| random.below(120))).await;
        match client.world.choose(|random| random.below(25)) {
            0..=4 => write(&client, history).await,
            5..=8 => read(&client, history).await,
            9..=11 => delete(&client, history, false).await,
            12 => delete(&client, history, true).await,
            13..=17 => undelete(&client, history).await,
            18..=19 => reap(&client).await,
            _ => close(&client).await,
        }
    }
}

pub(super) async fn write(client: &Client, history: &History) {
    let document = client.world.choose(|random| random.below(DOCUMENTS));
    let value = history.next_value();
    let request = Request::Write { document, value };
    let ask = async |engine: Engine| {
        let batch = batch_of(&[(document, Change::Put(value))]);
        engine.write(&name(), batch, None).await
    };
    let heard = |_: WriteOutcome| Observation::Done;
    ask_and_record(client, history, request, ask, heard).await;
}

pub(super) async fn read(client: &Client, history: &History) {
    let ask = async |engine: Engine| {
        engine
            .query_one(&name(), query(None, Consistency::Strong))
            .await
    };
    let heard = |reply| Observation::Rows(client.rows_of(&reply));
    ask_and_record(client, history, Request::Read, ask, heard).await;
}

async fn delete(client: &Client, history: &History, purge: bool) {
    let ask = async |engine: Engine| match purge {
        true => engine.purge(&name()).await,
        false => engine.delete(&name()).await,
    };
    let request = Request::Delete { purge };
    ask_and_record(client, history, request, ask, |()| Observation::Done).await;
}

async fn undelete(client: &Client, history: &History) {
    let ask = async |engine: Engine| engine.undelete(&name()).await;
    ask_and_record(client, history, Request::Undelete, ask, |()| {
        Observation::Done
    })
    .await;
}

/// Closes the namespace, as a server does with an idle one.
async fn close(client: &Client) {
    let n_closed = client.call(async |engine: Engine| Ok(engine.jobs().close_idle(0)));
    let n_closed = n_closed.await;
    client.note(format_args!("closes: {n_closed:?}"));
}

/// Reaps deleted namespaces, as every server does periodically.
async fn reap(client: &Client) {
    let reaped = client.call(async |engine: Engine| engine.admin().reap(false).await);
    let reaped = reaped.await;
    client.note(format_args!("reaps: {reaped:?}"));
}

async fn ask_and_record<T>(
    client: &Client,
    history: &History,
    request: Request,
    ask: impl AsyncFnOnce(Engine) -> elacsym_engine::error::Result<T>,
    done: impl FnOnce(T) -> Observation,
) {
    let world = &client.world;
    let sent_ms = world.now_ms();
    let sent = client.note(format_args!("subqueries: {request:?}"));
    let answer = client.call(ask).await;
    let record = |request, heard, answered| {
        history.operations.lock().push(Operation {
            by: client.label.clone(),
            request,
            heard,
            sent,
            answered,
            sent_ms,
            answered_ms: world.now_ms(),
            grace_ms: history.grace_ms,
        });
    };
    if let Request::Write { .. } = request {
        let created_by = match &answer {
            Ok(_) => world.note(format_args!("was written")),
            Err(_) => u64::MAX,
        };
        // Twice, in case the first namespace is deleted before the documents are written.
        for _ in 0..2 {
            record(Request::Create, Observation::Unknown, created_by);
        }
    }
    let heard = match (answer, request) {
        (Ok(answer), _) => done(answer),
        (Err(CallError::NotFound), _) => Observation::NotFound,
        (Err(CallError::Said(Code::NamespaceExists)), _) => Observation::Exists,
        (Err(CallError::Said(Code::NamespaceReaped)), _) => Observation::Gone,
        // A refusal promises that nothing has changed.
        (Err(_), Request::Read) | (Err(CallError::Refused), _) => {
            client.note(format_args!("heard nothing"));
            return;
        }
        (Err(_), _) => Observation::Unknown,
    };
    let answered = client.note(format_args!("heard {heard:?}"));
    count(client, request, &heard);
    let answered = match heard {
        Observation::Unknown => u64::MAX,
        _ => answered,
    };
    record(request, heard, answered);
}

fn count(client: &Client, request: Request, heard: &Observation) {
    client.world.count(match (request, heard) {
        (_, Observation::Unknown) => "name: unknown outcome",
        (_, Observation::Exists) => "name: exists",
        (_, Observation::Gone) => "name: gone",
        (_, Observation::NotFound) => "name: not found",
        (Request::Write { .. } | Request::Create, _) => "name: written",
        (Request::Read, _) => "name: read",
        (Request::Delete { purge: true }, _) => "name: purged",
        (Request::Delete { purge: false }, _) => "name: deleted",
        (Request::Undelete, _) => "name: undeleted",
    });
}

/// Requires a call to succeed once faults have stopped.
pub(super) async fn must<T>(client: &Client, what: &str, answer: CallResult<T>) -> Option<T> {
    match answer {
        Ok(answer) => Some(answer),
        Err(silence) => {
            let label = &client.label;
            client
                .world
                .alarm(format!("{label} could not {what}: {silence:?}"));
            None
        }
    }
}
