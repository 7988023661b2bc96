//! A command's async runtime and stop signal.

use crate::failure::Failure;

/// A runtime for one command.
pub struct Runtime(tokio::runtime::Runtime);

impl Runtime {
    /// Erases the future's type, so that the scheduler is not compiled again for each command.
    pub fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.0.block_on(std::pin::pin!(future) as std::pin::Pin<&mut dyn Future<Output = T>>)
    }
}

pub fn runtime() -> Result<Runtime, Failure> {
    let built = tokio::runtime::Builder::new_current_thread().enable_all().build();
    built.map(Runtime).map_err(|error| Failure::of(&error))
}

/// Resolves on SIGTERM or SIGINT. A second signal exits immediately.
pub fn stop_signal() -> Result<impl Future<Output = ()>, Failure> {
    use tokio::signal::unix::{SignalKind, signal};
    let failed = |error: std::io::Error| Failure::of(&error);
    let mut terminate = signal(SignalKind::terminate()).map_err(failed)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(failed)?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        tokio::spawn(async move {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
            std::process::exit(1);
        });
    })
}
