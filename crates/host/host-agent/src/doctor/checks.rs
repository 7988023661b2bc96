//! The doctor's checks, as pure functions of the gathered facts.

use host_drivers::docker::EngineInfo;
use host_proto::message::{Disk, UsedSubnet};
use reconcile::firewall::Subnet;

use super::{Facts, INGRESS_PORTS};

/// Free space below which the disk check warns.
const LOW_DISK_BYTES: u64 = 2 << 30;
const INSTALL: &str = "install Docker Engine from your distribution's or Docker's packages";

/// The result of one check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Check {
    /// What was checked.
    pub name: &'static str,
    /// What was found, or what is wrong.
    pub result: Result<String, Problem>,
}

/// Something that will not work.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// Whether it affects ordinary services, rather than one feature.
    pub is_fatal: bool,
    /// The cause and its effect.
    pub text: String,
    /// How to fix it; empty if `text` already says so.
    pub fix: String,
}

type Verdict = Result<String, Problem>;

fn failed(text: impl Into<String>, fix: impl Into<String>) -> Verdict {
    Err(Problem { is_fatal: true, text: text.into(), fix: fix.into() })
}

fn warning(text: impl Into<String>, fix: impl Into<String>) -> Verdict {
    Err(Problem { is_fatal: false, text: text.into(), fix: fix.into() })
}

pub(super) fn all(facts: &Facts) -> Vec<Check> {
    let mut all = vec![("docker", docker(&facts.engine))];
    if let Ok(engine) = &facts.engine {
        all.extend([("limits", limits(engine)), ("selinux", selinux(engine, facts))]);
    }
    let nft = match facts.has_nft {
        true => Ok("nft is installed".to_owned()),
        false => failed("nft is not in PATH, so no container is started", "install the nftables package"),
    };
    let firewall = match &facts.firewall {
        Err(cause) => warning(format!("could not check: {cause}"), "run the doctor again as root"),
        Ok(Some(hint)) => warning(format!("domains will not work here: {hint}"), ""),
        Ok(None) => Ok("neither ufw nor firewalld blocks ports 80 and 443".to_owned()),
    };
    all.extend([
        ("nftables", nft),
        ("addresses", addresses(facts.range, &facts.used_subnets)),
        ("firewall", firewall),
        ("ports", ports(&facts.used_ports)),
        ("disk", disk(&facts.disks)),
    ]);
    all.into_iter().map(|(name, result)| Check { name, result }).collect()
}

fn has_option(engine: &EngineInfo, name: &str) -> bool {
    engine.security_options.iter().any(|it| it.split(',').next() == Some(&format!("name={name}")))
}

fn docker(engine: &Result<EngineInfo, String>) -> Verdict {
    match engine {
        Err(error) => failed(error, format!("start Docker, name its socket with --docker, or {INSTALL}")),
        Ok(engine) if has_option(engine, "rootless") => failed(
            "Docker is rootless, so its networks are out of reach of service names, published ports and the mesh",
            "run Docker as root, and unset DOCKER_HOST or pass --docker /var/run/docker.sock",
        ),
        Ok(engine) if engine.facts.root_dir.starts_with("/var/snap/") => failed(
            "Docker is a snap, which cannot read the agent's secrets, configs, build contexts or registry certificate",
            format!("move your data out of it, remove the snap, and {INSTALL}"),
        ),
        Ok(engine) => Ok(format!("Docker {} answers", engine.facts.version)),
    }
}

fn limits(engine: &EngineInfo) -> Verdict {
    match engine.unsupported_limits.as_slice() {
        [] => Ok("memory, CPU and process limits are enforced".to_owned()),
        missing => warning(
            format!(
                "the kernel has no cgroup controller for {} limits, so they are not enforced",
                missing.join(" and ")
            ),
            match missing.contains(&"memory") {
                true => "add cgroup_enable=memory to the kernel command line and reboot",
                false => {
                    "boot a kernel with these controllers, or delegate them to this machine if it is a container"
                }
            },
        ),
    }
}

fn selinux(engine: &EngineInfo, facts: &Facts) -> Verdict {
    if !has_option(engine, "selinux") {
        return Ok("Docker does not confine containers with SELinux".to_owned());
    }
    let dirs = facts.mounted_dirs.each_ref().map(|it| it.display().to_string()).join(" ");
    warning(
        "Docker confines containers with SELinux, which in enforcing mode denies them their secrets and configs",
        format!(
            "start dockerd without --selinux-enabled, or run after each boot: chcon -R -t container_file_t {dirs}"
        ),
    )
}

/// The firewall rejects traffic from containers to the whole range, also to the parts that no project uses.
fn addresses(range: Subnet, used_subnets: &[UsedSubnet]) -> Verdict {
    let overlapping = used_subnets.iter().filter_map(|it| Some((it.block.parse::<Subnet>().ok()?, &it.name)));
    let narrowest = overlapping.filter(|(it, _)| it.overlaps(range)).max_by_key(|(it, _)| it.prefix());
    let fix = "start the server with a --network-range that your network does not use, and join with the same range";
    match narrowest {
        None => Ok(format!("no address or route overlaps the network range {range}")),
        Some((block, name)) if block.prefix() >= range.prefix() => failed(
            format!("{block} on {name} is inside the network range {range}, so containers cannot reach it"),
            fix,
        ),
        Some((block, name)) => warning(
            format!(
                "{block} on {name} covers the network range {range}; containers cannot reach machines in that range"
            ),
            format!("if there are any, {fix}"),
        ),
    }
}

fn ports(used: &[u16]) -> Verdict {
    let used: Vec<_> = INGRESS_PORTS.iter().filter(|it| used.contains(it)).map(u16::to_string).collect();
    match used.is_empty() {
        true => Ok("no other program listens on port 80 or 443".to_owned()),
        false => warning(
            format!(
                "another program listens on port {}, so this host cannot serve domains there",
                used.join(" and ")
            ),
            "find it with ss -ltnp and stop it, or serve domains from another host",
        ),
    }
}

fn disk(disks: &[Disk]) -> Verdict {
    let Some(least) = disks.iter().filter(|it| it.total_bytes > 0).min_by_key(|it| it.free_bytes) else {
        return warning("cannot measure free disk space", "check that /proc is mounted");
    };
    let text = format!("{} MiB of {} is free", least.free_bytes >> 20, least.mount);
    match least.free_bytes < LOW_DISK_BYTES {
        true => warning(text, "free some space or enlarge it; docker system df shows what Docker uses"),
        false => Ok(text),
    }
}
