//! Listings that arrive in pages.

use bytes::Bytes;
use serde_json::Value;

use crate::client::{Client, unexpected_reply};
use crate::error::Result;
use crate::transport::Request;

/// A listing whose pages are requested one after the other.
#[derive(Debug)]
pub struct Pages<T> {
    client: Client,
    first_request: Request,
    /// `None` after the last page.
    next_request: Option<Request>,
    /// The field of a page that holds the items.
    field: &'static str,
    parse_item: fn(Value) -> serde_json::Result<T>,
}

/// A page of a listing.
#[derive(Debug)]
pub struct Page<T> {
    /// The items.
    pub items: Vec<T>,
    /// The namespaces that are left out because their encryption key is revoked.
    pub skipped: Vec<String>,
}

impl<T> Pages<T> {
    pub(crate) fn new(
        client: Client,
        request: Request,
        field: &'static str,
        parse_item: fn(Value) -> serde_json::Result<T>,
    ) -> Self {
        Self {
            client,
            next_request: Some(request.clone()),
            first_request: request,
            field,
            parse_item,
        }
    }

    /// Requests the next page, if there is one.
    pub async fn next(&mut self) -> Result<Option<Page<T>>> {
        let Some(request) = self.next_request.clone() else {
            return Ok(None);
        };
        let mut page: serde_json::Map<String, Value> =
            self.client.call(request, Bytes::new()).await?;
        let cursor = page.get("next_cursor").and_then(Value::as_str);
        self.next_request =
            cursor.map(|cursor| self.first_request.clone().parameter("cursor", cursor));
        let items = page.remove(self.field).unwrap_or_default();
        let items: Vec<Value> = serde_json::from_value(items).map_err(unexpected_reply)?;
        let items: serde_json::Result<Vec<T>> = items.into_iter().map(self.parse_item).collect();
        let skipped = page.remove("skipped").unwrap_or_default();
        Ok(Some(Page {
            items: items.map_err(unexpected_reply)?,
            skipped: serde_json::from_value(skipped).unwrap_or_default(),
        }))
    }

    /// Returns the items of all pages.
    pub async fn all(mut self) -> Result<Vec<T>>
    where
        T: Send,
    {
        let mut items = Vec::new();
        while let Some(page) = self.next().await? {
            items.extend(page.items);
        }
        Ok(items)
    }
}
