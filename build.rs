//! Links the functions of small requests side by side, in release builds for Linux.
//!
//! A small query runs about a thousand functions once each. Spread over the binary, nearly each costs a miss of the TLB, and most
//! of all on a core that has just been idle.
#![allow(
    clippy::disallowed_methods,
    reason = "Cargo configures a build script by its environment"
)]

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

const SCRIPT: &str = "src/server/hot_functions.ld";

fn main() {
    println!("cargo::rerun-if-changed={SCRIPT}");
    if variable("PROFILE") != "release" || variable("CARGO_CFG_TARGET_OS") != "linux" {
        return;
    }
    let script = Path::new(&variable("CARGO_MANIFEST_DIR")).join(SCRIPT);
    let argument = format!("-T{}", script.display());
    if links_with(&argument) {
        println!("cargo::rustc-link-arg-bins={argument}");
    } else {
        println!(
            "cargo::warning=the linker refuses {SCRIPT}, so small queries will take a little more CPU; lld and GNU ld accept it"
        );
    }
}

/// Whether an empty program links with this build's linker and flags. gold and mold do not know the script's commands.
fn links_with(argument: &str) -> bool {
    let folder = PathBuf::from(variable("OUT_DIR"));
    let source = folder.join("empty.rs");
    let mut rustc = Command::new(variable("RUSTC"));
    rustc.arg(&source).arg("--out-dir").arg(&folder);
    rustc.args([
        "--target",
        &variable("TARGET"),
        &format!("-Clink-arg={argument}"),
    ]);
    rustc.args(variable("CARGO_ENCODED_RUSTFLAGS").split_terminator('\x1f'));
    rustc.args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));
    fs::write(&source, "fn main() {}").is_ok()
        && rustc.output().is_ok_and(|output| output.status.success())
}

fn variable(name: &str) -> String {
    env::var(name).unwrap_or_default()
}
