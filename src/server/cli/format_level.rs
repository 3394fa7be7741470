//! `elacsym format-level`: prints or raises the format level of the bucket.

use clap::Args;

use super::{SettingsArgs, startup};
use crate::error::{Error, Result};
use crate::format::frame::NEWEST_LEVEL;
use crate::node::{Node, Parts};

#[derive(Debug, Args)]
pub(super) struct FormatLevelArgs {
    #[command(flatten)]
    settings: SettingsArgs,
    /// Raise it to this version's level. No older server or library starts on the bucket afterwards
    #[arg(long)]
    raise: bool,
}

/// Raises the level if asked to, and prints it. Errors: `InvalidRequest`, `NotFound`, `Unavailable`.
pub(super) fn format_level(args: &FormatLevelArgs) -> Result<()> {
    let settings = args.settings.load(&[])?;
    let own_level = settings.wal.format_level;
    if args.raise && own_level < NEWEST_LEVEL {
        return Err(Error::invalid(format!(
            "`wal.format_level` is {own_level}, below this version's level {NEWEST_LEVEL}: remove the setting everywhere first"
        )));
    }
    startup::runtime()?.block_on(async {
        startup::check_store_exists(&settings.storage.url).await?;
        let node_parts = Parts::open_unchecked(&settings).await?;
        let node = Node::without_disk_cache(&settings, &node_parts)?;
        let admin = node.engine().admin();
        let level = if args.raise {
            admin.raise_format_level().await?
        } else {
            admin.format_level().await?
        };
        println!("format level: {level}");
        if level < NEWEST_LEVEL {
            println!("once no older version uses the bucket, `elacsym format-level --raise` raises it to {NEWEST_LEVEL}");
        }
        Ok(())
    })
}
