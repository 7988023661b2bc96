//! Derives a container's specification from what its host was sent, apart from its networks and mounts.

use std::collections::BTreeMap;

use host_proto::desired as wire;
use host_proto::secret::Secret;
use hosting_model::service::{
    Check, ContainerSpec, EngineOverrides, ExtraHost, Health, HostAddress, Logging, Port, Pull, Resources,
    Restart, Security, Stop, Ulimit,
};

use super::Underivable;

/// The server adds these to every container.
const COMPOSE_LABELS: [&str; 3] =
    ["com.docker.compose.project", "com.docker.compose.service", "com.docker.compose.container-number"];

pub(super) fn derive(sent: &wire::ReplicaSpec, ports: &[Port]) -> Result<ContainerSpec, Underivable> {
    let mut labels = sent.labels.clone();
    labels.retain(|name, _| !COMPOSE_LABELS.contains(&name.as_str()));
    let limits = sent.resources.ulimits.iter();
    Ok(ContainerSpec {
        pull: match sent.image.pull {
            wire::Pull::Always => Pull::Always,
            wire::Pull::Never => Pull::Never,
            wire::Pull::Missing | wire::Pull::Unknown => Pull::Missing,
        },
        entrypoint: sent.entrypoint.clone(),
        command: sent.command.clone(),
        working_dir: sent.workdir.clone(),
        user: sent.user.clone(),
        hostname: sent.hostname.clone(),
        env: exposed(&sent.env),
        labels,
        extra_hosts: sent.extra_hosts.iter().filter_map(|entry| extra_host(entry)).collect(),
        health: health(&sent.health),
        resources: resources(&sent.resources),
        ulimits: limits
            .map(|(name, limit)| (name.clone(), Ulimit { soft: limit.soft, hard: limit.hard }))
            .collect(),
        restart: restart(sent.restart),
        wait_for_server: sent.wait_for_server,
        stop: Stop { signal: sent.stop.signal.clone(), grace_ms: sent.stop.grace_ms },
        logging: logging(sent.logging),
        security: security(&sent.security),
        init: sent.init,
        engine: engine(&sent.engine, ports),
        ..ContainerSpec::new(sent.image.reference.parse().map_err(|_| Underivable::Invalid("image"))?)
    })
}

fn exposed(values: &BTreeMap<String, Secret>) -> BTreeMap<String, String> {
    values.iter().map(|(name, value)| (name.clone(), value.expose().to_owned())).collect()
}

fn extra_host(entry: &str) -> Option<ExtraHost> {
    let (name, address) = entry.split_once(':')?;
    let address = address.parse().map_or(HostAddress::Gateway, HostAddress::Ip);
    Some(ExtraHost { name: name.to_owned(), address })
}

fn health(sent: &wire::Health) -> Option<Health> {
    let check = match &sent.check {
        wire::HealthCheck::None | wire::HealthCheck::Unknown => return None,
        wire::HealthCheck::Disabled => Check::None,
        // The first word is `CMD`.
        wire::HealthCheck::Exec { command } => {
            Check::Exec { command: command.iter().skip(1).cloned().collect() }
        }
        wire::HealthCheck::Http { path, port, expect } => {
            let mut headers = exposed(&sent.headers);
            let host_header = headers.remove("Host");
            Check::Http { port: *port, path: path.clone(), host_header, headers, expect: expect.clone() }
        }
        wire::HealthCheck::Tcp { port } => Check::Tcp { port: *port },
    };
    Some(Health {
        check,
        interval_ms: sent.interval_ms,
        timeout_ms: sent.timeout_ms,
        start_period_ms: sent.start_period_ms,
        retries: sent.retries,
        success_threshold: sent.success_threshold,
    })
}

fn resources(sent: &wire::Resources) -> Resources {
    Resources {
        cpu_millis: sent.cpu_millis,
        memory_bytes: sent.memory_bytes,
        memory_swap_bytes: sent.memory_swap_bytes,
        pids: sent.pids.and_then(|pids| u32::try_from(pids).ok()),
        shm_bytes: sent.shm_bytes,
    }
}

const fn restart(sent: wire::Restart) -> Restart {
    match sent.policy {
        wire::RestartPolicy::UnlessStopped | wire::RestartPolicy::Unknown => Restart::Always,
        wire::RestartPolicy::UnlessCompleted => Restart::UnlessCompleted,
        wire::RestartPolicy::OnFailure => Restart::OnFailure { max_retries: sent.max_retries },
        wire::RestartPolicy::No => Restart::Never,
    }
}

fn logging(sent: wire::Logging) -> Logging {
    let defaults = wire::Logging::default();
    Logging {
        max_size_bytes: (sent.max_size_bytes != defaults.max_size_bytes).then_some(sent.max_size_bytes),
        max_files: (sent.max_files != defaults.max_files).then_some(sent.max_files),
    }
}

fn security(sent: &wire::Security) -> Security {
    Security {
        cap_add: sent.cap_add.iter().cloned().collect(),
        cap_drop: sent.cap_drop.iter().cloned().collect(),
        read_only_root: sent.read_only_root,
        no_new_privileges: sent.no_new_privileges,
        sysctls: sent.sysctls.clone(),
    }
}

/// Published ports are exposed when a replica is sent, and so are left out.
fn engine(sent: &EngineOverrides, ports: &[Port]) -> EngineOverrides {
    let mut engine = sent.clone();
    let Some(serde_json::Value::Object(mut exposed)) = engine.config.remove("ExposedPorts") else {
        return engine;
    };
    for port in ports {
        exposed.remove(&format!("{}/{}", port.container, port.protocol));
    }
    if !exposed.is_empty() {
        engine.config.insert("ExposedPorts".to_owned(), exposed.into());
    }
    engine
}
