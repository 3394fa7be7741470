//! The admin API: keys, tenants and the audit log.

pub mod keys;
pub mod page;
pub mod replication;
pub mod tenants;
