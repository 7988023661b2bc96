//! Container options that are passed to the Engine API unchanged, and which of them need host access. The server and
//! the agent apply the same rule: a field needs host access unless it is known to affect only the container.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Fields of the create request that affect only the container.
const CONFINED_CONFIG: &[&str] =
    &["Domainname", "ExposedPorts", "Healthcheck", "OpenStdin", "Tty", "Volumes"];
/// Fields of `HostConfig` that affect only the container, whatever their value.
const CONFINED_HOST_CONFIG: &[&str] = &[
    "BlkioDeviceReadBps",
    "BlkioDeviceReadIOps",
    "BlkioDeviceWriteBps",
    "BlkioDeviceWriteIOps",
    "BlkioWeight",
    "BlkioWeightDevice",
    "CpuCount",
    "CpuPercent",
    "CpuPeriod",
    "CpuQuota",
    "CpuShares",
    "CpusetCpus",
    "Dns",
    "DnsOptions",
    "DnsSearch",
    "GroupAdd",
    "Isolation",
    "MemorySwap",
    "MemorySwappiness",
    "PidsLimit",
    "StorageOpt",
    "Tmpfs",
];
/// Capabilities that act only on the container's own namespaces, files and processes, including Docker's defaults.
const CONFINED_CAPABILITIES: &[&str] = &[
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "IPC_LOCK",
    "IPC_OWNER",
    "KILL",
    "LEASE",
    "LINUX_IMMUTABLE",
    "MKNOD",
    "NET_ADMIN",
    "NET_BIND_SERVICE",
    "NET_BROADCAST",
    "NET_RAW",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
    "SYS_NICE",
];
/// Fields of `HostConfig` whose value can be `service:NAME`.
pub const NAMESPACE_MODES: [&str; 3] = ["NetworkMode", "PidMode", "IpcMode"];

/// Fields of the Engine API's container create request, under the API's own names.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct EngineOverrides {
    /// Top-level fields, such as `Tty`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub config: BTreeMap<String, Value>,
    /// Fields of `HostConfig`, such as `CpuShares`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub host_config: BTreeMap<String, Value>,
    /// The image platform, such as `linux/amd64`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub platform: Option<String>,
}

impl EngineOverrides {
    /// Whether nothing is set.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// `host`, `none`, `service:NAME` or `container:NAME`. Such a container joins no project network.
    pub fn network_mode(&self) -> Option<&str> {
        self.host_config.get("NetworkMode")?.as_str()
    }

    /// The services whose namespaces the container joins.
    pub fn joined_services(&self) -> impl Iterator<Item = &str> {
        NAMESPACE_MODES
            .iter()
            .filter_map(|field| self.host_config.get(*field)?.as_str()?.strip_prefix("service:"))
    }

    /// Whether the container gains host access by joining a namespace of `service`, which has host access and the
    /// overrides `target`. A PID namespace exposes all of the target's access; other namespaces do so only if they are
    /// not private to the target.
    pub fn inherits_host_access(&self, service: &str, target: &Self) -> bool {
        NAMESPACE_MODES.iter().any(|field| {
            let joined = self.host_config.get(*field).and_then(|it| it.as_str()?.strip_prefix("service:"));
            let mode = target.host_config.get(*field).and_then(Value::as_str);
            let is_own = matches!(mode, None | Some("none" | "private" | "shareable"));
            joined == Some(service) && (*field == "PidMode" || !is_own)
        })
    }

    /// The options that need host access, named as in a Compose file.
    pub fn host_access(&self) -> Vec<String> {
        let config = self.config.iter().filter(|(field, _)| !CONFINED_CONFIG.contains(&field.as_str()));
        let host = self.host_config.iter().filter(|(field, value)| !is_confined(field, value));
        config.chain(host).map(|(field, value)| describe(field, value)).collect()
    }
}

fn is_confined(field: &str, value: &Value) -> bool {
    match field {
        "NetworkMode" => value.as_str().is_some_and(|mode| mode == "none" || mode.starts_with("service:")),
        "PidMode" | "IpcMode" | "CgroupnsMode" => value.as_str().is_some_and(|mode| {
            matches!(mode, "none" | "private" | "shareable") || mode.starts_with("service:")
        }),
        // Other drivers connect from the host's network or write to its sockets.
        "LogConfig" => matches!(value["Type"].as_str(), Some("none" | "local" | "json-file" | "journald")),
        "OomScoreAdj" => value.as_i64().is_some_and(|score| score >= 0),
        "Runtime" => value == "runc",
        // Container runtimes act on annotations in their own namespaces.
        "Annotations" => value.as_object().is_some_and(|map| {
            !map.keys().any(|key| {
                ["org.systemd.", "org.criu.", "run.oci.", "io.", "cdi."].iter().any(|it| key.starts_with(it))
            })
        }),
        _ => CONFINED_HOST_CONFIG.contains(&field),
    }
}

fn describe(field: &str, value: &Value) -> String {
    let key = compose_key(field);
    value.as_str().map_or_else(|| key.clone(), |value| format!("{key}: {value}"))
}

/// The name in a Compose file of a field of the Engine API.
pub fn compose_key(field: &str) -> String {
    let key = match field {
        "PidMode" => "pid",
        "IpcMode" => "ipc",
        "UTSMode" => "uts",
        "CgroupnsMode" => "cgroup",
        "DeviceRequests" => "gpus",
        "LogConfig" => "logging.driver",
        other => other,
    };
    let mut text = String::new();
    for letter in key.chars() {
        if letter.is_ascii_uppercase() && !text.is_empty() {
            text.push('_');
        }
        text.push(letter.to_ascii_lowercase());
    }
    text
}

/// The entries of `cap_add` that need host access, named as in a Compose file.
pub fn host_capabilities<'a>(added: impl IntoIterator<Item = &'a String>) -> Vec<String> {
    let reaches_host = |name: &&String| {
        let name = name.to_ascii_uppercase();
        !CONFINED_CAPABILITIES.contains(&name.strip_prefix("CAP_").unwrap_or(&name))
    };
    added.into_iter().filter(reaches_host).map(|name| format!("cap_add: {name}")).collect()
}

/// Whether a bind mount is a read-only mount of the host's time zone file, which needs no permission.
pub fn is_time_zone_mount(path: &str, read_only: bool) -> bool {
    read_only && matches!(path, "/etc/localtime" | "/etc/timezone")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn host_access_needs(overrides: Value) -> Vec<String> {
        serde_json::from_value::<EngineOverrides>(overrides).unwrap().host_access()
    }

    #[test]
    fn confined_options_need_no_host_access() {
        let host = json!({"CpuShares": 2, "NetworkMode": "service:vpn", "LogConfig": {"Type": "none"}});
        assert_eq!(host_access_needs(json!({"config": {"Tty": true}, "host_config": host})), [""; 0]);
    }

    #[test]
    fn unknown_and_unconfined_options_need_host_access() {
        let host =
            json!({"Binds": ["/:/x"], "NetworkMode": "private", "PidMode": "host", "Privileged": true});
        assert_eq!(
            host_access_needs(json!({"config": {"HostConfig": {}}, "host_config": host})),
            ["host_config", "binds", "network_mode: private", "pid: host", "privileged"]
        );
    }
}
