//! The demo agent's health: three components based on live data from this machine, so that the console shows changes.

use std::collections::BTreeMap;

use opamp_proto::wire::ComponentHealth;

use super::agent::now_nanos;

/// The memory component is unhealthy below this percentage of free memory.
const LOW_MEMORY_PERCENT: u64 = 3;

/// The current health of the agent and its components.
pub(super) fn health(started_at: u64) -> ComponentHealth {
    let components: BTreeMap<String, ComponentHealth> = [
        ("input/load".to_owned(), component(started_at, load())),
        ("input/memory".to_owned(), component(started_at, memory())),
        ("output/demo".to_owned(), component(started_at, Ok("exports nothing".to_owned()))),
    ]
    .into_iter()
    // The inputs read /proc.
    .filter(|(name, _)| cfg!(target_os = "linux") || !name.starts_with("input/"))
    .collect();
    let unhealthy: Vec<&str> =
        components.iter().filter(|(_, part)| !part.healthy).map(|(name, _)| name.as_str()).collect();
    let status = if unhealthy.is_empty() {
        "all components running".to_owned()
    } else {
        format!("unhealthy: {}", unhealthy.join(", "))
    };
    ComponentHealth {
        component_health_map: components.clone(),
        ..component(started_at, if unhealthy.is_empty() { Ok(status) } else { Err(status) })
    }
}

/// A healthy component with a status, or an unhealthy one with an error.
fn component(started_at: u64, state: Result<String, String>) -> ComponentHealth {
    let (healthy, status, last_error) = match state {
        Ok(status) => (true, status, String::new()),
        Err(reason) => (false, "degraded".to_owned(), reason),
    };
    ComponentHealth {
        healthy,
        status,
        last_error,
        start_time_unix_nano: started_at,
        status_time_unix_nano: now_nanos(),
        ..Default::default()
    }
}

fn load() -> Result<String, String> {
    let text = read("/proc/loadavg")?;
    let load = text.split(' ').next().unwrap_or_default();
    Ok(format!("load {load}"))
}

fn memory() -> Result<String, String> {
    let text = read("/proc/meminfo")?;
    let field = |name: &str| {
        let line = text.lines().find(|line| line.starts_with(name))?;
        line.split_whitespace().nth(1)?.parse::<u64>().ok()
    };
    let (total, free) =
        field("MemTotal:").zip(field("MemAvailable:")).ok_or("/proc/meminfo has no totals")?;
    let percent = free * 100 / total.max(1);
    if percent < LOW_MEMORY_PERCENT {
        Err(format!("only {percent} % of memory is free"))
    } else {
        Ok(format!("{percent} % free"))
    }
}

fn read(path: &str) -> Result<String, String> {
    std::fs::read_to_string(path).map_err(|error| format!("{path}: {error}"))
}
