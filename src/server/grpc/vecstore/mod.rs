//! The package `vecstore`: VecStore's messages over the operations of its HTTP routes.

pub(super) mod records;
pub(super) mod tenants;
mod value;
