//! Consumers of change feeds. Each applies its feed to a copy, which must then equal what its filter matches.

use serde_json::{Value, json};

use super::call::{DROPPED, Fields, Request};
use super::model::{Documents, Namespace};
use super::observe::parse_row;
use super::server::OPERATOR;
use super::{Simulation, Verdict};

/// The name of the key with a row filter.
pub(super) const VIEWER: &str = "viewer";
const CONSUMERS_MAX: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Selection {
    All,
    /// Also matches documents from before the attribute existed.
    NotOne,
    MissingOrLarge,
    /// A key that sees the documents with a large `b`, but not `b` itself.
    Viewer,
}

impl Selection {
    fn filter(self) -> Value {
        match self {
            Self::All | Self::Viewer => Value::Null,
            Self::NotOne => json!([DROPPED, "NotEq", 1]),
            Self::MissingOrLarge => json!(["Or", [[DROPPED, "Eq", null], [DROPPED, "Gte", 2]]]),
        }
    }

    /// The document as the consumer should have it.
    fn select(self, mut fields: Fields) -> Option<Fields> {
        let matches = match self {
            Self::All => true,
            Self::NotOne => fields.get(DROPPED) != Some(&1),
            Self::MissingOrLarge => fields.get(DROPPED).is_none_or(|value| *value >= 2),
            Self::Viewer => fields.remove("b").is_some_and(|value| value >= 2),
        };
        matches.then_some(fields)
    }

    fn is_valid_in(self, namespace: &Namespace) -> bool {
        let dropped = namespace.contents.dropped;
        self.filter().is_null() || dropped.is_some_and(|attribute| attribute.is_filterable)
    }
}

#[derive(Debug)]
pub(super) struct Consumer {
    name: String,
    selection: Selection,
    since: Value,
    /// The namespace that `since` belongs to, by the call that created it.
    identity: u64,
    copy: Documents,
}

impl Simulation {
    pub(super) async fn create_viewer(&mut self) -> Verdict {
        let key = json!({"name": VIEWER, "role": "read", "namespaces": ["*"],
            "filter": ["b", "Gte", 2], "hidden_attributes": ["b"]});
        let create = Request::new("POST", "/v1/admin/keys".to_owned(), &key);
        let created = self.servers[1].expect(create).await?;
        self.viewer = created["key"].as_str().ok_or("no secret")?.to_owned();
        Ok(())
    }

    /// Polls some of the feeds, or all, so that a poll spans one round or many.
    pub(super) async fn poll_feeds(&mut self, all: bool) -> Verdict {
        let names = Vec::from_iter(self.possible[0].namespaces.keys().cloned());
        if self.consumers.len() < CONSUMERS_MAX && !names.is_empty() {
            use Selection::{All, MissingOrLarge, NotOne, Viewer};
            self.consumers.push(self.world.choose(|random| Consumer {
                name: random.pick(&names),
                selection: random.pick(&[All, NotOne, MissingOrLarge, Viewer]),
                since: json!({"seq": 0}),
                identity: 0,
                copy: Documents::new(),
            }));
        }
        let mut consumers = std::mem::take(&mut self.consumers);
        for consumer in &mut consumers {
            if all || self.world.choose(|random| random.strikes(300)) {
                let before = format!("{consumer:?}");
                let polled = self.poll(consumer).await;
                polled.map_err(|violation| format!("feed of {before}: {violation}"))?;
            }
        }
        self.consumers = consumers;
        Ok(())
    }

    async fn poll(&self, consumer: &mut Consumer) -> Verdict {
        let Some(namespace) = self.possible[0].namespaces.get(&consumer.name) else {
            return Ok(());
        };
        let selection = consumer.selection;
        let secret = if selection == Selection::Viewer {
            &self.viewer
        } else {
            OPERATOR
        };
        let (mut cursor, mut filter) = (Value::Null, selection.filter());
        loop {
            let page = json!({"since": consumer.since, "filters": filter, "cursor": cursor,
                "include_attributes": true, "limit": 2});
            let request = Request::query(&consumer.name, &page);
            let response = self.any_server().send(secret, request).await;
            self.world.note(format_args!("FEED {page} {response:?}"));
            let may_be_invalid =
                |model: &super::Model| !selection.is_valid_in(&model.namespaces[&consumer.name]);
            if response.status == 400
                && !filter.is_null()
                && self.possible.iter().any(may_be_invalid)
            {
                // So a later poll starts at a state in which its filter has no meaning.
                self.world.count("feed filtered by its consumer");
                filter = Value::Null;
                continue;
            }
            let may_be_gone = consumer.identity != namespace.identity
                || !self.keeps_history()
                || namespace.erasures.has_begun;
            if response.status == 410 && may_be_gone && consumer.since["seq"] != 0 {
                (consumer.since, cursor) = (json!({"seq": 0}), Value::Null);
                consumer.copy.clear();
                if consumer.identity == namespace.identity
                    && self.options.flush.max_log_bytes > 0
                    && self.options.flush.history_ms > 0
                {
                    self.world.count("history ended by the log's size");
                }
                continue;
            }
            let mut body = response.ok("poll")?;
            for row in body["rows"].as_array().ok_or("no rows")? {
                self.world.count("feed change");
                let (id, fields) = parse_row(row);
                let is_unwanted =
                    filter != selection.filter() && selection.select(fields.clone()).is_none();
                if row["$change"] == "left" || is_unwanted {
                    consumer.copy.remove(&id);
                } else {
                    consumer.copy.insert(id, fields);
                }
            }
            cursor = body["next_cursor"].take();
            if cursor.is_null() {
                (consumer.since, consumer.identity) =
                    (body["next_since"].take(), namespace.identity);
                break;
            }
        }
        let visible = namespace.contents.visible(self.moment()).into_iter();
        let expected: Documents = visible
            .filter_map(|(id, fields)| Some((id, selection.select(fields)?)))
            .collect();
        if consumer.copy == expected {
            Ok(())
        } else {
            Err(format!("expected {expected:?}, found {:?}", consumer.copy))
        }
    }
}
