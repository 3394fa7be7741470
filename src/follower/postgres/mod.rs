//! The side of PostgreSQL: its protocol, its catalog and its slots. Must not know namespaces.
//!
//! For the way from a connection string to a session, read `parameters.rs`, `address.rs` and `login.rs`.

mod address;
mod authentication;
mod certificate;
mod charset;
mod connection;
mod database;
mod login;
mod lookout;
mod messages;
mod parameters;
mod password;
mod replication;
mod settings;
mod table;
mod tls;
mod trigger;
mod verifier;

pub(super) use self::address::Address;
pub(super) use self::charset::{Charset, UNDECODABLE, quote_value, unconverted};
pub(super) use self::connection::{Connection, quote_name};
pub(super) use self::database::{Database, SlotStatus};
pub(super) use self::lookout::{Backend, Lookout, Publication, publish_generated_sql};
pub(super) use self::messages::{Cell, Message, Relation, data_row};
pub(super) use self::replication::{Snapshot, Stream, identify_system};
pub(super) use self::settings::with_role_path;
pub(super) use self::table::{Column, Table};
pub(super) use self::trigger::{create_trigger_sql, drop_trigger_sql};
