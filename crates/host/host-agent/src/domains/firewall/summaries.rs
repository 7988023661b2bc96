//! Parses the output of `ufw status verbose` and `firewall-cmd --list-all`.

use host_proto::message::HostFirewall;

/// Name prefixes of the interfaces that only the members of a private network reach.
const VPN_INTERFACES: [&str; 7] = ["tailscale", "wg", "tun", "tap", "zt", "nebula", "wt"];
/// Name prefixes of the interfaces that no visitor arrives on.
const INTERNAL_INTERFACES: [&str; 4] = ["lo", "docker", "br-", "mst"];

/// What the firewalls' commands print. One that fails is no evidence, and leaves its text empty.
#[derive(Default)]
pub(super) struct Summaries {
    pub(super) ufw: String,
    pub(super) firewalld: String,
}

impl Summaries {
    /// A port that is open to some sources, such as a CDN or an office, is restricted on purpose.
    pub(super) fn blocker(&self, port: u16) -> Option<HostFirewall> {
        let is_restricted =
            self.ufw.lines().find_map(|line| ufw_rule(line, port)) == Some(UfwRule::AllowsSome);
        if ufw_blocks(&self.ufw, port) && !is_restricted {
            return Some(HostFirewall::Ufw);
        }
        let zones: Vec<&str> = self.firewalld.split("\n\n").filter(|zone| faces_visitors(zone)).collect();
        // Rich rules are not interpreted, so any that accepts may be for this port.
        let is_closed = |zone: &&str| firewalld_blocks(zone, port) && !zone.contains(" accept");
        (!zones.is_empty() && zones.iter().all(is_closed)).then_some(HostFirewall::Firewalld)
    }
}

/// Whether a firewalld zone is in use, other than for the bridges of containers and the mesh.
fn faces_visitors(zone: &str) -> bool {
    let title = zone.trim_start().lines().next().unwrap_or_default();
    title.ends_with("active)") && !["docker ", "trusted "].iter().any(|name| title.starts_with(name))
}

pub(super) fn hint(ufw: &str, firewalld: &str, ports: [u16; 2]) -> Option<String> {
    let blocked_ports = |blocks: fn(&str, u16) -> bool, summary| {
        let blocked: Vec<_> = ports.iter().filter(|it| blocks(summary, **it)).map(u16::to_string).collect();
        (!blocked.is_empty()).then(|| blocked.join(","))
    };
    if let Some(ports) = blocked_ports(ufw_blocks, ufw) {
        return Some(format!("ufw on the ingress host blocks port {ports}; run `ufw allow {ports}/tcp`"));
    }
    let ports = blocked_ports(firewalld_blocks, firewalld)?;
    let add: Vec<_> = ports.split(',').map(|port| format!("--add-port={port}/tcp")).collect();
    Some(format!(
        "firewalld on the ingress host blocks port {ports}; run `firewall-cmd --permanent {}` and reload it",
        add.join(" ")
    ))
}

/// Whether a port specification such as `80`, `80,443/tcp` or `1-99/tcp` includes a TCP port.
fn includes(port_spec: &str, port: u16) -> bool {
    port_spec.trim_end_matches("/tcp").split(',').any(|range| {
        let (low, high) = range.split_once([':', '-']).unwrap_or((range, range));
        !port_spec.ends_with("/udp")
            && matches!((low.parse(), high.parse()), (Ok(low), Ok(high)) if (low..=high).contains(&port))
    })
}

/// What a rule does to the visitors of a port.
#[derive(PartialEq)]
enum UfwRule {
    AllowsAll,
    AllowsSome,
    DeniesAll,
}

/// Whether a rule's `To` column includes a TCP port. `Anywhere` or an address by itself stands for every port.
fn ufw_covers(to: &str, port: u16) -> bool {
    let target = to.replace("(v6)", "");
    let target = target.trim().trim_end_matches("/tcp");
    let is_address = target.contains('.') && target.chars().all(|c| c.is_ascii_digit() || "./".contains(c));
    target == "Anywhere" || is_address || to.split(' ').any(|port_spec| includes(port_spec, port))
}

/// Reads a line of `ufw status verbose`; `None` if it decides nothing for the port.
fn ufw_rule(line: &str, port: u16) -> Option<UfwRule> {
    let (head, from) = line.split_once(" IN ")?;
    let (to, action) = head.rsplit_once(' ')?;
    let (to, interface) = to.split_once(" on ").unwrap_or((to, ""));
    let is_on = |prefixes: &[&str]| prefixes.iter().any(|prefix| interface.starts_with(prefix));
    if !ufw_covers(to, port) || is_on(&INTERNAL_INTERFACES) {
        return None;
    }
    let allows = !matches!(action, "DENY" | "REJECT");
    if !from.trim_start().starts_with("Anywhere") || is_on(&VPN_INTERFACES) {
        return allows.then_some(UfwRule::AllowsSome);
    }
    if line.contains("(v6)") {
        return None;
    }
    if allows {
        return Some(UfwRule::AllowsAll);
    }
    // Visitors may arrive on another interface or address than the one that is closed.
    (interface.is_empty() && !to.contains('.')).then_some(UfwRule::DeniesAll)
}

/// The first rule for the port and all sources decides, and otherwise the default.
fn ufw_blocks(status: &str, port: u16) -> bool {
    let rule = |line: &str| match ufw_rule(line, port)? {
        UfwRule::AllowsAll => Some(false),
        UfwRule::AllowsSome => None,
        UfwRule::DeniesAll => Some(true),
    };
    status.contains("Status: active")
        && status.lines().find_map(rule).unwrap_or_else(|| !status.contains("allow (incoming)"))
}

fn firewalld_blocks(zone: &str, port: u16) -> bool {
    let values =
        |name: &str| zone.lines().find_map(|it| it.trim().strip_prefix(name)).unwrap_or_default().split(' ');
    values("target:").any(|it| matches!(it, "default" | "DROP" | "REJECT" | "%%REJECT%%"))
        && !values("services:").any(|it| matches!((it, port), ("http", 80) | ("https", 443)))
        && !values("ports:").any(|it| includes(it, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    const UFW: &str = "Status: active\nDefault: deny (incoming), allow (outgoing), deny (routed)\n\n\
        To                         Action      From\n22/tcp                     LIMIT IN    Anywhere\n";

    #[test]
    fn ufw_hint_lists_the_blocked_ports() {
        let hint = |rules: &str| hint(&format!("{UFW}{rules}"), "", [80, 443]).unwrap_or_default();
        assert!(hint("").ends_with("blocks port 80,443; run `ufw allow 80,443/tcp`"));
        assert!(
            hint("443  ALLOW IN  Anywhere\n80/tcp  ALLOW IN  10.0.0.0/8\n80/udp  ALLOW IN  Anywhere")
                .contains("port 80;")
        );
        assert!(hint("443/tcp  DENY IN  Anywhere\n1:999/tcp  ALLOW IN  Anywhere").contains("port 443;"));
        assert_eq!(hint("80,443/tcp (WWW Full)  ALLOW IN  Anywhere"), "");
        assert!(
            !ufw_blocks("Status: inactive\n", 80) && !ufw_blocks(&UFW.replace("deny (in", "allow (in"), 80)
        );
    }

    #[test]
    fn a_port_is_reported_as_blocked_only_if_no_source_may_reach_it() {
        let ufw =
            |rules: &str| Summaries { ufw: format!("{UFW}{rules}"), ..Summaries::default() }.blocker(443);
        assert_eq!(ufw("80/tcp  ALLOW IN  Anywhere"), Some(HostFirewall::Ufw));
        assert_eq!(ufw("443/tcp  ALLOW IN  Anywhere"), None);
        assert_eq!(ufw("80,443/tcp  ALLOW IN  192.0.2.0/24"), None);
        let firewalld = |public: &str| {
            let others = "docker (active)\n  target: ACCEPT\n\nhome\n  target: default\n  services: https";
            let firewalld = format!("{others}\n\npublic (default, active)\n  target: default\n  {public}\n");
            Summaries { firewalld, ..Summaries::default() }.blocker(443)
        };
        assert_eq!(firewalld("services: ssh"), Some(HostFirewall::Firewalld));
        assert_eq!(firewalld("services: https"), None);
        assert_eq!(firewalld("rich rules:\n\trule source ipset=\"cdn\" service name=\"https\" accept"), None);
        assert_eq!(Summaries::default().blocker(443), None);
    }

    #[test]
    fn a_ufw_rule_for_a_network_or_a_vpn_restricts_a_port_without_opening_it() {
        for (rules, is_public, alerts) in [
            ("Anywhere on tailscale0  ALLOW IN  Anywhere", false, false),
            ("Anywhere  ALLOW IN  10.0.0.0/24", false, false),
            ("10.0.0.5/tcp  LIMIT IN  10.0.0.0/24/tcp", false, false),
            ("443/tcp on eth0  ALLOW IN  Anywhere", true, false),
            ("Anywhere on eth1  DENY IN  Anywhere\n443  ALLOW IN  Anywhere", true, false),
            ("Anywhere on docker0  ALLOW IN  Anywhere", false, true),
            ("22 on tailscale0  ALLOW IN  Anywhere", false, true),
            ("10.0.0.5 22/tcp  ALLOW IN  10.0.0.0/24", false, true),
            ("443  DENY IN  Anywhere\nAnywhere  ALLOW IN  10.0.0.0/24", false, true),
        ] {
            let summaries = Summaries { ufw: format!("{UFW}{rules}"), ..Summaries::default() };
            assert_eq!(hint(&summaries.ufw, "", [443, 443]).is_none(), is_public, "{rules}");
            assert_eq!(summaries.blocker(443).is_some(), alerts, "{rules}");
        }
    }

    #[test]
    fn firewalld_hint_lists_the_blocked_ports() {
        let zone = |target, services, ports| {
            let zone =
                format!("public (active)\n  target: {target}\n  services: {services}\n  ports: {ports}\n");
            hint("", &zone, [80, 443]).unwrap_or_default()
        };
        assert!(zone("default", "ssh https", "").contains("--permanent --add-port=80/tcp`"));
        assert_eq!(zone("default", "http", "400-500/tcp") + &zone("ACCEPT", "", ""), "");
        assert_eq!(hint("", "", [80, 443]), None);
    }
}
