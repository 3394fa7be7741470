//! The side of PostgreSQL: its protocol, its catalog and its slots. Must not know namespaces.

mod address;
mod connection;
mod database;
mod messages;
mod replication;
mod table;
mod tls;

pub(super) use self::address::Address;
pub(super) use self::connection::{Connection, quote_name, quote_text};
pub(super) use self::database::{Database, SlotStatus};
pub(super) use self::messages::{Cell, Message, Relation, data_row};
pub(super) use self::replication::{Snapshot, Stream, identify_system};
pub(super) use self::table::{Column, Table};
