//! Restarts background tasks that panic, and reports those that keep panicking.

use std::any::Any;
use std::collections::BTreeSet;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use crate::lock;

/// Consecutive panics after which a task counts as failing.
const MAX_PANICS: u32 = 3;
/// Uptime after which a task's earlier panics are forgotten.
const STABLE_UPTIME: Duration = Duration::from_mins(5);
const FIRST_RESTART_DELAY: Duration = Duration::from_secs(1);
const MAX_RESTART_DELAY: Duration = Duration::from_secs(30);

/// The supervisor of one server's tasks. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Supervisor {
    failing: Arc<Mutex<BTreeSet<String>>>,
}

/// A task's entry in [`Supervisor::failing`], which is removed when the task ends or is cancelled.
struct Entry {
    supervisor: Supervisor,
    name: String,
}

impl Supervisor {
    /// Runs the future that `start` returns until it completes, and starts it again after each panic. State that must
    /// survive a panic belongs outside that future.
    pub fn run<F, S>(&self, name: impl Into<String>, mut start: S) -> BoxFuture<'static, ()>
    where
        F: Future<Output = ()> + Send + 'static,
        S: FnMut() -> F + Send + 'static,
    {
        let entry = Entry { supervisor: self.clone(), name: name.into() };
        entry.run(Box::new(move || start().boxed())).boxed()
    }

    /// The names of the tasks that keep panicking.
    pub fn failing(&self) -> Vec<String> {
        lock(&self.failing).iter().cloned().collect()
    }
}

impl Entry {
    async fn run(self, mut start: Box<dyn FnMut() -> BoxFuture<'static, ()> + Send>) {
        let delays = backoff::Exponential::new(FIRST_RESTART_DELAY, MAX_RESTART_DELAY);
        let mut panics = 0_u32;
        loop {
            let mut task = std::pin::pin!(AssertUnwindSafe(async { start().await }).catch_unwind());
            let outcome = match tokio::time::timeout(STABLE_UPTIME, &mut task).await {
                Ok(outcome) => outcome,
                Err(_) => {
                    panics = 0;
                    self.clear();
                    task.await
                }
            };
            let Err(payload) = outcome else { return };
            let (name, message, delay) = (&self.name, panic_message(&*payload), delays.delay(panics));
            panics = panics.saturating_add(1);
            tracing::error!(
                task = name,
                panics,
                "task {name} panicked: {message}; restarting it in {delay:?}"
            );
            if panics >= MAX_PANICS {
                lock(&self.supervisor.failing).insert(name.clone());
            }
            drop(payload);
            tokio::time::sleep(delay).await;
        }
    }

    fn clear(&self) {
        lock(&self.supervisor.failing).remove(&self.name);
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.clear();
    }
}

fn panic_message(payload: &(dyn Any + Send)) -> &str {
    let text = payload.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| payload.downcast_ref::<&str>().copied()).unwrap_or("no message")
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use tokio::time::sleep;

    use super::*;

    /// Starts a task that panics after `uptime` on each of its first `panics` runs. Returns the number of runs.
    fn start(supervisor: &Supervisor, panics: u32, uptime: Duration) -> Arc<AtomicU32> {
        let runs = Arc::new(AtomicU32::new(0));
        let counter = runs.clone();
        tokio::spawn(supervisor.run("rollouts", move || {
            let run = counter.fetch_add(1, Ordering::Relaxed);
            async move {
                sleep(uptime).await;
                assert!(run >= panics, "a bug");
                std::future::pending().await
            }
        }));
        runs
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_that_panics_is_restarted_and_fails_only_while_it_keeps_panicking() {
        for (panics, failing) in [(2, vec![]), (3, vec!["rollouts"])] {
            let supervisor = Supervisor::default();
            let runs = start(&supervisor, panics, Duration::ZERO);
            sleep(Duration::from_mins(1)).await;
            assert_eq!(runs.load(Ordering::Relaxed), panics + 1);
            assert_eq!(supervisor.failing(), failing);
            sleep(STABLE_UPTIME).await;
            assert!(supervisor.failing().is_empty());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn rare_panics_do_not_add_up() {
        let supervisor = Supervisor::default();
        let runs = start(&supervisor, u32::MAX, 2 * STABLE_UPTIME);
        while runs.load(Ordering::Relaxed) < 2 * MAX_PANICS {
            sleep(FIRST_RESTART_DELAY).await;
            assert!(supervisor.failing().is_empty());
        }
    }
}
