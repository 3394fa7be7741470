//! Historical reads, which must match every other read at the same sequence.

use elacsym_engine::engine::Engine;
use elacsym_engine::query::reply::Reply;
use elacsym_engine::query::request::{AsOf, Consistency, QueryRequest};
use elacsym_engine::types::WalSeq;

use crate::client::{CallError, Client, KEPT, NAMESPACES, NOT_RETAINED};
use crate::history::NamespaceRead;
use crate::shape::{name_of, query, show_rows};

/// Maximum age of a requested state, in sequences.
const BACK_MAX: u64 = 40;

impl Client {
    /// Reads a whole historical state, if it is still retained.
    pub(crate) async fn read_past(&mut self) {
        let back = self.world.choose(|random| random.below(BACK_MAX));
        let seq = WalSeq(self.newest.0.saturating_sub(back));
        if seq == WalSeq(0) {
            return;
        }
        let sent_ms = self.world.now_ms();
        self.note(format_args!("{} reads as of {seq}", NAMESPACES[KEPT]));
        let asked = QueryRequest {
            as_of: Some(
                AsOf {
                    seq,
                    namespace: None,
                }
                .into(),
            ),
            ..QueryRequest::from(query(None, Consistency::Strong))
        };
        let name = name_of(KEPT);
        let heard = self
            .call(async move |engine: Engine| engine.query(&name, &asked).await.map(Reply::from))
            .await;
        self.note(format_args!("heard {}", show_rows(&heard)));
        match heard {
            Ok(reply) => {
                self.world.count("past read");
                if reply.coverage.as_of_seq != seq {
                    let found = reply.coverage.as_of_seq;
                    self.world
                        .alarm(format!("asked for the state at {seq}, found {found}"));
                }
                let seen = NamespaceRead {
                    by: self.label.clone(),
                    sent_ms,
                    as_of: reply.coverage.as_of_seq,
                    staleness_ms: None,
                    min_seq: seq,
                    rows: self.rows_of(&reply),
                };
                self.records.histories.lock()[KEPT].seen.push(seen);
            }
            Err(CallError::Said(NOT_RETAINED)) => self.world.count("past not retained"),
            Err(_) => self.world.count("past read unanswered"),
        }
    }
}
