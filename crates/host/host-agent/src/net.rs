//! Host networking: the firewall table, and netd, which serves DNS and ports in a separate process.

mod forwarding;
mod idle;
pub(crate) mod mesh;
mod ports;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use host_drivers::bridges::ensure_addresses;
use host_drivers::docker::events::Hint;
use host_drivers::netd;
use host_drivers::nft::{Drift, EnsureOutcome, Iptables, Nft, Program, UdpRoutes, has_table};
use host_proto::desired::{DesiredState, Section};
use host_proto::message::{HostLogLevel, HostLogSource, NetSelftest};
use host_proto::report::{ItemResult, ItemState};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use reconcile::firewall::{self, PortState, Subnet};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::hostlog::{HostLog, LogSubject};
use crate::link::chain;
use crate::options::Options;

/// How long a newly started netd may take to respond.
const START_TIMEOUT: Duration = Duration::from_secs(5);
const START_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Minimum interval between restarts of a crashing netd.
const RESTART_INTERVAL: Duration = Duration::from_secs(1);
/// How often to check that the table exists. DNS and stable addresses do not work without it.
const TABLE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Manages the firewall and netd.
pub(crate) struct Net {
    nft: Nft,
    iptables: Iptables,
    has_peers: watch::Sender<bool>,
    /// Why the traffic of containers does not cross the mesh.
    forwarding_problem: watch::Sender<Option<String>>,
    facts: PortState,
    /// Addresses of running containers; `None` until the engine has responded.
    running: Option<BTreeSet<Ipv4Addr>>,
    /// Whether the engine has a managed network.
    has_networks: bool,
    /// The inputs of the last conntrack cleanup.
    udp: Option<UdpRoutes>,
    /// Exists once Docker's rules were seen since boot, so that a restarted agent still detects their removal.
    docker_rules_marker: PathBuf,
    client: netd::Client,
    range: Subnet,
    command: Option<Vec<String>>,
    /// The configuration last sent to netd, and netd's PID.
    applied_config: Option<(netd::Config, u32)>,
    /// Whether an outdated netd was told to exit.
    replaced_netd: bool,
    /// The port on which the running netd serves DNS.
    dns_port: u16,
    log: HostLog,
    pub(crate) selftest: NetSelftest,
    /// The error from the last attempt to configure netd.
    pub(crate) last_error: Option<String>,
}

impl Net {
    pub(crate) fn new(options: &Options, range: Subnet, log: HostLog) -> Self {
        Self {
            nft: Nft::new(Program::new(options.nft.clone())),
            iptables: Iptables::default(),
            has_peers: watch::Sender::default(),
            forwarding_problem: watch::Sender::default(),
            facts: PortState::default(),
            running: None,
            has_networks: false,
            udp: None,
            docker_rules_marker: options.run_dir.join("docker-rules-seen"),
            client: netd::Client::new(options.netd_socket()),
            range,
            command: options.netd_command.clone(),
            applied_config: None,
            replaced_netd: false,
            dns_port: netd::DNS_PORT,
            log,
            selftest: NetSelftest { docker_firewall_ok: true, ..NetSelftest::default() },
            last_error: None,
        }
    }

    /// Triggers a reconciliation as soon as netd exits, the table disappears or another firewall blocks the mesh.
    pub(crate) fn watch(&self, hints: mpsc::Sender<Hint>) {
        tokio::spawn(forwarding::run(
            self.nft.program().clone(),
            self.has_peers.subscribe(),
            self.forwarding_problem.clone(),
            hints.clone(),
        ));
        let table_hints = hints.clone();
        tokio::spawn(async move {
            let mut existed = false;
            while tokio::time::timeout(TABLE_CHECK_INTERVAL, table_hints.closed()).await.is_err() {
                if std::mem::replace(&mut existed, has_table(firewall::TABLE)) && !existed {
                    let _ = table_hints.send(Hint::default()).await;
                }
            }
        });
        let client = self.client.clone();
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    () = client.wait_for_exit() => {}
                    () = hints.closed() => return,
                }
                if hints.send(Hint::default()).await.is_err() {
                    return;
                }
                tokio::time::sleep(RESTART_INTERVAL).await;
            }
        });
    }

    /// Installs the table for `state`, or a deny-all table without one. Returns a result for each item that was
    /// omitted.
    pub(crate) async fn firewall(&mut self, state: Option<&DesiredState>) -> Result<Vec<ItemResult>, String> {
        let mesh = state.and_then(|it| it.mesh.as_ref());
        self.has_peers.send_replace(mesh.is_some_and(|it| !it.addresses.is_empty()));
        // A restarted agent must keep the rules of the ports that netd holds.
        if self.applied_config.is_none()
            && let Ok(status) = self.client.status().await
        {
            self.update_bound_routes(&status.items);
            self.update_dns_port(&status);
        }
        // Without the accept rules translated packets would be dropped, so netd proxies everything.
        let blocked = match self.ensure_accept_rules(state).await {
            None => self.check_docker_nftables(state).await,
            blocked => blocked,
        };
        let ports =
            state.filter(|_| blocked.is_none()).map(|state| self.facts.published(state)).unwrap_or_default();
        let (ruleset, refused) = match state {
            Some(state) => {
                let compiled = firewall::compile_with_ports(state, self.range, &ports, self.dns_port);
                (compiled.ruleset, compiled.refused)
            }
            None => (firewall::deny_all(self.range), Vec::new()),
        };
        let ensured = self.nft.ensure(&ruleset).await;
        self.selftest.firewall_ok = ensured.is_ok();
        match ensured.map_err(|error| chain(&error))? {
            EnsureOutcome::InPlace => {}
            EnsureOutcome::Applied => self.iptables.skip_own_write(self.nft.generation()),
            EnsureOutcome::Restored(drift) => {
                self.udp = None;
                let change = match drift {
                    Drift::Missing => "was removed",
                    Drift::Altered => "was changed",
                };
                self.warn(&format!("Muster's nftables table {change} externally; restored it"));
            }
        }
        if let Some(state) = state {
            // `serve` reports a failure.
            let _ = ensure_addresses(state).await;
            self.delete_stale_flows(state, ports).await;
        }
        let result = |refused: firewall::Refused| ItemResult {
            section: Section::Firewall,
            name: refused.id.clone(),
            id: refused.id,
            state: ItemState::Refused,
            error: Some(refused.reason),
            attempts: 0,
            retry_in_ms: None,
        };
        Ok(refused.into_iter().map(result).chain(blocked).collect())
    }

    /// An outdated netd listens on port 53, and serves until the end of a trial.
    fn update_dns_port(&mut self, status: &netd::Status) {
        self.dns_port = if status.service_addresses { netd::DNS_PORT } else { 53 };
    }

    fn update_bound_routes(&mut self, items: &[netd::ItemStatus]) {
        let bound = items.iter().filter(|item| item.section == Section::Routes && item.error.is_none());
        self.facts.bound = bound.map(|item| item.id.clone()).collect();
    }

    /// Removes traffic from replicas before they are stopped. `serve` reports any errors.
    pub(crate) async fn withdraw_traffic(&mut self, state: &DesiredState) {
        // A bridge may be new. `serve` reports a failure.
        let _ = ensure_addresses(state).await;
        let config = netd::Config::from_state(state, self.range);
        let config = match &self.applied_config {
            Some((before, _)) => config.with_departing(before),
            None => config,
        };
        if self.configure_netd(config).await.is_err() {
            self.applied_config = None;
        }
    }

    /// Configures netd with the DNS records and ports of a state, and returns the failed items. If the configuration is
    /// unchanged, only queries its status.
    pub(crate) async fn serve(&mut self, state: &DesiredState) -> Vec<ItemResult> {
        let address_error = ensure_addresses(state).await.err().map(|error| {
            failed(Section::Dns, "service_addresses", "stable service addresses", &error.to_string())
        });
        let config = netd::Config::from_state(state, self.range);
        let applied = self.configure_netd(config).await;
        self.last_error = applied.as_ref().err().cloned();
        let items = match applied {
            Ok(items) => items,
            Err(error) => {
                self.applied_config = None;
                self.selftest.dns_ok = false;
                return vec![failed(Section::Dns, "netd", "DNS and published ports", &error)];
            }
        };
        self.selftest.dns_ok = !items.iter().any(|item| item.section == Section::Dns && item.error.is_some());
        self.update_bound_routes(&items);
        let failure =
            |item: &netd::ItemStatus| Some(failed(item.section, &item.id, &item.name, item.error.as_ref()?));
        let mut failures: Vec<ItemResult> = items.iter().filter_map(failure).chain(address_error).collect();
        self.last_error = self.firewall(Some(state)).await.err();
        failures.extend(self.check_docker_rules(state).await);
        let problem = self.forwarding_problem.borrow().clone().filter(|_| *self.has_peers.borrow());
        failures
            .extend(problem.map(|it| failed(Section::Peers, host_proto::mesh::FORWARDING, "the mesh", &it)));
        failures
    }

    async fn configure_netd(&mut self, config: netd::Config) -> Result<Vec<netd::ItemStatus>, String> {
        let status = match self.client.status().await {
            Ok(status) => status,
            Err(netd::ClientError::NotRunning { .. }) if self.command.is_some() => self.start().await?,
            Err(error) => return Err(chain(&error)),
        };
        self.update_dns_port(&status);
        // Its unit, or the next pass, starts the installed binary. During a trial, that is still the old one.
        if is_outdated(&status)
            && !crate::upgrade::is_on_trial()
            && !std::mem::replace(&mut self.replaced_netd, true)
            && let Ok(pid @ 2..) = i32::try_from(status.pid)
            && kill(Pid::from_raw(pid), Signal::SIGTERM).is_ok()
        {
            return Err("netd is restarting after an upgrade".to_owned());
        }
        if self.applied_config.as_ref().is_some_and(|(applied, pid)| *applied == config && *pid == status.pid)
        {
            return Ok(status.items);
        }
        let items = self.client.set(&config).await.map_err(|error| chain(&error))?;
        self.applied_config = Some((config, status.pid));
        Ok(items)
    }

    /// Starts netd, and again if it does not respond, since it may have been killed during startup. A second instance
    /// exits immediately.
    async fn start(&self) -> Result<netd::Status, String> {
        let started = Instant::now();
        let mut spawned: Option<Instant> = None;
        loop {
            if spawned.is_none_or(|at| at.elapsed() > RESTART_INTERVAL) {
                self.spawn().await?;
                spawned = Some(Instant::now());
            }
            match self.client.status().await {
                Ok(status) => return Ok(status),
                Err(error) if started.elapsed() > START_TIMEOUT => return Err(chain(&error)),
                Err(_) => tokio::time::sleep(START_POLL_INTERVAL).await,
            }
        }
    }

    /// Starts netd in its own session, so that it outlives this agent (R41).
    async fn spawn(&self) -> Result<(), String> {
        let Some([program, arguments @ ..]) = self.command.as_deref() else {
            return Err("netd is not running".to_owned());
        };
        let mut command = tokio::process::Command::new("setsid");
        command.arg("--fork").arg(program).args(arguments);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::inherit());
        tracing::info!("netd is not running; starting it");
        let exit_status = command.status().await.map_err(|error| format!("cannot start netd: {error}"))?;
        if !exit_status.success() {
            return Err(format!("cannot start netd: {exit_status}"));
        }
        Ok(())
    }

    fn warn(&self, text: &str) {
        tracing::warn!("{text}");
        self.log.push(HostLogLevel::Warn, HostLogSource::Net, LogSubject::default(), text);
    }
}

/// An upgrade leaves netd running, because a restart interrupts traffic, but only while it is of the previous release.
fn is_outdated(netd: &netd::Status) -> bool {
    // Several builds call themselves 0.2.0. Those that report no routes are older than that release.
    model::release::is_outdated(&netd.version) || netd.ingress.routes.is_none()
}

fn failed(section: Section, id: &str, name: &str, error: &str) -> ItemResult {
    ItemResult {
        section,
        id: id.to_owned(),
        name: name.to_owned(),
        state: ItemState::Failed,
        error: Some(error.to_owned()),
        attempts: 0,
        retry_in_ms: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_netd_from_before_the_previous_release_is_restarted() {
        let mut status = netd::Status { version: "0.2.0".to_owned(), ..netd::Status::default() };
        assert!(is_outdated(&status));
        status.ingress.routes = Some(BTreeSet::new());
        status.version = model::release::CURRENT.to_owned();
        assert!(!is_outdated(&status));
        status.version = "0.1.0".to_owned();
        assert!(is_outdated(&status));
    }
}
