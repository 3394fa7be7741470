//! A change feed that stays open: its pages, then those of later commits.

use futures::stream::{self, BoxStream, StreamExt};

use super::handle::Namespace;
use super::page::Page;
use super::query::Query;
use crate::engine::Progress;
use crate::error::{Error, Result};
use crate::query::request::AsOf;

/// The changes of a namespace as they are committed, by any process. See [`Namespace::follow`].
#[derive(Debug)]
pub struct Feed {
    namespace: Namespace,
    /// The query for the next page.
    query: Query,
    /// The position up to which all changes were returned; `None` while a page is due.
    position: Option<AsOf>,
    /// The progress that caused the last query.
    last_progress: Option<Progress>,
}

impl Namespace {
    /// Follows the change feed `scan().since(point)`, which may have a filter, a selection and a page size.
    ///
    /// Errors: `InvalidRequest` for another kind of query.
    pub fn follow(&self, query: Query) -> Result<Feed> {
        let request = query.clone().into_request()?;
        if request.feed().is_none() || request.as_of.is_some() {
            return Err(Error::invalid(
                "`follow` needs a change feed: `scan` with `since`, without facets, `as_of` or a cursor",
            ));
        }
        Ok(Feed {
            namespace: self.clone(),
            query,
            position: None,
            last_progress: None,
        })
    }
}

impl Feed {
    /// Returns the next page: at once up to the newest state, and then after the next commit or expiry.
    ///
    /// A page is empty if a commit changed nothing that the query shows. An expiry may be repeated until the next commit. To resume
    /// later, store each [`Page::next_since`].
    ///
    /// Errors: `Gone` if the feed has fallen behind retention; `Unavailable`, also once the database is closed. Cancel safe: after
    /// an error or a cancellation, the next call loses no change.
    pub async fn next_page(&mut self) -> Result<Page> {
        let progress = match self.position {
            Some(position) => Some(self.wait_for_change(position).await?),
            None => self.last_progress,
        };
        let page = self.namespace.page(self.query.clone()).await?;
        let query = self.query.clone().cursor(page.next_cursor.as_deref());
        self.query = match page.next_since {
            Some(position) => query.since(position),
            None => query,
        };
        self.position = page.next_since;
        self.last_progress = progress;
        Ok(page)
    }

    /// Turns the feed into a stream of its pages, which ends after an error.
    pub fn into_stream(self) -> BoxStream<'static, Result<Page>> {
        let pages = stream::unfold(Some(self), |feed| async move {
            let mut feed = feed?;
            let page = feed.next_page().await;
            let feed = page.is_ok().then_some(feed);
            Some((page, feed))
        });
        pages.boxed()
    }

    async fn wait_for_change(&self, position: AsOf) -> Result<Progress> {
        loop {
            let (engine, name) = self.namespace.target()?;
            let progress = engine.watch(&name, Progress::POLL_MS).await?;
            if progress.position != position || progress.has_new_expiry(self.last_progress) {
                return Ok(progress);
            }
        }
    }
}
