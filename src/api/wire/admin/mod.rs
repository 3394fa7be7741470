//! The admin API: keys, tenants, aliases and the audit log.

pub mod aliases;
pub mod keys;
pub mod page;
pub mod replication;
pub mod tenants;
