//! Connections for replication: the snapshot of a new slot, and the stream of a slot's changes.

use bytes::Bytes;
use postgres_protocol::message::frontend::CopyData;

use super::address::Address;
use super::connection::Connection;
use super::lookout::Backend;
use super::messages::status_update;
use super::table::Table;
use crate::error::{Error, Result};
use crate::types::Timestamp;
use crate::types::position::Lsn;

/// Names the cluster and its timeline. Positions of another one mean nothing here.
pub(crate) async fn identify_system(address: &Address) -> Result<String> {
    let row = Connection::open(address, true)
        .await?
        .run("IDENTIFY_SYSTEM")
        .await?;
    Ok(row[..row.len().min(2)].join("/"))
}

/// A transaction that sees exactly the commits before a position.
pub(crate) struct Snapshot {
    pub(crate) connection: Connection,
    pub(crate) backend: Backend,
    pub(crate) position: Lsn,
}

impl Snapshot {
    /// Opens the connection for [`take`](Self::take).
    pub(crate) async fn connect(address: &Address) -> Result<Self> {
        let mut connection = Connection::open(address, true).await?;
        let backend = Backend::of(&mut connection).await?;
        Ok(Self {
            connection,
            backend,
            position: Lsn::default(),
        })
    }

    /// Creates a slot, which waits for the open transactions, and locks the table against migrations. A temporary slot ends with
    /// the connection.
    pub(crate) async fn take(
        &mut self,
        slot: &str,
        is_temporary: bool,
        table: &Table,
    ) -> Result<()> {
        let connection = &mut self.connection;
        connection.run("SET row_security = off").await?;
        connection
            .run("BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ")
            .await?;
        let lifetime = if is_temporary { "TEMPORARY" } else { "" };
        let row = connection
            .run(&format!(
                "CREATE_REPLICATION_SLOT {slot} {lifetime} LOGICAL pgoutput (SNAPSHOT 'use')"
            ))
            .await?;
        let position = row.get(1).and_then(|text| Lsn::parse(text));
        self.position = position.ok_or_else(|| {
            Error::unavailable("PostgreSQL has not named the position of a new slot")
        })?;
        connection.run(&table.lock_sql()).await.map(drop)
    }

    /// Ends the transaction and its lock, and keeps a temporary slot.
    pub(crate) async fn end(&mut self) -> Result<()> {
        self.connection.run("COMMIT").await.map(drop)
    }

    /// After [`end`](Self::end), reads the later changes from its temporary slot.
    pub(crate) async fn into_stream(self, slot: &str, publication: &str) -> Result<Stream> {
        Stream::start(self.connection, slot, publication, self.position).await
    }
}

/// The transactions that commit after a position, in order.
pub(crate) struct Stream(Connection);

impl Stream {
    /// Opens a slot, whose publication has the same name.
    pub(crate) async fn open(address: &Address, slot: &str, position: Lsn) -> Result<Self> {
        Self::start(Connection::open(address, true).await?, slot, slot, position).await
    }

    async fn start(
        mut connection: Connection,
        slot: &str,
        publication: &str,
        position: Lsn,
    ) -> Result<Self> {
        let command = format!(
            "START_REPLICATION SLOT {slot} LOGICAL {position} (proto_version '1', publication_names '{publication}')"
        );
        // See `charset.rs`.
        connection.run("SET client_encoding = 'SQL_ASCII'").await?;
        connection.start(&command).await?;
        while connection.receive().await?.0 != b'W' {}
        Ok(Self(connection))
    }

    /// The contents of the next message. Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<Bytes> {
        match self.0.receive().await? {
            (b'd', body) => Ok(body),
            _ => Err(Error::unavailable("PostgreSQL has ended the stream")),
        }
    }

    /// Lets PostgreSQL discard its log up to `position`. With `needs_reply`, it answers with a keepalive.
    pub(crate) async fn confirm(
        &mut self,
        position: Lsn,
        now: Timestamp,
        needs_reply: bool,
    ) -> Result<()> {
        let update = status_update(position, now, needs_reply);
        self.0
            .send(|output| CopyData::new(&update[..]).map(|data| data.write(output)))
            .await
    }
}
