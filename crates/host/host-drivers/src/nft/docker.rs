//! Detects whether Docker's own firewall chains exist. A ruleset flush or reload removes them without the engine
//! noticing (docker/for-linux #1472).

use reconcile::firewall::BRIDGE_PREFIX;
use serde::Deserialize;
use tokio::process::Command;

use super::generation;
use super::program::{NftError, Program};

/// The table of Docker's nftables backend.
const TABLE: &str = "ip docker-bridges";

/// Whether Docker runs with `firewall-backend: nftables`.
pub fn docker_uses_nftables() -> bool {
    generation::has_table(TABLE)
}

/// State of Docker's firewall rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DockerFirewall {
    /// The chains exist.
    Present(Backend),
    /// The chains existed and have disappeared. Reported as `docker_firewall_missing`. An engine restart restores them.
    Missing,
    /// The chains were never observed: the engine is not running, writes no rules (`--iptables=false`), or lost them
    /// before this process started.
    NotSeen,
}

/// Docker's firewall backend.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Backend {
    /// iptables on top of nftables.
    IptablesNft,
    /// Legacy iptables.
    IptablesLegacy,
    /// Native nftables (Docker 29 and later).
    Nftables,
}

/// The last results, each with the ruleset generation at which it was observed.
#[derive(Debug, Default)]
pub(super) struct Cache {
    was_present: bool,
    last: Option<(u32, DockerFirewall)>,
    closed: Option<(u32, Vec<String>)>,
}

#[derive(Deserialize)]
struct Listing {
    nftables: Vec<Object>,
}

#[derive(Deserialize)]
struct Object {
    chain: Option<Chain>,
}

#[derive(Deserialize)]
struct Chain {
    table: String,
    name: String,
}

impl Cache {
    pub(super) async fn closed_bridges(&mut self, program: &Program) -> Result<Vec<String>, NftError> {
        let Some(current) = generation::current().ok().filter(|_| docker_uses_nftables()) else {
            return Ok(Vec::new());
        };
        if let Some((_, closed)) = self.closed.as_ref().filter(|(cached, _)| *cached == current) {
            return Ok(closed.clone());
        }
        let closed = parse_closed_bridges(&program.list(TABLE).await?.unwrap_or_default());
        self.closed = Some((current, closed.clone()));
        Ok(closed)
    }

    pub(super) async fn check(&mut self, program: &Program) -> Result<DockerFirewall, NftError> {
        let generation = generation::current().ok();
        if let (Some(current), Some((cached, state))) = (generation, self.last)
            && current == cached
        {
            return Ok(state);
        }
        let state = match find(program).await? {
            Some(backend) => DockerFirewall::Present(backend),
            None if self.was_present => DockerFirewall::Missing,
            None => DockerFirewall::NotSeen,
        };
        self.was_present |= matches!(state, DockerFirewall::Present(_));
        // Legacy rules do not advance the generation, so only results that do not depend on them are cached.
        let cacheable = matches!(state, DockerFirewall::Present(Backend::IptablesNft | Backend::Nftables));
        self.last = generation.filter(|_| cacheable).map(|generation| (generation, state));
        Ok(state)
    }
}

async fn find(program: &Program) -> Result<Option<Backend>, NftError> {
    // Chains of the iptables backend can remain after a switch.
    if docker_uses_nftables() {
        return Ok(Some(Backend::Nftables));
    }
    let listing = program.list_json(&["chains", "ip"]).await?;
    if let Some(backend) = detect_backend(&listing) {
        return Ok(Some(backend));
    }
    if !super::iptables::has_legacy_filter() {
        return Ok(None);
    }
    let listed = Command::new("iptables-legacy").args(["-w", "2", "-n", "-L", "DOCKER"]).output().await;
    let exists = listed.is_ok_and(|output| output.status.success());
    Ok(exists.then_some(Backend::IptablesLegacy))
}

fn parse_closed_bridges(listing: &str) -> Vec<String> {
    let chains = listing.split("chain ").filter_map(|it| it.strip_prefix("filter-forward-in__"));
    let closed = chains.filter(|it| it.starts_with(BRIDGE_PREFIX) && it.contains(" drop"));
    closed.filter_map(|it| it.split_whitespace().next()).map(str::to_owned).collect()
}

fn detect_backend(listing: &[u8]) -> Option<Backend> {
    let listing: Listing = serde_json::from_slice(listing).ok()?;
    listing.nftables.into_iter().filter_map(|object| object.chain).find_map(|chain| {
        match (chain.table.as_str(), chain.name.as_str()) {
            ("filter", "DOCKER" | "DOCKER-USER" | "DOCKER-FORWARD") => Some(Backend::IptablesNft),
            ("docker-bridges", _) => Some(Backend::Nftables),
            _ => None,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backend_is_detected_from_chain_names() {
        let detect = |table: &str, name: &str| {
            let chain = serde_json::json!({"family": "ip", "table": table, "name": name, "handle": 1});
            let listing = serde_json::json!({"nftables": [{"metainfo": {"version": "1"}}, {"chain": chain}]});
            detect_backend(listing.to_string().as_bytes())
        };
        assert_eq!(detect("filter", "DOCKER-USER"), Some(Backend::IptablesNft));
        assert_eq!(detect("docker-bridges", "filter-forward"), Some(Backend::Nftables));
        assert_eq!(detect("filter", "FORWARD"), None);
        assert_eq!(detect("nat", "DOCKER"), None);
        assert_eq!(detect_backend(b"{"), None);
    }
}
