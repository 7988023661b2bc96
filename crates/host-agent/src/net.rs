//! The host's side of the network: the firewall's table, and netd, which serves names and ports in a process of its own.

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
use host_drivers::nft::{Drift, Ensured, Iptables, Nft, Program, UdpRoutes, has_table};
use host_proto::desired::{DesiredState, Section};
use host_proto::message::{HostLogLevel, HostLogSource, NetSelftest};
use host_proto::report::{ItemResult, ItemState};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use reconcile::firewall::{self, PortFacts, Subnet};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::hostlog::{About, HostLog};
use crate::link::chain;
use crate::options::Options;

/// How long a netd that was just started may take until it answers.
const START_WITHIN: Duration = Duration::from_secs(5);
const START_PAUSE: Duration = Duration::from_millis(100);
/// One that ends again and again is started so often at most.
const LOOK_AGAIN: Duration = Duration::from_secs(1);
/// How often to check that the table exists. DNS and stable addresses do not work without it.
const TABLE_CHECK: Duration = Duration::from_millis(250);

/// The owner of both.
pub(crate) struct Net {
    nft: Nft,
    iptables: Iptables,
    facts: PortFacts,
    /// Addresses of running containers; `None` until the engine has answered.
    running: Option<BTreeSet<Ipv4Addr>>,
    /// Whether the engine has a network of ours.
    has_networks: bool,
    /// What conntrack was last cleaned up for.
    udp: Option<UdpRoutes>,
    /// Exists once Docker's rules were seen since boot, so that a restarted agent still misses them.
    docker_rules_marker: PathBuf,
    client: netd::Client,
    range: Subnet,
    command: Option<Vec<String>>,
    /// What netd was given, and the process that has it.
    given: Option<(netd::Config, u32)>,
    /// Whether an outdated netd was told to exit.
    replaced_netd: bool,
    /// The port on which the running netd serves DNS.
    dns_port: u16,
    log: HostLog,
    pub(crate) selftest: NetSelftest,
    /// Why netd did not take what it is to serve the last time.
    pub(crate) down: Option<String>,
}

impl Net {
    pub(crate) fn new(options: &Options, range: Subnet, log: HostLog) -> Self {
        Self {
            nft: Nft::new(Program::new(options.nft.clone())),
            iptables: Iptables::default(),
            facts: PortFacts::default(),
            running: None,
            has_networks: false,
            udp: None,
            docker_rules_marker: options.run_dir.join("docker-rules-seen"),
            client: netd::Client::new(options.netd_socket()),
            range,
            command: options.netd_command.clone(),
            given: None,
            replaced_netd: false,
            dns_port: netd::DNS_PORT,
            log,
            selftest: NetSelftest { docker_firewall_ok: true, ..NetSelftest::default() },
            down: None,
        }
    }

    /// Has the owner of the host look as soon as netd has ended or the table is gone.
    pub(crate) fn watch(&self, hints: mpsc::Sender<Hint>) {
        let flushed = hints.clone();
        tokio::spawn(async move {
            let mut existed = false;
            while tokio::time::timeout(TABLE_CHECK, flushed.closed()).await.is_err() {
                if std::mem::replace(&mut existed, has_table(firewall::TABLE)) && !existed {
                    let _ = flushed.send(Hint::default()).await;
                }
            }
        });
        let client = self.client.clone();
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    () = client.gone() => {}
                    () = hints.closed() => return,
                }
                if hints.send(Hint::default()).await.is_err() {
                    return;
                }
                tokio::time::sleep(LOOK_AGAIN).await;
            }
        });
    }

    /// Puts the table in place, or a closed one when no state is known. What of the state is not in it is told by item.
    pub(crate) async fn firewall(&mut self, state: Option<&DesiredState>) -> Result<Vec<ItemResult>, String> {
        // A restarted agent must keep the rules of the ports that netd holds.
        if self.given.is_none()
            && let Ok(status) = self.client.status().await
        {
            self.note_bound(&status.items);
            self.note_netd(&status);
        }
        // Without the accept rules translated packets would be dropped, so netd proxies everything.
        let blocked = match self.open_iptables(state).await {
            None => self.closed_by_docker(state).await,
            blocked => blocked,
        };
        let ports =
            state.filter(|_| blocked.is_none()).map(|state| self.facts.published(state)).unwrap_or_default();
        let (ruleset, refused) = match state {
            Some(state) => {
                let compiled = firewall::compile_with_ports(state, self.range, &ports, self.dns_port);
                (compiled.ruleset, compiled.refused)
            }
            None => (firewall::closed(self.range), Vec::new()),
        };
        let ensured = self.nft.ensure(&ruleset).await;
        self.selftest.firewall_ok = ensured.is_ok();
        match ensured.map_err(|error| chain(&error))? {
            Ensured::InPlace | Ensured::Applied => {}
            Ensured::Restored(drift) => {
                self.udp = None;
                let what = match drift {
                    Drift::Missing => "was removed",
                    Drift::Altered => "was changed",
                };
                self.warn(&format!("Muster's nftables table {what} externally; restored it"));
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

    fn note_netd(&mut self, status: &netd::Status) {
        self.dns_port = if status.service_addresses { netd::DNS_PORT } else { 53 };
    }

    fn note_bound(&mut self, items: &[netd::ItemStatus]) {
        let bound = items.iter().filter(|item| item.section == Section::Routes && item.error.is_none());
        self.facts.bound = bound.map(|item| item.id.clone()).collect();
    }

    /// Before anything is stopped: nothing leads to it any more. What else there is to say is said by [`Net::serve`].
    pub(crate) async fn lead_away(&mut self, state: &DesiredState) {
        // A bridge may be new. `serve` reports a failure.
        let _ = ensure_addresses(state).await;
        let config = netd::Config::of(state, self.range);
        let config = match &self.given {
            Some((before, _)) => config.while_leaving(before),
            None => config,
        };
        if self.give(config).await.is_err() {
            self.given = None;
        }
    }

    /// Has netd serve the names and ports of a state, and tells what it cannot. Asks it only how it stands when it has
    /// this already.
    pub(crate) async fn serve(&mut self, state: &DesiredState) -> Vec<ItemResult> {
        let unaddressed = ensure_addresses(state).await.err().map(|error| {
            failed(Section::Dns, "service_addresses", "stable service addresses", &error.to_string())
        });
        let config = netd::Config::of(state, self.range);
        let given = self.give(config).await;
        self.down = given.as_ref().err().cloned();
        let items = match given {
            Ok(items) => items,
            Err(error) => {
                self.given = None;
                self.selftest.dns_ok = false;
                return vec![failed(Section::Dns, "netd", "DNS and published ports", &error)];
            }
        };
        self.selftest.dns_ok = !items.iter().any(|item| item.section == Section::Dns && item.error.is_some());
        self.note_bound(&items);
        let failure =
            |item: &netd::ItemStatus| Some(failed(item.section, &item.id, &item.name, item.error.as_ref()?));
        let mut failures: Vec<ItemResult> = items.iter().filter_map(failure).chain(unaddressed).collect();
        self.down = self.firewall(Some(state)).await.err();
        failures.extend(self.check_docker_rules(state).await);
        failures
    }

    async fn give(&mut self, config: netd::Config) -> Result<Vec<netd::ItemStatus>, String> {
        let status = match self.client.status().await {
            Ok(status) => status,
            Err(netd::ClientError::NotRunning { .. }) if self.command.is_some() => self.start().await?,
            Err(error) => return Err(chain(&error)),
        };
        self.note_netd(&status);
        // A netd from before the mesh ignores what it does not know. Its unit, or the next pass, starts this binary.
        if status.mesh.is_none()
            && (config.mesh.is_some() || config.ingress.is_some())
            && !std::mem::replace(&mut self.replaced_netd, true)
            && let Ok(pid @ 2..) = i32::try_from(status.pid)
            && kill(Pid::from_raw(pid), Signal::SIGTERM).is_ok()
        {
            return Err("netd is restarting after an upgrade".to_owned());
        }
        if self.given.as_ref().is_some_and(|(given, pid)| *given == config && *pid == status.pid) {
            return Ok(status.items);
        }
        let items = self.client.set(&config).await.map_err(|error| chain(&error))?;
        self.given = Some((config, status.pid));
        Ok(items)
    }

    /// Starts netd, and once more when nothing is heard of it: it may have been killed before it could answer. Where one
    /// runs already another ends at once.
    async fn start(&self) -> Result<netd::Status, String> {
        let begun = Instant::now();
        let mut spawned: Option<Instant> = None;
        loop {
            if spawned.is_none_or(|at| at.elapsed() > LOOK_AGAIN) {
                self.spawn().await?;
                spawned = Some(Instant::now());
            }
            match self.client.status().await {
                Ok(status) => return Ok(status),
                Err(error) if begun.elapsed() > START_WITHIN => return Err(chain(&error)),
                Err(_) => tokio::time::sleep(START_PAUSE).await,
            }
        }
    }

    /// Starts netd in a session of its own: it outlives this agent (R41).
    async fn spawn(&self) -> Result<(), String> {
        let Some([program, arguments @ ..]) = self.command.as_deref() else {
            return Err("netd is not running".to_owned());
        };
        let mut command = tokio::process::Command::new("setsid");
        command.arg("--fork").arg(program).args(arguments);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::inherit());
        tracing::info!("netd is not running; starting it");
        let ended = command.status().await.map_err(|error| format!("cannot start netd: {error}"))?;
        if !ended.success() {
            return Err(format!("cannot start netd: {ended}"));
        }
        Ok(())
    }

    fn warn(&self, text: &str) {
        tracing::warn!("{text}");
        self.log.push(HostLogLevel::Warn, HostLogSource::Net, About::default(), text);
    }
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
