//! Toggles whether an attribute is filterable, so that index builds run concurrently with everything else.

use std::collections::BTreeMap;

use elacsym_engine::engine::Engine;
use elacsym_engine::query::request::Consistency;
use elacsym_engine::types::document::{AttributeSpec, RawValue, SchemaSpec};
use elacsym_engine::types::filter::{CompareOp, Filter};
use elacsym_engine::types::{AttributeType, ScalarType};

use crate::client::{CallError, Client, NAMESPACES};
use crate::shape::{document_of, name_of, query};

/// A schema that sets whether the second attribute is filterable.
fn spec(filterable: bool) -> SchemaSpec {
    let spec = AttributeSpec {
        filterable: Some(filterable),
        ..AttributeSpec::plain(AttributeType::Scalar(ScalarType::Int))
    };
    SchemaSpec {
        attributes: BTreeMap::from([("w".to_owned(), spec)]),
        ..SchemaSpec::default()
    }
}

impl Client {
    /// Sets whether the second attribute is filterable. Never changes documents.
    pub(crate) async fn change_filters(&mut self, namespace: usize) {
        let filterable = self.world.choose(|random| random.below(3) > 0);
        self.set_filters(namespace, filterable).await;
    }

    /// `None` if there is no such namespace; `false` on failure or unknown outcome.
    async fn set_filters(&mut self, namespace: usize, filterable: bool) -> Option<bool> {
        let shown = NAMESPACES[namespace];
        self.note(format_args!("{shown} has filters by `w`: {filterable}"));
        let name = name_of(namespace);
        let heard = self
            .call(async move |engine: Engine| engine.update_schema(&name, spec(filterable)).await)
            .await;
        self.note(format_args!("heard {:?}", heard.as_ref().map(|_| ())));
        match heard {
            Ok(_) => {
                self.world.count("filters changed");
                Some(true)
            }
            Err(CallError::NotFound) => None,
            Err(_) => Some(false),
        }
    }

    /// Checks, once faults have stopped, that a match-all filter agrees with a read, whether or not its index is built.
    pub(crate) async fn must_filter(&mut self, namespace: usize) {
        let Some(changed) = self.set_filters(namespace, true).await else {
            return;
        };
        let mut found = Vec::new();
        let filter = Filter::Compare {
            attribute: "w".to_owned(),
            op: CompareOp::Gte,
            value: RawValue::Int(0),
        };
        for filter in [None, Some(filter)] {
            let (name, query) = (name_of(namespace), query(filter, Consistency::Strong));
            let heard = self
                .call(async move |engine: Engine| engine.query_one(&name, query).await)
                .await;
            let rows = heard.map(|reply| {
                let rows = reply.rows.iter().map(document_of);
                rows.collect::<Vec<_>>()
            });
            found.push(rows.ok());
        }
        if !changed || found[0].is_none() || found[0] != found[1] {
            self.world.alarm(format!(
                "{} filters `{}` (changed: {changed}) and finds another set than a read: {found:?}",
                self.label, NAMESPACES[namespace]
            ));
        }
    }
}
