//! Checks the ports of `reconcile::ready_ports` by connecting from the host to the container's address. Unlike a health
//! check, this is part of the observation, so there is never a replica without a result: an agent that restarts does
//! not report a working canary as starting.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use host_proto::id::ReplicaId;
use reconcile::ready_ports::{ClosedPort, PortCheck};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use crate::health::accepts_connection;
use crate::listeners;

/// Short, because a pass waits for it. The local kernel answers at once unless a firewall drops the packet.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Remembers the checks that have passed, and repeats the others.
#[derive(Debug, Default)]
pub struct PortChecker {
    passed: BTreeMap<ReplicaId, PortCheck>,
    /// One task for each failed check, which ends when the result changes.
    retries: JoinSet<()>,
}

impl PortChecker {
    /// Runs the checks that have not passed yet, and returns those that fail.
    pub async fn run(
        &mut self,
        mut checks: BTreeMap<ReplicaId, PortCheck>,
    ) -> BTreeMap<ReplicaId, ClosedPort> {
        // Dropping the set aborts its tasks.
        self.retries = JoinSet::new();
        self.passed.retain(|id, passed| checks.get(id) == Some(&*passed));
        checks.retain(|id, _| !self.passed.contains_key(id));
        let attempts: Vec<_> = checks.values().map(first_closed_port).collect();
        let results = join_all(attempts).await;
        let mut closed_ports = BTreeMap::new();
        for ((id, check), result) in checks.into_iter().zip(results) {
            if let Some(closed) = result {
                self.retries.spawn(retry_until_changed(check, closed.clone()));
                closed_ports.insert(id, closed);
            } else {
                self.passed.insert(id, check);
            }
        }
        closed_ports
    }

    /// Waits until a failed check has another result. Cancel safe.
    pub async fn changed(&mut self) {
        if self.retries.join_next().await.is_none() {
            std::future::pending::<()>().await;
        }
    }
}

async fn retry_until_changed(check: PortCheck, last_result: ClosedPort) {
    loop {
        sleep(RETRY_INTERVAL).await;
        if first_closed_port(&check).await.as_ref() != Some(&last_result) {
            return;
        }
    }
}

async fn first_closed_port(check: &PortCheck) -> Option<ClosedPort> {
    for &port in &check.ports {
        if timeout(CONNECT_TIMEOUT, accepts_connection(check.ip, port)).await.unwrap_or_default() {
            continue;
        }
        let pid = check.pid;
        let container_id = check.container_id.clone();
        let listeners = spawn_blocking(move || listeners::of_container(pid?, &container_id)).await;
        return Some(ClosedPort { port, listeners: listeners.unwrap_or_default() });
    }
    None
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    #[tokio::test]
    async fn check_fails_until_every_port_is_open_and_then_is_not_repeated() {
        let open = TcpListener::bind("127.0.0.1:0").await.unwrap();
        // A bound socket reserves its port, and refuses connections until it listens.
        let late = TcpSocket::new_v4().unwrap();
        late.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let late_port = late.local_addr().unwrap().port();
        let id: ReplicaId = "rep_1".parse().unwrap();
        let check = PortCheck {
            container_id: "one".to_owned(),
            pid: None,
            ip: Ipv4Addr::LOCALHOST,
            ports: [open.local_addr().unwrap().port(), late_port].into(),
        };
        let checks = BTreeMap::from([(id.clone(), check)]);
        let mut checker = PortChecker::default();
        assert_eq!(checker.run(checks.clone()).await[&id].port, late_port);

        let listener = late.listen(8).unwrap();
        checker.changed().await;
        assert!(checker.run(checks.clone()).await.is_empty());
        let mut restarted = PortChecker::default();
        assert!(restarted.run(checks.clone()).await.is_empty(), "a new agent knows at once");

        drop(listener);
        assert!(checker.run(checks).await.is_empty());
    }
}
