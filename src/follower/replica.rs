//! The namespaces that hold a table. Its name is an alias, since a new copy must replace the old one at once.

use std::collections::BTreeMap;

use elacsym_client::{Client, Namespace, allowed_rows, if_found};
use serde_json::{Value, json};

use super::body::{self, LongTexts};
use super::changes::Batch;
use super::cursor::{Cursor, State};
use super::mapping::ColumnMap;
use crate::error::{Code, Error, Result};
use crate::runtime::{OsEntropy, SystemClock};
use crate::types::position::{POSTGRES, Position};
use crate::types::{Clock, Entropy, NamespaceName};

/// Between the alias and the number of a copy.
const INFIX: &str = "-pg";

/// A copy of a table.
pub(super) struct Replica {
    pub(super) namespace: Namespace,
    /// The position as it was last read or written, on which the next write is conditional.
    position: Position,
}

/// The position of a namespace; `None` if there is no such namespace.
async fn stored_position(namespace: &Namespace) -> Result<Option<Position>> {
    let metadata = if_found(namespace.metadata().await)?;
    Ok(metadata.map(|metadata| {
        serde_json::from_value(metadata["positions"][POSTGRES].clone()).unwrap_or_default()
    }))
}

impl Replica {
    /// Reads the position of a namespace; `None` if there is no such namespace.
    pub(super) async fn open(client: &Client, name: &NamespaceName) -> Result<Option<Self>> {
        let namespace = client.namespace(name);
        let position = stored_position(&namespace).await?;
        Ok(position.map(|position| Self {
            namespace,
            position,
        }))
    }

    pub(super) fn name(&self) -> &NamespaceName {
        self.namespace.name()
    }

    /// Whether the position is still the one that was last read or written.
    pub(super) async fn is_current(&self) -> Result<bool> {
        Ok(stored_position(&self.namespace).await?.as_ref() == Some(&self.position))
    }

    /// `None` after a restore or an undo.
    pub(super) fn cursor(&self) -> Option<Cursor> {
        Cursor::parse(&self.position)
    }

    /// The long texts of a batch whose attributes must become unfilterable. The tenant attribute cannot, so the server refuses that row.
    pub(super) async fn long_filterable_texts(
        &self,
        mapping: &ColumnMap,
        batch: &Batch,
    ) -> Result<LongTexts> {
        let mut long_texts = body::long_texts(mapping, batch);
        if !long_texts.is_empty() {
            let schema = self.namespace.schema().await?;
            long_texts.retain(|place, _| {
                let attribute = &schema[&mapping.attributes[*place].name];
                attribute["filterable"] == true && attribute["tenant"] != true
            });
        }
        Ok(long_texts)
    }

    fn position_change(&self, cursor: &Cursor) -> (Value, Position) {
        let nonce = format!("{:016x}", OsEntropy.next_u128() as u64);
        let committed_at = SystemClock::new().now().to_rfc3339();
        let next = Cursor {
            committed_at,
            nonce,
            ..cursor.clone()
        }
        .to_position();
        (
            json!({"source": POSTGRES, "from": self.position, "to": next}),
            next,
        )
    }

    /// Commits the fields of a write together with a cursor, unless another writer has moved the position. After an error, the
    /// outcome is known only if the server has refused the write.
    pub(super) async fn commit(&mut self, fields: &str, cursor: &Cursor) -> Result<()> {
        let (change, next) = self.position_change(cursor);
        let body = format!("{{\"create_namespace\":false,\"position\":{change}{fields}}}");
        self.namespace.write_text(body).await?;
        self.position = next;
        Ok(())
    }

    /// Commits the fields of a write whatever the position is, and leaves that as it is.
    pub(super) async fn repair(&self, fields: &str) -> Result<()> {
        let body = format!("{{\"create_namespace\":false{fields}}}");
        self.namespace.write_text(body).await.map(drop)
    }

    /// Has the server check the upserts of a write, and returns its refusal. There always is one: no id can be compared with a boolean,
    /// and the server checks a condition after the rows, and before it calls a model.
    pub(super) async fn rehearse(&self, fields: &str) -> Option<Error> {
        let fields = format!(r#","upsert_condition":["id","Eq",true]{fields}"#);
        self.repair(&fields).await.err()
    }

    /// Commits a state in which it has no offset.
    pub(super) async fn mark(&mut self, state: State, fallback: &Cursor) -> Result<()> {
        let cursor = self.cursor().unwrap_or_else(|| fallback.clone());
        self.commit("", &Cursor { state, ..cursor }).await
    }

    /// The documents that a filter matches, in the order of their ids. Reads several pages if a quota allows only smaller ones.
    pub(super) async fn query(
        &self,
        filter: Value,
        limit: usize,
        attributes: &[&str],
    ) -> Result<Vec<Value>> {
        let page_rows = match self.query_page(&filter, limit, attributes).await {
            Err(error) => allowed_rows(error, limit)?,
            rows => return rows,
        };
        let mut rows: Vec<Value> = Vec::new();
        while rows.len() < limit {
            let after = rows.last().map(|row| json!(["id", "Gt", row["id"]]));
            let filters = after
                .iter()
                .chain([&filter])
                .filter(|filter| !filter.is_null());
            let n_rows = page_rows.min(limit - rows.len());
            let page = self
                .query_page(&json!(["And", Vec::from_iter(filters)]), n_rows, attributes)
                .await?;
            let is_last = page.len() < n_rows;
            rows.extend(page);
            if is_last {
                break;
            }
        }
        Ok(rows)
    }

    async fn query_page(
        &self,
        filter: &Value,
        limit: usize,
        attributes: &[&str],
    ) -> Result<Vec<Value>> {
        // Vectors come as numbers, which can be written back whatever their stored type.
        let query = json!({"rank_by": ["id", "asc"], "filters": filter, "limit": limit, "include_attributes": attributes});
        self.namespace.query(&query).await?.take_rows()
    }

    /// The documents that exist among some, by their ids as JSON.
    pub(super) async fn fetch(
        &self,
        ids: &[&str],
        attributes: &[&str],
    ) -> Result<BTreeMap<String, Value>> {
        let values = Value::from_iter(ids.iter().filter_map(|id| id.parse::<Value>().ok()));
        let rows = self
            .query(json!(["id", "In", values]), ids.len(), attributes)
            .await?;
        Ok(rows
            .into_iter()
            .map(|row| (row["id"].to_string(), row))
            .collect())
    }

    /// Deletes the namespace, unless somebody has taken a snapshot of it. Returns whether it has.
    pub(super) async fn discard(&self) -> Result<bool> {
        let snapshots = if_found(self.namespace.snapshots().await)?.unwrap_or_default();
        if !snapshots.is_empty() {
            return Ok(false);
        }
        if_found(self.namespace.delete().await).map(|_| true)
    }
}

/// All copies of a table.
pub(super) struct Replicas<'a> {
    client: &'a Client,
    alias: &'a NamespaceName,
    /// The namespace that the alias stands for.
    pub(super) served: Option<NamespaceName>,
    /// The oldest first.
    pub(super) all: Vec<Replica>,
    last_number: u64,
}

impl<'a> Replicas<'a> {
    /// Errors: `InvalidRequest` if the name has another use; those of the server.
    pub(super) async fn find(client: &'a Client, alias: &'a NamespaceName) -> Result<Self> {
        let prefix = format!("{alias}{INFIX}");
        let served = client.alias_target(alias).await?;
        let number_of = |name: &str| name.strip_prefix(&prefix)?.parse::<u64>().ok();
        let is_taken = match &served {
            Some(name) => number_of(name.as_str()).is_none(),
            None => Replica::open(client, alias).await?.is_some(),
        };
        if is_taken {
            return Err(Error::invalid(format!(
                "`{alias}` is a namespace or an alias that follows no table: delete it, or choose another --namespace"
            )));
        }
        let listed = client.namespaces(&prefix).all().await?;
        let names = listed.iter().map(String::as_str);
        let names = names.chain(served.as_ref().map(NamespaceName::as_str));
        let names =
            BTreeMap::from_iter(names.filter_map(|name| Some((number_of(name)?, name.to_owned()))));
        let mut all = Vec::new();
        for name in names.values() {
            let replica = Replica::open(client, &NamespaceName::parse(name)?).await?;
            all.extend(replica.filter(|replica| {
                replica.cursor().is_some() || served.as_ref() == Some(replica.name())
            }));
        }
        Ok(Self {
            client,
            alias,
            served,
            all,
            last_number: names.keys().last().copied().unwrap_or(0),
        })
    }

    /// The copy that the alias stands for, if it is one of [`all`](Self::all).
    pub(super) fn served_replica(&self) -> Option<&Replica> {
        self.all
            .iter()
            .find(|replica| self.served.as_ref() == Some(replica.name()))
    }

    /// Creates the namespace of a further copy.
    pub(super) async fn create(&mut self, creation: &Value, cursor: &Cursor) -> Result<Replica> {
        let number = self.last_number + 1;
        let name = NamespaceName::parse(&format!("{}{INFIX}{number}", self.alias))?;
        let mut replica = Replica {
            namespace: self.client.namespace(&name),
            position: Position::default(),
        };
        let (change, next) = replica.position_change(cursor);
        let mut body = creation.clone();
        body["create_namespace"] = true.into();
        body["position"] = change;
        replica.namespace.write(&body).await?;
        replica.position = next;
        self.last_number = number;
        Ok(replica)
    }

    /// Has the server check that the alias could stand for a new namespace. It changes nothing, since its condition is that the alias
    /// does so already. The server checks the key's rights and the hidden attributes of other keys before that.
    pub(super) async fn rehearse_serving(&self, name: &NamespaceName) -> Result<()> {
        let name = name.as_str();
        match self.client.set_alias(self.alias, name, Some(name)).await {
            Err(error) if error.code() != Code::AliasChanged => Err(error),
            _ => Ok(()),
        }
    }

    /// Lets the alias stand for a namespace, unless another follower has switched it meanwhile.
    pub(super) async fn serve(&mut self, name: &NamespaceName, keeps_quotas: bool) -> Result<()> {
        if self.served.as_ref() != Some(name) {
            let served = self.served.as_ref().map(NamespaceName::as_str);
            if keeps_quotas {
                self.client
                    .set_alias_keeping_quotas(self.alias, name.as_str(), served)
                    .await?;
            } else {
                self.client
                    .set_alias(self.alias, name.as_str(), served)
                    .await?;
            }
            self.served = Some(name.clone());
        }
        Ok(())
    }
}
