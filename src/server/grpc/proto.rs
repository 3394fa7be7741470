//! The messages of the files in `proto/`, which document them.
#![allow(missing_docs, clippy::all, reason = "generated")]

/// The encoded descriptors of all files.
pub(super) const DESCRIPTORS: &[u8] = include_bytes!("generated/descriptors.binpb");

pub mod v1 {
    include!("generated/elacsym.v1.rs");
}

pub mod vecstore {
    include!("generated/vecstore.rs");
}
