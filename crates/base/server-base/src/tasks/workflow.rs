//! Runs long operations, such as backups, moves and upgrades. Their state is in the database, so a step reads it, does
//! what is due and stores the result. A restart or a new leader only repeats a step.

use std::time::Duration;

use store::Store;
use tokio::sync::watch;

use super::{Writes, tick};
use crate::http::problem::ApiError;

const RETRY_DELAY: Duration = Duration::from_secs(2);
/// Limits how often the writes of other features cause a step.
const IDLE_PAUSE: Duration = Duration::from_secs(4);

/// When the next step is due, unless a change comes first.
#[derive(Debug, Clone, Copy)]
pub enum Wake {
    After(Duration),
    /// Nothing is in progress or scheduled.
    OnWrite,
}

impl Wake {
    pub const fn after_if(is_busy: bool, delay: Duration) -> Self {
        if is_busy { Self::After(delay) } else { Self::OnWrite }
    }
}

/// All operations of one kind.
pub trait Workflow: Send {
    /// Plural, for the log.
    const NAME: &str;

    fn step(&mut self) -> impl Future<Output = Result<Wake, ApiError>> + Send;
}

/// Runs until it is dropped.
pub async fn run<W: Workflow>(mut workflow: W, store: &Store, mut changed: watch::Receiver<()>) {
    let mut writes = Writes::of(store);
    loop {
        let wake = workflow.step().await.unwrap_or_else(|error| {
            tracing::warn!("cannot advance {}: {}", W::NAME, error.detail());
            Wake::After(RETRY_DELAY)
        });
        let due = async {
            match wake {
                Wake::After(delay) => tick(delay).await,
                Wake::OnWrite => {
                    writes.next().await;
                    tick(IDLE_PAUSE).await;
                }
            }
        };
        tokio::select! {
            biased;
            Ok(()) = changed.changed() => {}
            () = due => {}
        }
    }
}
