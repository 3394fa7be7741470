//! Shutdown signal, shared by all long-lived tasks.

use tokio_util::sync::CancellationToken;

use crate::error::{Error, Result};

/// A one-shot shutdown token, shared by clones.
#[derive(Debug, Clone, Default)]
pub struct Shutdown(CancellationToken);

impl Shutdown {
    /// Creates an untriggered token.
    pub fn new() -> Self {
        Self::default()
    }

    /// Signals all clones to stop. Idempotent.
    pub fn trigger(&self) {
        self.0.cancel();
    }

    /// Whether shutdown has been triggered.
    pub fn is_triggered(&self) -> bool {
        self.0.is_cancelled()
    }

    /// Waits until shutdown has been triggered. Cancel safe.
    pub async fn triggered(&self) {
        self.0.cancelled().await;
    }

    /// Runs `work` until shutdown is triggered; `None` if the work has not ended by then. Cancel safe if the work is.
    pub async fn unless_triggered<Work: Future>(&self, work: Work) -> Option<Work::Output> {
        tokio::select! {
            biased;
            () = self.triggered() => None,
            output = work => Some(output),
        }
    }
}

/// Installs SIGTERM and SIGINT handlers immediately. The returned future triggers `shutdown` on the first signal, and
/// also completes if `shutdown` is triggered elsewhere.
///
/// Needs a tokio runtime. Errors: `Internal` if the handlers cannot be installed.
#[cfg(unix)]
pub fn listen_for_signals(shutdown: Shutdown) -> Result<impl Future<Output = ()> + Send + 'static> {
    use tokio::signal::unix::{SignalKind, signal};

    let listen = |kind, name: &str| {
        signal(kind).map_err(|error| {
            Error::internal(format!("cannot listen for signal {name}")).with_source(error)
        })
    };
    let mut sigterm = listen(SignalKind::terminate(), "SIGTERM")?;
    let mut sigint = listen(SignalKind::interrupt(), "SIGINT")?;
    Ok(async move {
        tokio::select! {
            _ = sigterm.recv() => {}
            _ = sigint.recv() => {}
            () = shutdown.triggered() => {}
        }
        shutdown.trigger();
    })
}

/// Installs handlers for Ctrl-C, Ctrl-Break, the console's closing and the system's shutdown; otherwise as on Unix.
#[cfg(windows)]
pub fn listen_for_signals(shutdown: Shutdown) -> Result<impl Future<Output = ()> + Send + 'static> {
    use tokio::signal::windows::{ctrl_break, ctrl_c, ctrl_close, ctrl_shutdown};

    let listen_error =
        |error: std::io::Error| Error::internal("cannot listen for Ctrl-C").with_source(error);
    let mut sigint = ctrl_c().map_err(listen_error)?;
    let mut break_signal = ctrl_break().map_err(listen_error)?;
    let mut close_signal = ctrl_close().map_err(listen_error)?;
    let mut sigterm = ctrl_shutdown().map_err(listen_error)?;
    Ok(async move {
        tokio::select! {
            _ = sigint.recv() => {}
            _ = break_signal.recv() => {}
            _ = close_signal.recv() => {}
            _ = sigterm.recv() => {}
            () = shutdown.triggered() => {}
        }
        shutdown.trigger();
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn shutdown_trigger_wakes_current_and_later_waiters_on_a_clone() {
        let shutdown = Shutdown::new();
        let clone = shutdown.clone();
        let mut waiting = Box::pin(clone.triggered());
        assert!(futures::poll!(waiting.as_mut()).is_pending());
        assert!(!clone.is_triggered());
        shutdown.trigger();
        waiting.await;
        assert!(clone.is_triggered());
        clone.triggered().await;
    }

    #[cfg(unix)]
    #[tokio::test]
    async fn termination_signal_triggers_shutdown() {
        for name in ["TERM", "INT"] {
            let shutdown = Shutdown::new();
            let listening = listen_for_signals(shutdown.clone()).expect("handlers");
            let status = std::process::Command::new("sh")
                .args(["-c", &format!("kill -{name} {}", std::process::id())])
                .status()
                .expect("a shell");
            assert!(status.success());
            listening.await;
            assert!(shutdown.is_triggered(), "{name}");
        }
    }

    #[cfg(unix)]
    #[tokio::test]
    async fn signal_listener_ends_on_a_shutdown_without_a_signal() {
        let shutdown = Shutdown::new();
        let listening = listen_for_signals(shutdown.clone()).expect("handlers");
        shutdown.trigger();
        listening.await;
    }
}
