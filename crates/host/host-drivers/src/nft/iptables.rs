//! Our accept rules in the iptables filter table. An accept in our own table cannot override a drop in another, and
//! Docker (FORWARD) and ufw (FORWARD and INPUT) drop by default. Our table has filtered these packets already.

use super::generation;
use super::program::{NftError, Program};

/// Both directions of a translated connection, spelled as `iptables -S` prints them.
const FORWARDED: &[&str] = &[
    "-o mst+ -m conntrack --ctstate DNAT -m comment --comment muster -j ACCEPT",
    "-i mst+ -m conntrack --ctstate DNAT -m comment --comment muster -j ACCEPT",
];
/// DNS queries and connections to netd's proxy.
const LOCAL: &[&str] = &["-i mst+ -m comment --comment muster -j ACCEPT"];
/// The rules in DOCKER-USER stay ahead of Docker's drops after a restarted Docker reorders FORWARD. The same rules in
/// FORWARD cover packets that leave DOCKER-USER through an operator's RETURN, and engines without that chain.
const CHAINS: &Chains = &[("DOCKER-USER", FORWARDED), ("FORWARD", FORWARDED), ("INPUT", LOCAL)];

const FROM_MESH: &str = "-i mst-mesh -m comment --comment muster -j ACCEPT";
const MESH_FORWARDED: &[&str] =
    &[FORWARDED[0], FORWARDED[1], FROM_MESH, "-o mst-mesh -m comment --comment muster -j ACCEPT"];
/// [`CHAINS`] for a host with peers.
const MESH_CHAINS: &Chains = &[
    ("DOCKER-USER", MESH_FORWARDED),
    ("FORWARD", MESH_FORWARDED),
    ("INPUT", &[LOCAL[0], "-p udp -m udp --dport 5050 -m comment --comment muster -j ACCEPT"]),
];
/// Docker 28 drops packets for containers in the raw table. Its option for trusted interfaces cannot be added to a
/// network that exists, so this rule goes first instead.
const RAW_CHAINS: &Chains = &[("PREROUTING", &[FROM_MESH])];

type Chains = [(&'static str, &'static [&'static str])];

/// Keeps the rules in place, in each iptables backend that is in use.
#[derive(Debug, Default)]
pub struct Iptables {
    /// The nftables generation at which the rules were last found in place.
    verified_generation: Option<u32>,
    docker_intact: bool,
    mesh: bool,
}

impl Iptables {
    /// Sets whether [`Iptables::ensure`] also admits the mesh.
    pub fn set_mesh(&mut self, mesh: bool) {
        if std::mem::replace(&mut self.mesh, mesh) != mesh {
            self.verified_generation = None;
        }
    }

    /// Adds the rules that are missing or misplaced. Runs no process while the kernel's ruleset is unchanged.
    ///
    /// # Errors
    /// When iptables is installed and fails.
    pub async fn ensure(&mut self) -> Result<(), NftError> {
        // Legacy rules do not advance the generation.
        let generation = generation::current().ok().filter(|_| !has_legacy_filter());
        if generation.is_some() && generation == self.verified_generation {
            return Ok(());
        }
        let mut intact = false;
        for program in programs() {
            let Some(filter) = list(program, "filter").await? else { continue };
            let chains = if self.mesh { MESH_CHAINS } else { CHAINS };
            restore(program, "filter", &edits(&filter, chains, true)).await?;
            if self.mesh {
                edit_raw(program, true).await?;
            }
            if rules(&filter, "FORWARD").any(|rule| rule.contains("-j DOCKER")) {
                let nat = list(program, "nat").await?.unwrap_or_default();
                intact |= rules(&nat, "POSTROUTING").any(|rule| rule.contains("! -o mst"));
            }
        }
        self.verified_generation = generation;
        self.docker_intact = intact;
        Ok(())
    }

    /// Records that `generation` came from a write to our own table, which leaves these rules as they were.
    pub fn skip_own_write(&mut self, generation: Option<u32>) {
        if self.verified_generation.map(|verified| verified.wrapping_add(1)) == generation {
            self.verified_generation = generation;
        }
    }

    /// Whether the last [`Iptables::ensure`] saw Docker's forwarding rules and its masquerading for our networks.
    pub fn docker_intact(&self) -> bool {
        self.docker_intact
    }

    /// Removes the rules when the host leaves.
    ///
    /// # Errors
    /// Fails if iptables is installed and returns an error.
    pub async fn remove() -> Result<(), NftError> {
        for program in programs() {
            if let Some(filter) = list(program, "filter").await? {
                restore(program, "filter", &edits(&filter, CHAINS, false)).await?;
                edit_raw(program, false).await?;
            }
        }
        Ok(())
    }
}

/// Whether the legacy backend is in use. Running `iptables-legacy` to find out would create its table.
pub(super) fn has_legacy_filter() -> bool {
    std::fs::read_to_string("/proc/thread-self/net/ip_tables_names")
        .is_ok_and(|names| names.contains("filter"))
}

fn programs() -> &'static [&'static str] {
    if has_legacy_filter() { &["iptables", "iptables-legacy"] } else { &["iptables"] }
}

/// The rules of a table; `None` when the program is not installed.
async fn list(program: &str, table: &str) -> Result<Option<String>, NftError> {
    match Program::new([program]).output(&["-w", "5", "-t", table, "-S"], "").await {
        Err(NftError::Start { source, .. }) if source.kind() == std::io::ErrorKind::NotFound => Ok(None),
        listed => listed.map(Some),
    }
}

/// A kernel without the raw table has none of Docker's rules there either.
async fn edit_raw(program: &str, install: bool) -> Result<(), NftError> {
    let Ok(Some(raw)) = list(program, "raw").await else { return Ok(()) };
    restore(program, "raw", &edits(&raw, RAW_CHAINS, install)).await
}

async fn restore(program: &str, table: &str, edits: &[String]) -> Result<(), NftError> {
    if !edits.is_empty() {
        let batch = format!("*{table}\n{}\nCOMMIT\n", edits.join("\n"));
        Program::new([format!("{program}-restore")]).output(&["-w", "5", "--noflush"], &batch).await?;
    }
    Ok(())
}

fn rules<'a>(listing: &'a str, chain: &str) -> impl Iterator<Item = &'a str> {
    let prefix = format!("-A {chain} ");
    listing.lines().filter_map(move |line| line.strip_prefix(&prefix))
}

/// The commands that put our rules in place, or remove them. Forwarding rules come after the operator's rules in
/// DOCKER-USER, so those restrict our published ports as they restrict Docker's.
fn edits(listing: &str, chains: &Chains, install: bool) -> Vec<String> {
    let mut edits = Vec::new();
    for &(chain, managed_rules) in chains {
        let all: Vec<&str> = rules(listing, chain).collect();
        let (present, others): (Vec<&str>, Vec<&str>) =
            all.iter().partition(|rule| rule.ends_with("--comment muster -j ACCEPT"));
        let find = |rule: &str| others.iter().position(|other| *other == rule);
        // While Docker 28 starts, its drop rules precede DOCKER-USER. It moves that jump back only when it is ready.
        let preceding_docker_jump =
            find("-j DOCKER-FORWARD").filter(|at| install && Some(*at) < find("-j DOCKER-USER"));
        let position = match chain {
            "DOCKER-USER" if !listing.lines().any(|line| line == "-N DOCKER-USER") => continue,
            "DOCKER-USER" => find("-j RETURN").unwrap_or(others.len()),
            "FORWARD" => preceding_docker_jump.or(find("-j DOCKER-USER")).map_or(0, |jump| jump + 1),
            _ => all.iter().position(|rule| managed_rules.contains(rule)).unwrap_or(0),
        };
        if install
            && preceding_docker_jump.is_none()
            && present == managed_rules
            && all[position..].starts_with(managed_rules)
        {
            continue;
        }
        edits.extend(present.iter().map(|rule| format!("-D {chain} {rule}")));
        if preceding_docker_jump.is_some() {
            edits.push(format!("-D {chain} -j DOCKER-USER"));
            edits.push(format!("-I {chain} {position} -j DOCKER-USER"));
        }
        if install {
            edits.extend(
                managed_rules.iter().zip(position + 1..).map(|(rule, at)| format!("-I {chain} {at} {rule}")),
            );
        }
    }
    edits
}

#[cfg(test)]
mod tests {
    use super::*;

    fn edit_prefixes(listing: &str, install: bool) -> Vec<String> {
        edits(listing, CHAINS, install)
            .iter()
            .map(|edit| edit.split(" mst+").next().unwrap().to_owned())
            .collect()
    }

    #[test]
    fn rules_are_listed_again_after_any_write_but_our_own() {
        for (verified, written, expected) in [
            (Some(7), Some(8), Some(8)),
            (Some(7), Some(9), Some(7)),
            (Some(7), None, Some(7)),
            (None, Some(8), None),
        ] {
            let mut iptables = Iptables { verified_generation: verified, ..Iptables::default() };
            iptables.skip_own_write(written);
            assert_eq!(iptables.verified_generation, expected);
        }
    }

    #[test]
    fn rules_go_after_the_operators_and_before_dockers() {
        let listing = "-N DOCKER-USER\n-A FORWARD -j DOCKER-USER\n-A FORWARD -j DOCKER-FORWARD\n\
                       -A DOCKER-USER -s 192.0.2.0/24 -j DROP\n-A DOCKER-USER -j RETURN\n";
        assert_eq!(
            edit_prefixes(listing, true),
            [
                "-I DOCKER-USER 2 -o",
                "-I DOCKER-USER 3 -i",
                "-I FORWARD 2 -o",
                "-I FORWARD 3 -i",
                "-I INPUT 1 -i"
            ]
        );
    }

    #[test]
    fn docker_user_is_moved_ahead_of_a_starting_engines_rules() {
        let listing = format!(
            "-A FORWARD -j other\n-A FORWARD -j DOCKER-FORWARD\n-A FORWARD -j DOCKER-USER\n\
             -A FORWARD {}\n-A FORWARD {}\n-A INPUT {}\n",
            FORWARDED[0], FORWARDED[1], LOCAL[0]
        );
        assert_eq!(
            edit_prefixes(&listing, true),
            [
                "-D FORWARD -o",
                "-D FORWARD -i",
                "-D FORWARD -j DOCKER-USER",
                "-I FORWARD 2 -j DOCKER-USER",
                "-I FORWARD 3 -o",
                "-I FORWARD 4 -i"
            ]
        );
        assert_eq!(edit_prefixes(&listing, false), ["-D FORWARD -o", "-D FORWARD -i", "-D INPUT -i"]);
    }

    #[test]
    fn rules_are_left_in_place_moved_when_displaced_and_removed_on_leave() {
        let managed_rules =
            format!("-A FORWARD {}\n-A FORWARD {}\n-A INPUT {}\n", FORWARDED[0], FORWARDED[1], LOCAL[0]);
        assert_eq!(edit_prefixes(&managed_rules, true), [""; 0]);
        assert_eq!(edit_prefixes(&managed_rules, false), ["-D FORWARD -o", "-D FORWARD -i", "-D INPUT -i"]);
        assert_eq!(
            edit_prefixes(&format!("-A FORWARD -j DOCKER-FORWARD\n{managed_rules}"), true),
            ["-D FORWARD -o", "-D FORWARD -i", "-I FORWARD 1 -o", "-I FORWARD 2 -i"]
        );
    }
}
