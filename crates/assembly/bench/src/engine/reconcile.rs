//! `muster bench reconcile`: an idle agent with 200 sleeping replicas. Measures the cost of its reconcile passes and
//! its engine requests, and checks that it writes nothing.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use tokio::time::sleep;

use super::EngineArgs;
use super::proxy::{Calls, Proxy};
use super::testbed::Testbed;
use crate::limits::Limits;
use crate::process::Process;
use crate::server::Server;

/// Timeout for starting all replicas.
const START_TIMEOUT: Duration = Duration::from_secs(600);
/// The agent stays busy after the last replica starts, so wait until it has been idle for this long.
const IDLE_PERIOD: Duration = Duration::from_secs(2);
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const LIST_CONTAINERS: &str = "GET /containers/json";
/// Requests made on every tenth pass.
const PERIODIC_CALLS: [&str; 2] = ["GET /networks", "GET /volumes"];

pub(super) async fn measure(args: &EngineArgs, replicas: u32, window: Duration) -> anyhow::Result<Limits> {
    let server = Server::muster(&std::env::current_exe()?, true)?;
    let socket = server.folder().join("engine.sock");
    let proxy = Proxy::start(&socket, args.docker.clone())?;
    let testbed = Testbed::start(server, socket).await?;
    let mut connection = testbed.connect().await?;
    let compose = format!(
        "services:\n  idle:\n    image: {}\n    command: [sleep, '1000000']\n    deploy: {{replicas: {replicas}}}\n",
        args.image
    );
    let id = testbed.deploy(&mut connection, &compose).await?;
    testbed.until_done(&mut connection, &id, START_TIMEOUT).await?;
    let [agent, _] = testbed.processes()?;
    agent.wait_until_idle(IDLE_PERIOD, IDLE_TIMEOUT).await?;
    let limits = watch(&testbed, &proxy, window).await?;
    testbed.leave().await?;
    Ok(limits)
}

async fn watch(testbed: &Testbed, proxy: &Proxy, window: Duration) -> anyhow::Result<Limits> {
    let [agent, netd] = testbed.processes()?;
    let (calls, files) = (proxy.calls(), files(testbed.folder())?);
    let before = [cpu_millis(agent)?, cpu_millis(netd)?];
    sleep(window).await;
    let after = [cpu_millis(agent)?, cpu_millis(netd)?];
    let calls = since(&calls, proxy.calls());
    let changed = changed(&files, &self::files(testbed.folder())?);
    let passes = calls.get(LIST_CONTAINERS).copied().unwrap_or(0);
    ensure!(passes > 0, "no pass within {} s", window.as_secs());
    Ok(limits(passes, [after[0] - before[0], after[1] - before[1]], &calls, &changed))
}

fn limits(passes: u64, cpu: [f64; 2], calls: &Calls, changed: &[PathBuf]) -> Limits {
    let count = |predicate: &dyn Fn(&str) -> bool| {
        calls.iter().filter(|(call, _)| predicate(call)).map(|(_, count)| *count).sum::<u64>() as f64
    };
    let per_pass = |total: f64| total / passes as f64;
    let mut limits = Limits::default();
    limits.record("passes", passes as f64);
    limits.record("CPU time of agent, netd and their children per pass, ms", per_pass(cpu[0] + cpu[1]));
    limits.record("netd alone, ms", per_pass(cpu[1]));
    limits.record_with_limit(
        "lists of containers per pass",
        per_pass(count(&|call| call == LIST_CONTAINERS)),
        1.0,
    );
    // Round up, because the window may start with such a pass.
    let max_periodic = 2.0 * (passes as f64 / 10.0).ceil();
    limits.record_with_limit(
        "lists of networks and volumes",
        count(&|call| PERIODIC_CALLS.contains(&call)),
        max_periodic,
    );
    let others =
        |call: &str| call != LIST_CONTAINERS && !PERIODIC_CALLS.contains(&call) && call.starts_with("GET ");
    limits.record_with_limit("other engine requests", count(&others), 0.0);
    limits.record_with_limit("writes to the engine", count(&|call| !call.starts_with("GET ")), 0.0);
    limits.record_with_limit("files written", changed.len() as f64, 0.0);
    for (call, count) in calls.iter().filter(|(call, _)| others(call) || !call.starts_with("GET ")) {
        limits.record(call, *count as f64);
    }
    for path in changed {
        limits.record(path.display().to_string(), 1.0);
    }
    limits
}

/// CPU time of a process and its exited children, in milliseconds.
fn cpu_millis(process: Process) -> anyhow::Result<f64> {
    Ok((process.cpu()? + process.cpu_of_children()?).as_secs_f64() * 1e3)
}

fn since(before: &Calls, mut now: Calls) -> Calls {
    for (call, count) in before {
        if let Some(later) = now.get_mut(call) {
            *later -= count;
        }
    }
    now.retain(|_, count| *count > 0);
    now
}

/// Every file except logs, with the metadata that changes when it is written or replaced.
fn files(folder: &Path) -> anyhow::Result<BTreeMap<PathBuf, (u64, i64, i64)>> {
    let mut found = BTreeMap::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).with_context(|| folder.display().to_string())? {
            let entry = entry?;
            let (path, meta) = (entry.path(), entry.metadata()?);
            if meta.is_dir() {
                folders.push(path);
            } else if path.extension().is_none_or(|extension| extension != "log") {
                found.insert(path, (meta.ino(), meta.ctime(), meta.ctime_nsec()));
            }
        }
    }
    Ok(found)
}

fn changed<T: PartialEq>(before: &BTreeMap<PathBuf, T>, after: &BTreeMap<PathBuf, T>) -> Vec<PathBuf> {
    let removed = before.keys().filter(|path| !after.contains_key(*path));
    let new =
        after.iter().filter(|(path, metadata)| before.get(*path) != Some(metadata)).map(|(path, _)| path);
    removed.chain(new).cloned().collect()
}
