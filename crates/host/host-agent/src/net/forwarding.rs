//! Keeps the mesh open in firewalld, and notices any other firewall that drops its traffic. The mesh's own probes end at
//! the host, so they never cross the forward hook as the containers' packets do.

use std::time::Duration;

use host_drivers::docker::events::Hint;
use host_drivers::nft::{Program, has_table};
use host_proto::mesh::INTERFACE;
use reconcile::firewall::{MESH_ALLOWED, MESH_FORWARDED};
use tokio::sync::{mpsc, watch};

use crate::domains::firewall::output;

const INTERVAL: Duration = Duration::from_secs(10);
const FIREWALLD: &str = "inet firewalld";
/// One interval with drops may be a firewall's reload, or a restart of Docker.
const BLOCKED_AFTER: u32 = 2;
/// Drops are forgotten after this many intervals without any attempt.
const FORGET_AFTER: u32 = 90;

/// Runs while the host has peers. Publishes why traffic does not pass, and triggers a pass when that changes.
pub(super) async fn run(
    nft: Program,
    mut has_peers: watch::Receiver<bool>,
    problem: watch::Sender<Option<String>>,
    hints: mpsc::Sender<Hint>,
) {
    let mut directions = [Direction::default(); 2];
    while has_peers.wait_for(|it| *it).await.is_ok() {
        let trusted = trust_in_firewalld(&nft).await;
        if let Ok([allowed, forwarded]) = nft.counters([MESH_ALLOWED, MESH_FORWARDED]).await {
            for (direction, (allowed, forwarded)) in
                directions.iter_mut().zip(allowed.into_iter().zip(forwarded))
            {
                direction.record(allowed, forwarded);
            }
        }
        let firewalld = format!("firewall-cmd --permanent --zone=trusted --change-interface={INTERFACE}");
        let found = match trusted {
            Err(cause) => Some(format!("cannot open the mesh in firewalld: {cause}; run `{firewalld}` and reload it")),
            Ok(()) => directions.iter().any(Direction::is_blocked).then(|| {
                format!(
                    "another firewall drops connections between containers here and on other hosts; accept \
                     forwarded packets from and to {INTERFACE} (with firewalld, run `{firewalld}` and reload it)"
                )
            }),
        };
        if problem.send_replace(found.clone()) != found && hints.send(Hint::default()).await.is_err() {
            return;
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Our own table filters all that comes from the mesh. The setting is not permanent, so none outlives the agent for
/// good, and a zone that an admin has chosen stays.
async fn trust_in_firewalld(nft: &Program) -> Result<(), String> {
    if !has_table(FIREWALLD) {
        return Ok(());
    }
    let rules = nft.list(FIREWALLD).await.ok().flatten();
    if rules.is_none_or(|it| it.contains(&format!("\"{INTERFACE}\""))) {
        return Ok(());
    }
    output("firewall-cmd", &["--zone=trusted", &format!("--change-interface={INTERFACE}")]).await.map(drop)
}

/// The connections from the mesh, or those to it.
#[derive(Debug, Clone, Copy, Default)]
struct Direction {
    allowed: u64,
    forwarded: u64,
    /// Intervals with attempts since the last one that passed.
    failures: u32,
    quiet_intervals: u32,
}

impl Direction {
    fn record(&mut self, allowed: u64, forwarded: u64) {
        // The counters start again whenever our table is replaced.
        let is_new = |count, before| count > 0 && count != before;
        if is_new(forwarded, self.forwarded) || self.quiet_intervals >= FORGET_AFTER {
            self.failures = 0;
        }
        if is_new(allowed, self.allowed) {
            self.failures += u32::from(allowed > forwarded && !is_new(forwarded, self.forwarded));
            self.quiet_intervals = 0;
        } else {
            self.quiet_intervals = self.quiet_intervals.saturating_add(1);
        }
        self.allowed = allowed;
        self.forwarded = forwarded;
    }

    const fn is_blocked(&self) -> bool {
        self.failures >= BLOCKED_AFTER
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_blocked(readings: &[(u64, u64)]) -> bool {
        let mut direction = Direction::default();
        readings.iter().for_each(|(allowed, forwarded)| direction.record(*allowed, *forwarded));
        direction.is_blocked()
    }

    #[test]
    fn only_lasting_drops_block_the_mesh() {
        assert!(is_blocked(&[(5, 5), (8, 5), (8, 5), (9, 5)]));
        assert!(is_blocked(&[(5, 5), (3, 0), (0, 0), (2, 0)]), "across a new table");
        assert!(!is_blocked(&[(5, 5), (8, 5), (8, 5)]), "one reload");
        assert!(!is_blocked(&[(3, 0), (6, 0), (7, 1)]), "opened again");
        assert!(!is_blocked(&[vec![(3, 0)], vec![(6, 0); 100]].concat()), "long ago");
    }
}
