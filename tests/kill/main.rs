//! Tests of real server processes: random kills, every failpoint, two servers competing on one directory, clean shutdown, full
//! disks and unwritable directories.
//!
//! `server.rs` manages processes, `client.rs` sends requests, `journal.rs` tracks the expected data. Release builds have no
//! failpoints, and skip their tests.

mod beside;
mod bucket;
mod cache;
mod client;
mod demo;
mod failpoints;
mod full;
mod journal;
mod kills;
mod left;
mod random;
mod server;
#[path = "../harness/skip.rs"]
mod skip;
#[path = "../s3/store.rs"]
mod store;
mod together;
mod unwritable;
#[path = "../harness/walk.rs"]
mod walk;
