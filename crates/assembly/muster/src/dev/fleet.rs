//! The demo fleet: OpAMP agents on `opamp-client` that act as Collectors under Muster's supervisor. The protocol and
//! the server's gates are real; only the traffic that the agents report is made up.

use std::time::Duration;

use agent_config::{notes, own_metrics, sampling};
use control_plane::dev::demo::FLEET;
use fleet_model::remote_config::{METRICS_CAPABILITY, USAGE_CAPABILITY};
use fleet_model::usage::report::{REPORT_TYPE, Touched};
use opamp_client::{Client, Event, Events, Notification, RemoteConfig};
use opamp_proto::InstanceUid;
use opamp_proto::hash::sha256;
use opamp_proto::wire::{AgentConfigMap, CustomMessage};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior};

use super::agent::{config, now_nanos, rejection};
use super::traffic::Traffic;
use super::usage;

const REGIONS: [&str; 3] = ["eu-west", "us-east", "ap-south"];
const AGENTS_PER_REGION: usize = 12;
/// Shorter than a real supervisor's 10 seconds, so that the gates decide while somebody watches.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// How long the first reports may take before the demo goes on without them.
const START_TIMEOUT: Duration = Duration::from_secs(20);

/// Starts the agents, which run until `stopped` is set. Returns their IDs once each has reported its traffic.
pub(super) async fn start(
    url: &str,
    token: &str,
    stopped: &watch::Receiver<bool>,
) -> anyhow::Result<Vec<InstanceUid>> {
    // Each agent drops its sender after its first report.
    let (starting, mut all_started) = mpsc::channel::<()>(1);
    let mut uids = Vec::new();
    for (region, number) in REGIONS.into_iter().flat_map(|it| (1..=AGENTS_PER_REGION).map(move |n| (it, n))) {
        let host = format!("sim-{region}-{number:02}");
        // The same after a restart, without a state file for each agent.
        let seed = sha256(format!("{token} {host}").as_bytes());
        let uid = InstanceUid::try_from_slice(&seed[..16])?;
        let built_in = config(FLEET.config);
        let traffic = Traffic::new(&built_in, seed[16], now_nanos());
        let builder = Client::builder(url.replacen("http", "ws", 1))
            .service(FLEET.name, env!("CARGO_PKG_VERSION"))
            .attribute("host.name", host)
            .attribute("cloud.region", region)
            .attribute("os.type", "linux")
            .attribute("process.runtime.name", "muster dev")
            .instance_uid(uid)
            .bearer_token(token)
            .health(traffic.health())
            .effective_config(built_in.clone())
            .accept_remote_config()
            .custom_capabilities([METRICS_CAPABILITY, USAGE_CAPABILITY, sampling::CAPABILITY]);
        let (client, events) = builder.start().await?;
        let agent = Agent {
            client,
            traffic,
            running: built_in,
            shares: usage::Shares::default(),
            touched: None,
            seed: seed[16],
            region,
            started_at: Instant::now(),
            starting: Some(starting.clone()),
        };
        tokio::spawn(agent.run(events, stopped.clone()));
        uids.push(uid);
    }
    drop(starting);
    if tokio::time::timeout(START_TIMEOUT, all_started.recv()).await.is_err() {
        tracing::warn!("some simulated agents have not connected; was their enrolment token revoked?");
    }
    Ok(uids)
}

struct Agent {
    client: Client,
    traffic: Traffic,
    running: AgentConfigMap,
    shares: usage::Shares,
    /// What the last configuration changed and when, until that is reported.
    touched: Option<(Touched, Instant)>,
    seed: u8,
    region: &'static str,
    started_at: Instant,
    starting: Option<mpsc::Sender<()>>,
}

impl Agent {
    async fn run(mut self, mut events: Events, mut stopped: watch::Receiver<bool>) {
        let mut reports = tokio::time::interval(REPORT_INTERVAL);
        reports.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut is_connected = false;
        loop {
            tokio::select! {
                _ = stopped.changed() => break,
                _ = reports.tick(), if is_connected => self.report().await,
                event = events.next_notification() => match event {
                    Some(Notification::Event(Event::RemoteConfig(offer))) => {
                        self.apply(offer);
                        reports.reset_at(Instant::now() + REPORT_INTERVAL / 4);
                    }
                    Some(Notification::Event(Event::Connected { .. })) => {
                        is_connected = true;
                        reports.reset_at(Instant::now() + REPORT_INTERVAL / 2);
                    }
                    Some(Notification::Event(Event::Disconnected { .. })) => is_connected = false,
                    Some(Notification::CustomMessage(message)) if message.capability == sampling::CAPABILITY => {
                        tokio::spawn(super::samples::answer(self.client.clone(), self.running.clone(), message));
                    }
                    Some(_) => {}
                    None => return,
                },
            }
        }
        // The server waits until `stopped` is dropped, so it gets the goodbye.
        self.client.stop().await;
    }

    /// Like a Collector, the agent restarts with new counters when its configuration changes.
    fn apply(&mut self, RemoteConfig { hash, config: offered }: RemoteConfig) {
        if let Some(reason) = rejection(&offered) {
            return self.client.config_failed(hash, reason);
        }
        let effective = if offered.config_map.is_empty() { config(FLEET.config) } else { offered };
        self.traffic = Traffic::new(&effective, self.seed, now_nanos());
        let old = std::mem::replace(&mut self.shares, usage::Shares::of(&effective));
        self.touched = Some((usage::touched(&old, &self.shares), Instant::now()));
        self.running = effective.clone();
        self.client.set_effective_config(effective);
        self.client.set_health(self.traffic.health());
        self.client.config_applied(hash);
    }

    async fn report(&mut self) {
        let data = own_metrics::encode(self.traffic.advance(now_nanos())).into();
        let message =
            CustomMessage { capability: METRICS_CAPABILITY.to_owned(), r#type: "otlp".to_owned(), data };
        // Counters are cumulative, so a lost report costs nothing.
        let _ = self.client.send_custom_message(message).await;
        let usage = match self.starting {
            Some(_) => usage::history(self.region).into(),
            None => {
                let mut report =
                    usage::latest(self.region, REPORT_INTERVAL, self.started_at.elapsed(), &self.shares);
                report.touched = self
                    .touched
                    .take()
                    .map(|(it, at)| Touched { age_ms: at.elapsed().as_millis() as u64, ..it });
                vec![report]
            }
        };
        for report in usage {
            let data = notes::encode(&report).into();
            let message = CustomMessage {
                capability: USAGE_CAPABILITY.to_owned(),
                r#type: REPORT_TYPE.to_owned(),
                data,
            };
            let _ = self.client.send_custom_message(message).await;
        }
        self.starting = None;
    }
}
