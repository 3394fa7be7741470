//! The libFuzzer binary for all targets. `ELACSYM_FUZZ_TARGET` names the target, whose seeds are written to the directory
//! `ELACSYM_FUZZ_CORPUS` if that is set. Without a target it lists their names.

#![no_main]

mod targets;

use std::path::Path;
use std::sync::OnceLock;
use std::{env, fs, panic, process};

use libfuzzer_sys::fuzz_target;
use targets::{TARGETS, Target};

static TARGET: OnceLock<&Target> = OnceLock::new();

fn start() {
    // The hook of libfuzzer-sys aborts at every panic, even at one that the server turns into a 400. With the default hook, only
    // a panic that leaves the target aborts.
    drop(panic::take_hook());
    let Ok(name) = env::var("ELACSYM_FUZZ_TARGET") else {
        TARGETS
            .iter()
            .for_each(|target| println!("{}", target.name));
        process::exit(0);
    };
    let Some(target) = TARGETS.iter().find(|target| target.name == name) else {
        eprintln!("unknown target `{name}`");
        process::exit(2);
    };
    if let Some(corpus) = env::var_os("ELACSYM_FUZZ_CORPUS") {
        for (at, seed) in (target.seeds)().iter().enumerate() {
            fs::write(Path::new(&corpus).join(format!("seed-{at}")), seed)
                .expect("a writable corpus");
        }
    }
    TARGET.get_or_init(|| target);
}

fuzz_target!(init: start(), |bytes: &[u8]| {
    (TARGET.get().expect("set at the start").run)(bytes);
});
