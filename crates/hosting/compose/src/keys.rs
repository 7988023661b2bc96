//! Compose keys that Muster does not support, each with the reason and an alternative. A key that is in no table and
//! read by no module is unknown.

/// How an unsupported key is handled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyPolicy {
    /// Fails with this error.
    Reject(&'static str),
    /// Ignored with this warning.
    Warn(&'static str),
    /// Ignored silently.
    Ignore,
}

use KeyPolicy::{Ignore, Reject, Warn};

type Table = &'static [(&'static str, KeyPolicy)];

const HOOK: &str = "lifecycle hooks are not supported; use the entrypoint or a one-shot service";
const MAC_ADDRESS: &str = "ignored: the engine assigns MAC addresses";
pub(super) const IPV4_ONLY: &str = "ignored: project networks are IPv4 only";

/// Unsupported service keys.
pub(super) const SERVICE: Table = &[
    ("attach", Ignore),
    ("credential_spec", Warn("ignored: it only applies to Windows containers")),
    ("develop", Warn("ignored: it only applies to `docker compose watch`")),
    ("external_links", Warn("ignored; use an external network to reach another project by name")),
    ("mac_address", Warn(MAC_ADDRESS)),
    ("models", Reject("models are not supported; run the model server as a service")),
    ("post_start", Reject(HOOK)),
    ("pre_start", Reject(HOOK)),
    ("pre_stop", Reject(HOOK)),
    ("provider", Reject("provider plugins are not supported; use a service with an image")),
    ("pull_refresh_after", Warn("ignored; use pull_policy: always")),
];

/// Top-level keys.
pub(super) const TOP: Table =
    &[("include", Ignore), ("models", Reject("models are not supported")), ("version", Ignore)];

/// Keys of `deploy:`.
pub(super) const DEPLOY: Table = &[
    ("labels", Warn("service labels are not stored; use the service's labels: for container labels")),
    ("rollback_config", Warn("a failed update keeps the old replicas, so there is nothing to roll back")),
];

/// Keys of `deploy.update_config:`.
pub(super) const UPDATE: Table = &[
    ("delay", Warn("each replica is updated as soon as the previous one is ready")),
    ("max_failure_ratio", Warn("the update stops at the first failed replica")),
];

/// Keys of `deploy.placement:`.
pub(super) const PLACEMENT: Table = &[
    ("max_replicas_per_node", Warn("ignored; use x-muster.placement.spread: host")),
    ("preferences", Warn("ignored; use x-muster.placement.spread")),
];

/// Keys of a top-level network.
pub(super) const NETWORK: Table = &[
    ("attachable", Ignore),
    ("enable_ipv6", Warn(IPV4_ONLY)),
    ("labels", Warn("ignored: networks have no labels")),
];

/// Keys of a network's `ipam` and of its pools.
pub(super) const IPAM: Table = &[
    ("aux_addresses", Warn("ignored: only the gateway and ipv4_address reserve addresses")),
    ("ip_range", Warn("ignored: addresses are assigned from the whole subnet")),
    ("options", Warn("ignored: the default IPAM driver has no options")),
];

/// Keys of a service's network.
pub(super) const ATTACHMENT: Table = &[
    ("driver_opts", Warn("ignored: endpoint options are not applied")),
    ("gw_priority", Warn("ignored: the engine chooses the default gateway")),
    ("interface_name", Warn("ignored: the engine names interfaces")),
    ("ipv6_address", Warn(IPV4_ONLY)),
    ("link_local_ips", Warn("ignored: link-local addresses are not assigned")),
    ("mac_address", Warn(MAC_ADDRESS)),
    ("priority", Warn("all networks are attached at once")),
];

/// Keys of a top-level volume.
pub(super) const VOLUME: Table = &[("labels", Warn("ignored: volumes have no labels"))];

/// Keys of a top-level secret or config, other than its source.
pub(super) const FILE: Table = &[
    ("driver", Reject("only applies to Swarm; use file: or set the secret with muster secrets set")),
    ("driver_opts", Reject("only applies to Swarm; remove it")),
    ("labels", Warn("labels are not stored")),
    ("template_driver", Reject("only applies to Swarm; remove it")),
];

/// Keys of a port's long form.
pub(super) const PORT: Table = &[("app_protocol", Ignore), ("mode", Ignore), ("name", Ignore)];

/// Keys of a volume's long form.
pub(super) const MOUNT: Table = &[("consistency", Ignore)];

/// Keys of a resource limit or reservation.
pub(super) const RESOURCES: Table = &[("generic_resources", Warn("ignored: it only applies to Swarm"))];

/// Supported service keys, for typo suggestions.
pub(super) const KNOWN_SERVICE_KEYS: [&str; 47] = [
    "build",
    "cap_add",
    "cap_drop",
    "command",
    "configs",
    "container_name",
    "cpus",
    "depends_on",
    "deploy",
    "entrypoint",
    "env_file",
    "environment",
    "extends",
    "extra_hosts",
    "healthcheck",
    "hostname",
    "image",
    "init",
    "label_file",
    "labels",
    "links",
    "logging",
    "mem_limit",
    "mem_reservation",
    "memswap_limit",
    "networks",
    "pids_limit",
    "ports",
    "profiles",
    "pull_policy",
    "read_only",
    "restart",
    "scale",
    "secrets",
    "security_opt",
    "shm_size",
    "stop_grace_period",
    "stop_signal",
    "sysctls",
    "tmpfs",
    "ulimits",
    "use_api_socket",
    "user",
    "volumes",
    "volumes_from",
    "working_dir",
    "x-muster",
];

/// Looks up the policy for an unsupported key.
pub(super) fn lookup(table: Table, key: &str) -> Option<KeyPolicy> {
    table.iter().find(|(name, _)| *name == key).map(|(_, policy)| *policy)
}

/// Returns the closest known key, for typo suggestions.
pub(super) fn similar<'k>(key: &str, known: impl IntoIterator<Item = &'k str>) -> Option<&'k str> {
    if key.len() > 40 {
        return None;
    }
    let allowed = if key.len() <= 4 { 1 } else { 2 };
    let distances = known.into_iter().map(|name| (strsim::levenshtein(key, name), name));
    distances.filter(|(distance, _)| *distance <= allowed).min().map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggests_key_for_typo() {
        let known = ["image", "ports", "environment", "init"];
        assert_eq!(similar("enviroment", known), Some("environment"));
        assert_eq!(similar("port", known), Some("ports"));
        assert_eq!(similar("imgae", known), Some("image"));
        assert_eq!(similar("zzz", known), None);
        assert_eq!(similar("", known), None);
    }
}
