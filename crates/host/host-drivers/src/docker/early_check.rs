//! Runs a container's own health check ahead of the engine. `reconcile::early_check` decides for which, and when.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bollard::models::ContainerConfig;
use bollard::query_parameters::InspectContainerOptions;
use futures_util::StreamExt as _;
use host_proto::stream::ExecOpen;
use reconcile::Actual;
use reconcile::early_check::{
    ContainerRun, EarlyCheck, EarlyChecks, Miss, is_listening, pass_lifetime, retry_delay,
};
use tokio::io::AsyncWriteExt as _;
use tokio::task::{AbortHandle, JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, timeout};

use super::Engine;
use super::errors::with_timeout;
use super::exec::Exec;
use crate::listeners;

const INSPECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The engine's default for both the interval and the timeout of a check.
const ENGINE_DEFAULT: Duration = Duration::from_secs(30);
const ENGINE_DEFAULT_START_INTERVAL: Duration = Duration::from_secs(5);
const ENGINE_DEFAULT_RETRIES: u32 = 3;

/// Runs the early checks of a host, and remembers those that have passed.
#[derive(Debug, Default)]
pub struct EarlyChecker {
    checks: EarlyChecks,
    tasks: JoinSet<Option<Event>>,
    /// The latest task of each run.
    handles: BTreeMap<ContainerRun, AbortHandle>,
}

#[derive(Debug)]
enum Event {
    Passed { run: ContainerRun, lifetime: Duration },
    Lapsed(ContainerRun),
}

impl EarlyChecker {
    /// Begins the checks that are due, and sets the health of the containers that have passed. `actual` must have the
    /// engine's own verdicts.
    pub fn update(&mut self, engine: &Arc<Engine>, actual: &mut Actual) {
        for check in self.checks.observe(actual) {
            let run = check.run.clone();
            self.handles.insert(run, self.tasks.spawn(run_until_passed(Arc::clone(engine), check)));
        }
        for (_, handle) in self.handles.extract_if(.., |run, _| !self.checks.is_undecided(run)) {
            handle.abort();
        }
        while let Some(ended) = self.tasks.try_join_next() {
            if let Ok(Some(event)) = ended {
                self.record(event);
            }
        }
        self.checks.apply(actual);
    }

    /// Waits until a container passes, or its pass lapses. Cancel safe.
    pub async fn changed(&mut self) {
        while let Some(ended) = self.tasks.join_next().await {
            if let Ok(Some(event)) = ended
                && self.record(event)
            {
                return;
            }
        }
        std::future::pending::<()>().await;
    }

    /// Returns whether it changes a container's health.
    fn record(&mut self, event: Event) -> bool {
        match event {
            Event::Passed { run, lifetime } => {
                if !self.checks.record_pass(&run) {
                    return false;
                }
                let lapse = Event::Lapsed(run.clone());
                let handle = self.tasks.spawn(async move {
                    sleep(lifetime).await;
                    Some(lapse)
                });
                self.handles.insert(run, handle);
                true
            }
            Event::Lapsed(run) => self.checks.record_lapse(&run),
        }
    }
}

/// A container's health check as the engine runs it, with what it inherits from the image.
#[derive(Debug, PartialEq, Eq)]
struct HealthCommand {
    argv: Vec<String>,
    /// The longest time between two of the engine's checks.
    interval: Duration,
    timeout: Duration,
    retries: u32,
}

impl HealthCommand {
    /// `None` if it has none.
    fn of(config: ContainerConfig) -> Option<Self> {
        let health = config.healthcheck?;
        let retries = health.retries.and_then(|retries| u32::try_from(retries).ok());
        let mut interval = duration(health.interval).unwrap_or(ENGINE_DEFAULT);
        // From Docker 25, a start period has an interval of its own.
        if duration(health.start_period).is_some() {
            interval = interval.max(duration(health.start_interval).unwrap_or(ENGINE_DEFAULT_START_INTERVAL));
        }
        let test = health.test?;
        let (kind, words) = test.split_first().filter(|(_, words)| !words.is_empty())?;
        let mut argv = match (kind.as_str(), config.shell) {
            ("CMD", _) => Vec::new(),
            ("CMD-SHELL", Some(shell)) if !shell.is_empty() => shell,
            ("CMD-SHELL", _) => vec!["/bin/sh".to_owned(), "-c".to_owned()],
            _ => return None,
        };
        argv.extend_from_slice(words);
        Some(Self {
            argv,
            interval,
            timeout: duration(health.timeout).unwrap_or(ENGINE_DEFAULT),
            retries: retries.filter(|retries| *retries > 0).unwrap_or(ENGINE_DEFAULT_RETRIES),
        })
    }
}

/// Zero means that it is not set.
fn duration(nanos: Option<i64>) -> Option<Duration> {
    u64::try_from(nanos?).ok().filter(|nanos| *nanos > 0).map(Duration::from_nanos)
}

/// Returns `None` once the verdict is left to the engine.
async fn run_until_passed(engine: Arc<Engine>, check: EarlyCheck) -> Option<Event> {
    let began = Instant::now();
    let call = engine.docker.inspect_container(&check.run.container_id, None::<InspectContainerOptions>);
    let found = with_timeout(INSPECT_TIMEOUT, "inspect", call).await.ok()?;
    let command = HealthCommand::of(found.config?).filter(|command| check.is_worthwhile(command.interval))?;
    let proven = match check.proven.clone() {
        Some(sibling) => Some(read_listeners(sibling).await?),
        None => None,
    };
    loop {
        let own = read_listeners(check.run.clone()).await?;
        let miss = if is_listening(&own, proven.as_ref()) {
            let code = timeout(command.timeout, exit_code(&engine, &check, command.argv.clone())).await;
            if matches!(code, Ok(Some(0))) {
                tracing::debug!("{} has passed its health check ahead of the engine", check.replica_id);
                let lifetime = pass_lifetime(command.interval, command.timeout, command.retries);
                return Some(Event::Passed { run: check.run, lifetime });
            }
            Miss::CheckFailed
        } else {
            Miss::PortClosed
        };
        sleep(retry_delay(miss, began.elapsed(), command.interval)?).await;
    }
}

/// `None` once the run has ended.
async fn read_listeners(run: ContainerRun) -> Option<BTreeSet<SocketAddr>> {
    spawn_blocking(move || listeners::of_container(run.pid, &run.container_id)).await.ok()?
}

async fn exit_code(engine: &Engine, check: &EarlyCheck, command: Vec<String>) -> Option<i32> {
    let open = ExecOpen {
        stream_id: 0,
        replica_id: check.replica_id.clone(),
        command,
        tty: None,
        env: BTreeMap::new(),
        user: None,
        workdir: None,
    };
    let Exec { mut input, mut output, process } = engine.exec(&check.run.container_id, &open).await.ok()?;
    // It may have exited already.
    let _ = input.shutdown().await;
    while output.next().await.is_some() {}
    process.exit_code().await.ok()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn command(config: Value) -> Option<HealthCommand> {
        HealthCommand::of(serde_json::from_value(config).unwrap())
    }

    #[test]
    fn command_is_the_one_that_the_engine_runs() {
        for (test, shell, expected) in [
            (json!(["CMD", "wget", "/"]), json!(["bash", "-c"]), Some("wget,/")),
            (json!(["CMD-SHELL", "a | b"]), Value::Null, Some("/bin/sh,-c,a | b")),
            (json!(["CMD-SHELL", "a | b"]), json!(["bash", "-c"]), Some("bash,-c,a | b")),
            (json!(["CMD"]), Value::Null, None),
            (json!(["NONE"]), Value::Null, None),
        ] {
            let found = command(json!({"Healthcheck": {"Test": test}, "Shell": shell}));
            assert_eq!(found.map(|found| found.argv.join(",")).as_deref(), expected);
        }
    }

    #[test]
    fn unset_values_are_the_engines_with_or_without_a_start_period() {
        for (nanos, seconds) in [(0, 1), (1_000_000_000, 5)] {
            let health = json!({"Test": ["CMD", "true"], "Interval": 1_000_000_000, "Timeout": 0, "StartPeriod": nanos});
            let found = command(json!({"Healthcheck": health})).unwrap();
            assert_eq!(
                (found.interval, found.timeout, found.retries),
                (Duration::from_secs(seconds), ENGINE_DEFAULT, 3)
            );
        }
    }
}
