//! `elacsym retention`: prints or changes how long the bucket keeps history and deleted namespaces.

use std::time::Duration;

use clap::Args;

use super::{SettingsArgs, startup};
use crate::engine::{Admin, RetentionPeriod};
use crate::error::Result;
use crate::node::{Node, Parts};

#[derive(Debug, Args)]
pub(super) struct RetentionArgs {
    #[command(flatten)]
    settings: SettingsArgs,
    /// Record how long past states are kept, such as 1h or 7d, even if that shortens the period
    #[arg(long, value_name = "DURATION")]
    history: Option<String>,
    /// Record how long a deleted namespace can be restored, such as 24h or 30d, even if that shortens the period
    #[arg(long, value_name = "DURATION")]
    undelete_grace: Option<String>,
}

/// Records the periods that the flags name, and prints both. Errors: `InvalidRequest`, `NotFound`, `Unavailable`.
pub(super) fn retention(args: &RetentionArgs) -> Result<()> {
    let settings = args.settings.load(&[
        (RetentionPeriod::History.setting(), &args.history),
        (RetentionPeriod::Undelete.setting(), &args.undelete_grace),
    ])?;
    startup::runtime()?.block_on(async {
        startup::check_store_exists(&settings.storage.url).await?;
        let node_parts = Parts::open_unchecked(&settings).await?;
        let node = Node::without_disk_cache(&settings, &node_parts)?;
        let admin = node.engine().admin();
        for (period, flag, length_ms) in [
            (
                RetentionPeriod::History,
                &args.history,
                settings.retention.history_ms,
            ),
            (
                RetentionPeriod::Undelete,
                &args.undelete_grace,
                settings.gc.undelete_grace_ms,
            ),
        ] {
            if flag.is_some() {
                admin.set_retention(period, length_ms).await?;
            }
            let length = match admin.recorded_retention_ms(period).await? {
                Some(ms) => humantime::format_duration(Duration::from_millis(ms)).to_string(),
                None => "not recorded".to_owned(),
            };
            println!("{}: {length}", period.setting());
        }
        Ok(())
    })
}

/// Tells of each period by which a command deletes nothing, because the bucket does not record it. Errors: `Unavailable`.
pub(super) async fn note_unrecorded_periods(admin: &Admin) -> Result<()> {
    for period in RetentionPeriod::ALL {
        if admin.retention_ms(period).await? == u64::MAX {
            eprintln!(
                "elacsym: note: the bucket does not record `{}`, so nothing is deleted by it: record it with `elacsym retention`",
                period.setting()
            );
        }
    }
    Ok(())
}
