//! What Compose knows and Muster does not run, with the reason and what to do instead. A key that is in no table and
//! read by no module is not known at all.

/// What is said of a key that is not read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Said {
    /// The file is refused.
    Refused(&'static str),
    /// Nothing is lost by leaving it out; the text says so.
    Harmless(&'static str),
    /// Nothing needs to be said.
    Fine,
}

use Said::{Fine, Harmless, Refused};

type Table = &'static [(&'static str, Said)];

const HOOK: &str = "lifecycle hooks are not supported; use the entrypoint or a one-shot service";
const MAC_ADDRESS: &str = "ignored: the engine assigns MAC addresses";
pub(super) const IPV4_ONLY: &str = "ignored: project networks are IPv4 only";

/// Keys of a service that Muster does not run.
pub(super) const SERVICE: Table = &[
    ("attach", Fine),
    ("credential_spec", Harmless("ignored: it only applies to Windows containers")),
    ("develop", Harmless("ignored: it only applies to `docker compose watch`")),
    ("external_links", Harmless("ignored; use an external network to reach another project by name")),
    ("mac_address", Harmless(MAC_ADDRESS)),
    ("models", Refused("models are not supported; run the model server as a service")),
    ("post_start", Refused(HOOK)),
    ("pre_start", Refused(HOOK)),
    ("pre_stop", Refused(HOOK)),
    ("provider", Refused("provider plugins are not supported; use a service with an image")),
    ("pull_refresh_after", Harmless("ignored; use pull_policy: always")),
];

/// Keys at the top of a file.
pub(super) const TOP: Table =
    &[("include", Fine), ("models", Refused("models are not supported")), ("version", Fine)];

/// Keys of `deploy:`.
pub(super) const DEPLOY: Table = &[
    ("labels", Harmless("service labels are not stored; use the service's labels: for container labels")),
    ("rollback_config", Harmless("a failed update keeps the old replicas, so there is nothing to roll back")),
];

/// Keys of `deploy.update_config:`.
pub(super) const UPDATE: Table = &[
    ("delay", Harmless("each replica is updated as soon as the previous one is ready")),
    ("failure_action", Harmless("a failed update always stops and keeps the old replicas")),
    ("max_failure_ratio", Harmless("the update stops at the first failed replica")),
    ("monitor", Harmless("a replica is monitored until it is ready; set the timeout with x-muster.deadline")),
    ("parallelism", Harmless("replicas are updated one at a time")),
];

/// Keys of `deploy.placement:`.
pub(super) const PLACEMENT: Table = &[
    ("max_replicas_per_node", Harmless("ignored; use x-muster.placement.spread: host")),
    ("preferences", Harmless("ignored; use x-muster.placement.spread")),
];

/// Keys of a network at the top.
pub(super) const NETWORK: Table = &[
    ("attachable", Fine),
    ("enable_ipv6", Harmless(IPV4_ONLY)),
    ("labels", Harmless("ignored: networks have no labels")),
];

/// Keys of a network's `ipam` and of its pools.
pub(super) const IPAM: Table = &[
    ("aux_addresses", Harmless("ignored: only the gateway and ipv4_address reserve addresses")),
    ("ip_range", Harmless("ignored: addresses are assigned from the whole subnet")),
    ("options", Harmless("ignored: the default IPAM driver has no options")),
];

/// Keys of a service's network.
pub(super) const ATTACHMENT: Table = &[
    ("driver_opts", Harmless("ignored: endpoint options are not applied")),
    ("gw_priority", Harmless("ignored: the engine chooses the default gateway")),
    ("interface_name", Harmless("ignored: the engine names interfaces")),
    ("ipv6_address", Harmless(IPV4_ONLY)),
    ("link_local_ips", Harmless("ignored: link-local addresses are not assigned")),
    ("mac_address", Harmless(MAC_ADDRESS)),
    ("priority", Harmless("all networks are attached at once")),
];

/// Keys of a volume at the top.
pub(super) const VOLUME: Table = &[("labels", Harmless("ignored: volumes have no labels"))];

/// Keys of a secret or configuration at the top, beside what says where it is.
pub(super) const FILE: Table = &[
    ("driver", Refused("only applies to Swarm; use file: or set the secret with muster secrets set")),
    ("driver_opts", Refused("only applies to Swarm; remove it")),
    ("labels", Harmless("labels are not stored")),
    ("template_driver", Refused("only applies to Swarm; remove it")),
];

/// Keys of a port's long form.
pub(super) const PORT: Table = &[("app_protocol", Fine), ("mode", Fine), ("name", Fine)];

/// Keys of a volume's long form.
pub(super) const MOUNT: Table = &[("consistency", Fine)];

/// Keys of a limit of resources.
pub(super) const RESOURCES: Table = &[("generic_resources", Harmless("ignored: it only applies to Swarm"))];

/// Keys of a service that are read, for slips.
pub(super) const KNOWN: [&str; 47] = [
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

/// For a key that no table has and nothing reads.
pub(super) fn of(table: Table, key: &str) -> Option<Said> {
    table.iter().find(|(name, _)| *name == key).map(|(_, said)| *said)
}

/// The known key that a text is most likely meant to be.
pub(super) fn similar<'k>(key: &str, known: impl IntoIterator<Item = &'k str>) -> Option<&'k str> {
    if key.len() > 40 {
        return None;
    }
    let allowed = if key.len() <= 4 { 1 } else { 2 };
    let distances = known.into_iter().map(|name| (distance(key, name), name));
    distances.filter(|(distance, _)| *distance <= allowed).min().map(|(_, name)| name)
}

/// How many letters must be changed, added or left out.
fn distance(a: &str, b: &str) -> usize {
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.chars().enumerate() {
        let mut corner = row[0];
        row[0] = i + 1;
        for (j, y) in b.iter().enumerate() {
            let change = corner + usize::from(x != *y);
            corner = row[j + 1];
            row[j + 1] = change.min(row[j] + 1).min(corner + 1);
        }
    }
    row[b.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slip_is_recognised() {
        let known = ["image", "ports", "environment", "init"];
        assert_eq!(similar("enviroment", known), Some("environment"));
        assert_eq!(similar("port", known), Some("ports"));
        assert_eq!(similar("imgae", known), Some("image"));
        assert_eq!(similar("zzz", known), None);
        assert_eq!(similar("", known), None);
    }
}
