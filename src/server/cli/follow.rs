//! `elacsym follow`: runs the follower of PostgreSQL, serves its metrics, and prints its messages.

use std::sync::Arc;

use clap::Args;
use elacsym_follower::{Follow, FollowArgs, Message, Metrics};
use tokio::net::TcpListener;

use super::target::{TargetArgs, with_client};
use crate::error::{Error, Result};
use crate::runtime::shutdown::listen_for_signals;
use crate::runtime::{EventLoops, Shutdown};
use crate::{config, http};

#[derive(Debug, Args)]
pub(super) struct FollowCommand {
    #[command(flatten)]
    args: FollowArgs,
    /// Serve Prometheus metrics, such as the lag and the size of the WAL that PostgreSQL retains, at /metrics on this address
    #[arg(long, value_name = "HOST:PORT")]
    metrics_listen: Option<String>,
    #[command(flatten)]
    target: TargetArgs,
}

pub(super) fn follow(command: &FollowCommand) -> Result<()> {
    let variable = |name: &str| {
        let (_, value) = config::load::environment().find(|(key, _)| key == name)?;
        Some(value.to_string_lossy().into_owned())
    };
    let follow = Follow::new(&command.args, &variable)?;
    let metrics = follow.metrics();
    with_client(&command.target, async |client| {
        let run = follow.run(client, &print);
        if !command.args.is_continuous() {
            return run.await;
        }
        tokio::select! {
            outcome = run => outcome,
            outcome = serve_metrics(metrics, command.metrics_listen.as_deref()) => outcome,
            () = listen_for_signals(Shutdown::new())? => Ok(()),
        }
    })
}

fn print(message: Message<'_>) {
    match message {
        Message::Outcome(line) => println!("{line}"),
        Message::Note(line) => eprintln!("{line}"),
    }
}

/// Never ends. Errors: `InvalidRequest` if the address cannot be used.
async fn serve_metrics(metrics: Arc<Metrics>, address: Option<&str>) -> Result<()> {
    if let Some(address) = address {
        let socket = TcpListener::bind(address).await.map_err(|error| {
            Error::invalid(format!("--metrics-listen: cannot listen on `{address}`"))
                .with_source(error)
        })?;
        let router = http::metrics_router(move || metrics.render());
        http::serve(
            socket,
            router,
            &EventLoops::start(1)?,
            std::future::pending(),
        )
        .await;
    }
    std::future::pending().await
}
