//! Reads of a client, recorded as observations.

use std::collections::BTreeMap;

use elacsym_engine::engine::Engine;
use elacsym_engine::query::reply::Reply;
use elacsym_engine::query::request::Consistency;
use elacsym_engine::types::WalSeq;
use elacsym_engine::types::document::RawValue;
use elacsym_engine::types::filter::{CompareOp, Filter};

use super::{CallError, Client, DOCUMENTS, KEPT, NAMESPACES};
use crate::history::{NamespaceRead, Observation, WrittenValue};
use crate::shape::{document_of, name_of, query, show_rows};

impl Client {
    /// Reads everything once faults have stopped; must succeed.
    pub(crate) async fn audit(&mut self, namespace: usize) -> Option<BTreeMap<u64, WrittenValue>> {
        let n_before = self.records.histories.lock()[namespace].seen.len();
        let heard = self.read_all(namespace, Consistency::Strong).await;
        if !heard {
            let label = &self.label;
            self.world
                .alarm(format!("{label} had no answer after the storm"));
        }
        let shown = {
            let histories = self.records.histories.lock();
            let seen = &histories[namespace].seen;
            seen.get(n_before).map(|seen| seen.rows.clone())
        };
        if let Some(rows) = &shown {
            self.must_count(namespace, rows.len()).await;
        }
        shown
    }

    /// Checks, once faults have stopped, that the described row count matches a read.
    async fn must_count(&mut self, namespace: usize, rows: usize) {
        let name = name_of(namespace);
        let heard = self
            .call(async move |engine: Engine| engine.describe(&name).await)
            .await;
        let found = heard.map(|description| description.rows);
        if !matches!(found, Ok(found) if found == rows as u64) {
            self.world.alarm(format!(
                "{} describes `{}` with {found:?} documents, and shows {rows}",
                self.label, NAMESPACES[namespace]
            ));
        }
    }

    /// Reads the whole namespace and records the result; `false` if there was none.
    pub(crate) async fn read_all(&mut self, namespace: usize, consistency: Consistency) -> bool {
        let sent_ms = self.world.now_ms();
        let sent = self.note(format_args!(
            "{} reads {consistency:?}",
            NAMESPACES[namespace]
        ));
        let query = query(None, consistency);
        let name = name_of(namespace);
        let heard = self
            .call(async move |engine: Engine| engine.query_one(&name, query).await)
            .await;
        let answered = self.note(format_args!("heard {}", show_rows(&heard)));
        let strong = consistency == Consistency::Strong;
        match heard {
            Ok(reply) => {
                self.world.count(match consistency {
                    Consistency::Strong | Consistency::PostgresLsn(_) => "strong read",
                    Consistency::Session { .. } => "session read",
                    Consistency::Eventual { .. } => "eventual read",
                });
                let rows = self.rows_of(&reply);
                if strong {
                    for document in 0..DOCUMENTS {
                        let found = rows.get(&document).copied();
                        self.record(
                            namespace,
                            document,
                            (sent, answered),
                            Observation::Read(found),
                        );
                    }
                }
                self.record_seen(namespace, consistency, sent_ms, &reply, rows);
                true
            }
            Err(CallError::NotFound) => {
                if strong {
                    self.record_absence(namespace, (sent, answered));
                }
                true
            }
            Err(_) => {
                self.world.count("read unanswered");
                false
            }
        }
    }

    fn record_seen(
        &mut self,
        namespace: usize,
        consistency: Consistency,
        sent_ms: u64,
        reply: &Reply,
        rows: BTreeMap<u64, WrittenValue>,
    ) {
        let as_of = reply.coverage.as_of_seq;
        if namespace == KEPT {
            self.newest = self.newest.max(as_of);
            self.known.clone_from(&rows);
        }
        let (staleness_ms, min_seq) = match consistency {
            Consistency::Strong | Consistency::PostgresLsn(_) => (Some(0), WalSeq(0)),
            Consistency::Eventual {
                max_staleness_seconds,
            } => (Some(max_staleness_seconds * 1_000), WalSeq(0)),
            Consistency::Session { min_seq } => (None, min_seq),
        };
        let seen = NamespaceRead {
            by: self.label.clone(),
            sent_ms,
            as_of,
            staleness_ms,
            min_seq,
            rows,
        };
        self.records.histories.lock()[namespace].seen.push(seen);
    }

    pub(super) async fn read_one(&mut self, namespace: usize, document: u64) {
        let sent = self.note(format_args!("{} reads {document}", NAMESPACES[namespace]));
        let filter = Filter::Compare {
            attribute: "id".to_owned(),
            op: CompareOp::Eq,
            value: RawValue::Int(document as i64),
        };
        let query = query(Some(filter), Consistency::Strong);
        let name = name_of(namespace);
        let heard = self
            .call(async move |engine: Engine| engine.query_one(&name, query).await)
            .await;
        let answered = self.note(format_args!("heard {}", show_rows(&heard)));
        let found = match heard {
            Ok(reply) => self.rows_of(&reply).get(&document).copied(),
            Err(CallError::NotFound) => None,
            Err(_) => return,
        };
        self.world.count("point read");
        self.record(
            namespace,
            document,
            (sent, answered),
            Observation::Read(found),
        );
    }

    pub(crate) fn rows_of(&self, reply: &Reply) -> BTreeMap<u64, WrittenValue> {
        let mut rows = BTreeMap::new();
        for row in &reply.rows {
            match document_of(row) {
                Some((document, value)) if !rows.contains_key(&document) => {
                    rows.insert(document, value);
                }
                _ => self
                    .world
                    .alarm(format!("{} was given a torn row: {row:?}", self.label)),
            }
        }
        rows
    }
}
