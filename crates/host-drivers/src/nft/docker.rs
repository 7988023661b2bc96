//! Whether the engine's own chains are there. They vanish when somebody flushes or reloads all rules (docker/for-linux
//! #1472), and the engine does not notice.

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

/// How the engine's rules stand.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DockerFirewall {
    /// Its chains are there.
    Present(Backend),
    /// They were there and are gone: to be reported as `docker_firewall_missing`. A restart of the engine brings them
    /// back.
    Missing,
    /// They have not been seen: the engine does not run, does not write rules (`--iptables=false`), or lost them
    /// before this process began.
    NotSeen,
}

/// How the engine writes its rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Backend {
    /// By iptables over nftables.
    IptablesNft,
    /// By the iptables of old kernels.
    IptablesLegacy,
    /// By nftables directly (engines from 29 on can).
    Nftables,
}

/// What was seen last, and at which number of the kernel's.
#[derive(Debug, Default)]
pub(super) struct Cache {
    seen: bool,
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
        let Some(now) = generation::now().ok().filter(|_| docker_uses_nftables()) else {
            return Ok(Vec::new());
        };
        if let Some((_, closed)) = self.closed.as_ref().filter(|(then, _)| *then == now) {
            return Ok(closed.clone());
        }
        let closed = closed_in(&program.list(TABLE).await?.unwrap_or_default());
        self.closed = Some((now, closed.clone()));
        Ok(closed)
    }

    pub(super) async fn look(&mut self, program: &Program) -> Result<DockerFirewall, NftError> {
        let generation = generation::now().ok();
        if let (Some(now), Some((then, state))) = (generation, self.last)
            && now == then
        {
            return Ok(state);
        }
        let state = match find(program).await? {
            Some(backend) => DockerFirewall::Present(backend),
            None if self.seen => DockerFirewall::Missing,
            None => DockerFirewall::NotSeen,
        };
        self.seen |= matches!(state, DockerFirewall::Present(_));
        // Rules of the old kind do not raise the kernel's number: only what does not depend on them is kept.
        let kept = matches!(state, DockerFirewall::Present(Backend::IptablesNft | Backend::Nftables));
        self.last = generation.filter(|_| kept).map(|generation| (generation, state));
        Ok(state)
    }
}

async fn find(program: &Program) -> Result<Option<Backend>, NftError> {
    // Chains of the iptables backend can remain after a switch.
    if docker_uses_nftables() {
        return Ok(Some(Backend::Nftables));
    }
    let listing = program.list_json(&["chains", "ip"]).await?;
    if let Some(backend) = backend_in(&listing) {
        return Ok(Some(backend));
    }
    if !super::iptables::has_legacy_filter() {
        return Ok(None);
    }
    let listed = Command::new("iptables-legacy").args(["-w", "2", "-n", "-L", "DOCKER"]).output().await;
    let there = listed.is_ok_and(|output| output.status.success());
    Ok(there.then_some(Backend::IptablesLegacy))
}

fn closed_in(listing: &str) -> Vec<String> {
    let chains = listing.split("chain ").filter_map(|it| it.strip_prefix("filter-forward-in__"));
    let closed = chains.filter(|it| it.starts_with(BRIDGE_PREFIX) && it.contains(" drop"));
    closed.filter_map(|it| it.split_whitespace().next()).map(str::to_owned).collect()
}

fn backend_in(listing: &[u8]) -> Option<Backend> {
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
    fn the_engines_chains_are_known_by_name() {
        let of = |table: &str, name: &str| {
            let chain = serde_json::json!({"family": "ip", "table": table, "name": name, "handle": 1});
            let listing = serde_json::json!({"nftables": [{"metainfo": {"version": "1"}}, {"chain": chain}]});
            backend_in(listing.to_string().as_bytes())
        };
        assert_eq!(of("filter", "DOCKER-USER"), Some(Backend::IptablesNft));
        assert_eq!(of("docker-bridges", "filter-forward"), Some(Backend::Nftables));
        assert_eq!(of("filter", "FORWARD"), None);
        assert_eq!(of("nat", "DOCKER"), None);
        assert_eq!(backend_in(b"{"), None);
    }
}
