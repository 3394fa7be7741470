//! The published interfaces: `proto/` and `docs/openapi.json`.
//!
//! `released/` has them as of the last release. `docs/testing.md` says how to renew it and the generated code.

mod generated;
mod openapi;
mod protobuf;
