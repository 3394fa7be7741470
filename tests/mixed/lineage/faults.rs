//! Sends one request, calmly or beside store faults and a kill.

use elacsym_engine::runtime::clock::sleep_ms;
use harness::trap::Trap;
use serde_json::Value;

use super::Run;
use super::observe::text;
use crate::Verdict;
use crate::call::Request;
use crate::server::{OPERATOR, Response, Server};

/// Time for all delayed requests to arrive, and for work that outlasted its request to end, milliseconds.
const SETTLE_MS: u64 = 120_000;
/// Time between two polls of a long operation, milliseconds.
const POLL_MS: u64 = 10_000;

impl Server {
    /// Sends an operator's request, and polls it to its end if it becomes a long operation in the namespace `owner`.
    async fn complete(&self, request: Request, owner: &str) -> Response {
        let response = self.send(OPERATOR, request).await;
        if response.status != 202 {
            return response;
        }
        let path = format!(
            "/v1/namespaces/{owner}/operations/{}",
            text(&response.body, "token")
        );
        loop {
            sleep_ms(POLL_MS).await;
            let poll = self.send(OPERATOR, Request::get(path.clone())).await;
            if poll.status != 200 {
                return poll;
            }
            let result = &poll.body["result"];
            if let Some(status) = result["error"]["status_code"].as_u64() {
                return Response {
                    status: status as u16,
                    body: result["error"]["detail"].clone(),
                };
            }
            if *result != Value::Null {
                return Response {
                    status: 200,
                    body: result["success"].clone(),
                };
            }
        }
    }
}

impl Run {
    /// Lets the store fail, or a node die at one of its next writes, or both.
    pub(super) fn begin_fault(&self, victim: &str) {
        let (is_stormy, trap) = self.world.choose(|random| {
            let (verb, n_max) = random.pick(&[
                ("create ", 3),
                ("create ", 8),
                ("create ", 30),
                ("put ", 6),
                ("delete ", 12),
            ]);
            let is_stormy = random.strikes(400);
            let n_writes = if is_stormy && random.strikes(600) {
                1_000
            } else {
                random.between(1, n_max)
            };
            let trap = Trap {
                node: victim.to_owned(),
                writes: vec![verb; n_writes as usize].into(),
                is_sent: random.below(2) == 0,
            };
            (is_stormy, trap)
        });
        self.world.set_stormy(is_stormy);
        *self.world.trap.lock() = Some(trap);
    }

    /// Ends the faults, and waits until nothing is under way. Returns whether the victim has died.
    pub(super) async fn end_fault(&self) -> bool {
        self.world.set_stormy(false);
        let has_died = self.world.trap.lock().take().is_none();
        sleep_ms(SETTLE_MS).await;
        has_died
    }

    /// Sends a request to one of the servers. Returns no response if that dies, and then replaces it.
    pub(super) async fn attempt(
        &mut self,
        request: Request,
        owner: &str,
        is_disturbed: bool,
    ) -> Verdict<Option<Response>> {
        let position = self.world.choose(|random| random.below(2)) as usize;
        let server = &self.servers[position];
        let label = &server.node.label;
        if is_disturbed {
            self.begin_fault(label);
        }
        self.world.note(format_args!(
            "CALL {label} {} {}",
            request.method, request.path
        ));
        let response = tokio::select! {
            biased;
            () = server.node.gate.dead() => None,
            response = Box::pin(server.complete(request, owner)) => Some(response),
        };
        self.world.note(format_args!("RESPONSE {response:?}"));
        if is_disturbed && self.end_fault().await {
            self.servers[position] = self.start_server("server");
        }
        for server in &self.servers {
            server.refresh().await?;
        }
        Ok(response)
    }
}
