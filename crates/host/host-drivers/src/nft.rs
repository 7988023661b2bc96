//! Manages our nftables table through `nft`. The table is replaced atomically and verified on every reconcile pass
//! (R48). Outside it, only the accept rules in `iptables` are written.
//!
//! The kernel increments a generation number on every ruleset change. While it equals the generation after our last
//! write, no listing or subprocess is needed.

mod conntrack;
mod docker;
mod generation;
mod iptables;
mod netlink;
mod program;

use std::io;

use reconcile::firewall::{Ruleset, TABLE};
use sha2::{Digest, Sha256};

pub use conntrack::{UdpRoutes, addresses_with_clients, delete_closed_connections};
pub use docker::{Backend, DockerFirewall, docker_uses_nftables};
pub use generation::has_table;
pub use iptables::Iptables;
pub use program::{NftError, Program};

/// Maximum number of attempts to apply the table when concurrent ruleset changes make the listing unreliable.
const MAX_ATTEMPTS: u32 = 5;

/// Owns the table and remembers what it last applied. One per host.
#[derive(Debug)]
pub struct Nft {
    program: Program,
    applied: Option<Applied>,
    docker: docker::Cache,
}

#[derive(Debug)]
struct Applied {
    ruleset: Ruleset,
    /// SHA-256 of nft's listing of the table, which differs from its input.
    listing: [u8; 32],
    /// Ruleset generation at which the listing was last verified.
    generation: Option<u32>,
}

/// Outcome of `ensure`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EnsureOutcome {
    /// The table was already up to date.
    InPlace,
    /// The table was applied because the ruleset changed, or for the first time since startup.
    Applied,
    /// The table was modified or deleted externally and has been restored. Callers should report this.
    Restored(Drift),
}

/// How the table drifted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Drift {
    /// It was deleted, for example by `nft flush ruleset`.
    Missing,
    /// Its contents were modified.
    Altered,
}

impl Nft {
    /// Creates a manager with no cached state, so the first `ensure` always applies.
    pub fn new(program: Program) -> Self {
        Self { program, applied: None, docker: docker::Cache::default() }
    }

    pub const fn program(&self) -> &Program {
        &self.program
    }

    /// Applies the table unless it is up to date. Costs one netlink query if no rules changed, one listing if any did,
    /// and two nft processes if the table must be written.
    ///
    /// # Errors
    /// Fails if nft cannot be run or returns an error. The kernel's ruleset is then unchanged.
    pub async fn ensure(&mut self, desired: &Ruleset) -> Result<EnsureOutcome, NftError> {
        let outcome = match &mut self.applied {
            Some(applied) if applied.ruleset == *desired => {
                let generation = generation::current().ok();
                if generation.is_some() && applied.generation == generation {
                    return Ok(EnsureOutcome::InPlace);
                }
                match self.program.list(TABLE).await? {
                    Some(listing) if digest(&listing) == applied.listing => {
                        // The generation was read before the listing, so a change in between is caught on the next
                        // pass.
                        applied.generation = generation;
                        return Ok(EnsureOutcome::InPlace);
                    }
                    Some(_) => EnsureOutcome::Restored(Drift::Altered),
                    None => EnsureOutcome::Restored(Drift::Missing),
                }
            }
            _ => EnsureOutcome::Applied,
        };
        self.applied = None;
        self.applied = Some(self.apply(desired).await?);
        Ok(outcome)
    }

    /// The generation at which the table was last known to be in place. After [`EnsureOutcome::Applied`], it is the one
    /// that this write produced, and `None` if something else wrote meanwhile.
    pub fn generation(&self) -> Option<u32> {
        self.applied.as_ref()?.generation
    }

    /// Deletes the table when the host leaves.
    ///
    /// # Errors
    /// Fails if nft cannot be run or returns an error.
    pub async fn remove(&mut self) -> Result<(), NftError> {
        self.applied = None;
        self.program.apply(&format!("table {TABLE}\ndelete table {TABLE}\n")).await
    }

    /// Checks whether Docker's own chains exist. Without them, containers have no outbound access and ports that Docker
    /// publishes do not work. Only an engine restart restores them, which is left to the operator (R48).
    ///
    /// # Errors
    /// Fails if nft cannot be run or returns an error.
    pub async fn docker_firewall(&mut self) -> Result<DockerFirewall, NftError> {
        self.docker.check(&self.program).await
    }

    /// Returns our bridges for which Docker's nftables backend drops forwarded packets. Our rules cannot override that.
    ///
    /// # Errors
    /// Fails if nft cannot be run or returns an error.
    pub async fn bridges_closed_by_docker(&mut self) -> Result<Vec<String>, NftError> {
        self.docker.closed_bridges(&self.program).await
    }

    /// Writes the table and records its listing. One batch increments the generation by one; any other increment means
    /// a concurrent write, which the listing may include.
    async fn apply(&self, desired: &Ruleset) -> Result<Applied, NftError> {
        let mut last = None;
        for _ in 0..MAX_ATTEMPTS {
            let before = generation::current().ok();
            self.program.apply(&desired.batch()).await?;
            let listing = self.program.list(TABLE).await?;
            let after = generation::current().ok();
            let Some(listing) = listing else { continue };
            let uncontended = before.map(|before| before.wrapping_add(1)) == after;
            last = Some(Applied {
                ruleset: desired.clone(),
                listing: digest(&listing),
                generation: after.filter(|_| uncontended),
            });
            if uncontended {
                break;
            }
        }
        last.ok_or(NftError::Io(io::Error::other("the table was deleted immediately after every write")))
    }
}

fn digest(listing: &str) -> [u8; 32] {
    Sha256::digest(listing.as_bytes()).into()
}
