//! `elacsym doctor`: validates the settings, runs the store's conformance checks and cleans up after crashes.

use super::wire;
use crate::config::Settings;
use crate::db::{Parts, preflight};
use crate::error::Result;
use crate::http::Tls;
use crate::store;
use crate::vector::kernel;

/// Runs the checks and prints the results. Errors: the first failure.
pub(super) fn doctor(settings: &Settings) -> Result<()> {
    wire::runtime()?.block_on(async {
        Tls::load(&settings.tls).await?;
        println!("settings: sound");
        let parts = Parts::open_unchecked(settings).await?;
        println!("distance kernels: {}", kernel::selected());
        println!("store: {}", parts.location);
        preflight::check_file_system(&parts, &settings.storage)?;
        preflight::check_conformance(&parts).await?;
        println!("store laws: all kept");
        if let Some(swept) = store::open::sweep(&settings.storage.url).await? {
            println!(
                "unfinished files of crashed writers: {} removed ({} bytes), {} younger than an hour kept",
                swept.removed, swept.bytes, swept.young
            );
            if swept.failed > 0 {
                println!("files and directories that could not be read or removed: {}", swept.failed);
            }
        }
        Ok(())
    })
}
