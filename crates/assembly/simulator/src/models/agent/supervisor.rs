//! The model agent's decisions, without I/O: when to restart its Collector, and what to report.

mod comparing;
mod metering;

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use fleet_model::condition::IDLE_STATUS;
use fleet_model::pair::{ACK_TYPE, Ack, Target};
use fleet_model::remote_config::{
    COMPARE_CAPABILITY, DRAIN_CAPABILITY, METRICS_CAPABILITY, NOTES_TYPE, PAIR_CAPABILITY, USAGE_CAPABILITY,
    VALIDATE_CAPABILITY, waiting_status,
};
use fleet_model::usage::report::{REPORT_TYPE, Report};
use model::WallTime;
use opamp_proto::Moment;
use opamp_proto::agent::{
    self, Action, AgentSession, CommandLog, ConfigOutcome, ConnectionState, Input, Output, Saved, Status,
};
use opamp_proto::wire::{self, AgentCapabilities as Bit, Message as _, RemoteConfigStatuses};
use tokio::time::Instant;

use super::{Event, Installation, OBSERVATION_TIME, Style};
use crate::models::collector::{Backlog, Collector, Config};
use testkit::sim_agent::attribute;

const EXPORT_INTERVAL: Duration = Duration::from_secs(10);
/// How long a new configuration must run before it is reported as applied.
const HEALTHY_WINDOW: Duration = Duration::from_secs(5);
/// How long a real supervisor would still be trying an offer that the model rejects at once.
const VALIDATION_TIME: Duration = Duration::from_secs(1);
/// The agent's clock at its installation, in Unix nanoseconds. It does not agree with the server's.
const CLOCK_AT_INSTALLATION: u64 = 1_800_000_000_000_000_000;

#[derive(Debug)]
struct Offer {
    hash: Bytes,
    config: Config,
}

/// The state of a model agent.
#[derive(Debug)]
pub struct Supervisor {
    pub installation: Installation,
    pub is_running: bool,
    /// The configuration that it last accepted.
    pub config: Config,
    pub collector: Option<Collector>,
    /// Since when its Collector has failed to start.
    pub down_since: Option<Instant>,
    pub is_online: bool,
    /// When `is_online` last changed.
    pub link_since: Instant,
    /// Since when the server has received every export of the running Collector.
    pub observed_since: Option<Instant>,
    pub metering: metering::Metering,
    /// When a command last made it start a Collector.
    pub restarted_at: Option<Instant>,
    backlog_seen_at: Option<Instant>,
    pub(super) events: Vec<Event>,
    pub(super) partition_end: Instant,
    pub(super) outage_end: Instant,
    installed_at: Instant,
    first_offer_at: Option<Instant>,
    session: AgentSession,
    saved: Option<Saved>,
    /// The server's last target, which is on disk.
    target: Option<Target>,
    answered_at: Option<Instant>,
    connection: ConnectionState,
    next_export: Instant,
    waiting: Option<Offer>,
    /// The offer that is in its healthy window, and the end of that.
    trial: Option<(Offer, Instant)>,
    /// The IDs of the restart commands that it has not carried out.
    restart_commands: Vec<Bytes>,
    comparing: comparing::Comparing,
    /// The exporters for which it defers a restart.
    blocked: BTreeSet<String>,
}

impl Supervisor {
    pub(super) fn new(installation: Installation) -> Self {
        let now = Instant::now();
        Self {
            session: new_session(&installation, None, ConnectionState::default()),
            installation,
            is_running: false,
            config: Config::default(),
            collector: None,
            down_since: None,
            is_online: false,
            link_since: now,
            observed_since: None,
            metering: metering::Metering::default(),
            restarted_at: None,
            backlog_seen_at: None,
            events: Vec::new(),
            partition_end: now,
            outage_end: now,
            installed_at: now,
            first_offer_at: None,
            saved: None,
            target: None,
            answered_at: None,
            connection: ConnectionState::default(),
            next_export: now,
            waiting: None,
            trial: None,
            restart_commands: Vec::new(),
            comparing: comparing::Comparing::default(),
            blocked: BTreeSet::new(),
        }
    }

    /// Whether it has an offer that it has not answered.
    pub const fn is_applying(&self) -> bool {
        self.waiting.is_some() || self.trial.is_some()
    }

    pub(super) fn boot(&mut self) {
        self.installation.seed = self.installation.seed.wrapping_add(1);
        self.session = new_session(&self.installation, self.saved.clone(), self.connection.clone());
        self.is_running = true;
        self.metering.boot(self.wall());
        self.launch();
        self.handle(Input::Start);
    }

    pub(super) fn shut_down(&mut self) {
        if self.is_running {
            let reports = self.metering.stop(self.wall());
            self.send_usage(reports);
        }
        self.halt();
        self.handle(Input::Stop);
    }

    pub(super) fn halt(&mut self) {
        self.is_running = false;
        self.collector = None;
        self.down_since = None;
        self.waiting = None;
        self.trial = None;
        self.restart_commands.clear();
        self.blocked.clear();
        self.set_online(false);
    }

    fn set_online(&mut self, is_online: bool) {
        if self.is_online != is_online {
            self.is_online = is_online;
            self.link_since = Instant::now();
            self.metering.reconnected();
            self.observed_since = None;
        }
    }

    fn now(&self) -> Moment {
        Moment(u64::try_from(self.installed_at.elapsed().as_millis()).unwrap())
    }

    fn unix_nanos(&self, at: Instant) -> u64 {
        CLOCK_AT_INSTALLATION + u64::try_from((at - self.installed_at).as_nanos()).unwrap()
    }

    fn wall(&self) -> WallTime {
        WallTime::from_wire_nanos(self.unix_nanos(Instant::now())).unwrap()
    }

    fn send_usage(&mut self, reports: Vec<Report>) {
        for report in reports {
            if !self.send_custom(USAGE_CAPABILITY, REPORT_TYPE, agent_config::notes::encode(&report)) {
                return self.metering.reconnected();
            }
        }
    }

    pub(super) fn handle(&mut self, input: Input) {
        self.session.handle(self.now(), input);
    }

    pub(super) fn instance_uid(&self) -> opamp_proto::InstanceUid {
        self.session.instance_uid()
    }

    pub(super) fn deadline(&self) -> Instant {
        let session = self.session.poll_timeout().map(|it| self.installed_at + Duration::from_millis(it.0));
        session
            .into_iter()
            .chain(self.trial.as_ref().map(|(_, end)| *end))
            .fold(self.next_export, Instant::min)
    }

    pub(super) fn advance(&mut self) {
        self.collector.iter_mut().for_each(|collector| collector.advance(self.outage_end));
    }

    /// Does what is due. Returns an export to post, with its credential.
    pub(super) fn tick(&mut self) -> Option<(String, Vec<u8>)> {
        self.handle(Input::Timer);
        if let Some((offer, _)) = self.trial.take_if(|(_, end)| *end <= Instant::now()) {
            self.config = offer.config;
            self.answer(offer.hash, None);
        }
        if self.next_export > Instant::now() {
            return None;
        }
        self.next_export += EXPORT_INTERVAL;
        self.advance();
        let mut export = self.collector.as_ref().map(|it| it.own_metrics(self.unix_nanos(it.started)));
        if self.installation.style == Style::Muster
            && let Some(export) = export.take()
        {
            let is_sent = self.is_online && self.send_custom(METRICS_CAPABILITY, "otlp", export);
            self.exported(is_sent);
            if let Some(notes) = self.comparing.notes().filter(|_| is_sent) {
                self.send_custom(METRICS_CAPABILITY, NOTES_TYPE, notes);
            }
        }
        if self.installation.style == Style::Muster && self.is_running {
            let (records, now) = (self.collector.as_mut().map(Collector::take_logs), self.wall());
            let reports =
                self.metering.tick(&self.installation.uid.to_string(), records, self.is_online, now);
            self.send_usage(reports);
        }
        self.review();
        self.report_health();
        let headers = self.connection.accepted.own_metrics.as_ref()?.headers.as_ref()?;
        Some((headers.headers.first()?.value.clone(), export?))
    }

    pub(super) fn exported(&mut self, is_received: bool) {
        self.observed_since = is_received.then(|| self.observed_since.unwrap_or_else(Instant::now));
        let backlogs = self.collector.iter().flat_map(Collector::backlogs);
        let stalled_for = backlogs.map(|it| it.stalled_for).max().unwrap_or_default();
        if stalled_for.min(self.observed_for()) >= OBSERVATION_TIME {
            self.backlog_seen_at = Some(Instant::now());
        } else if stalled_for < OBSERVATION_TIME {
            self.backlog_seen_at = None;
        }
    }

    /// Handles the session's outputs, and returns the next one that needs I/O.
    pub(super) fn poll_output(&mut self) -> Option<Output> {
        loop {
            let output = self.session.poll_output();
            if let Some(Output::Action(action)) = output {
                self.perform(action);
                continue;
            }
            self.set_online(self.is_running && self.session.is_online());
            match output? {
                Output::Persist(saved) => self.saved = Some(saved),
                Output::ApplyConfig { hash, config } if self.is_running => {
                    self.receive_offer(Offer { hash, config: Config::read(config) });
                }
                Output::Event(agent::Event::RestartRequested) => self.request_restart(Bytes::new()),
                output => return Some(output),
            }
        }
    }

    fn perform(&mut self, action: Action) {
        match action {
            Action::PersistConnection(state) => self.connection = *state,
            Action::Restart { id } => self.request_restart(id),
            Action::PrepareSettings(offers) => {
                self.session.handle(self.now(), Input::SettingsPrepared(Ok(offers)));
            }
            Action::CustomMessage(message) if message.capability == COMPARE_CAPABILITY => {
                self.comparing.receive(&message.data, &self.config);
            }
            Action::CustomMessage(message) if message.capability == PAIR_CAPABILITY => {
                self.receive_target(agent_config::notes::decode_json(&message.data).unwrap());
            }
            Action::CustomMessage(message) if message.capability == USAGE_CAPABILITY => {
                self.metering.acknowledge(&message.data);
            }
            Action::CustomMessage(message) if message.capability == VALIDATE_CAPABILITY => {
                let request = wire::AgentRemoteConfig::decode(message.data).unwrap();
                let error = Config::read(request.config.unwrap_or_default()).validate().err();
                let status = error.map_or(RemoteConfigStatuses::Applied, |_| RemoteConfigStatuses::Failed);
                let response = wire::RemoteConfigStatus {
                    last_remote_config_hash: request.config_hash,
                    status: status.into(),
                    error_message: error.unwrap_or_default().to_owned(),
                };
                self.send_custom(VALIDATE_CAPABILITY, "response", response.encode_to_vec());
            }
            Action::CustomMessage(message)
                if message.capability == DRAIN_CAPABILITY && !self.blocked.is_empty() =>
            {
                if let Some(offer) = self.waiting.take_if(|offer| offer.hash == message.data) {
                    self.apply(offer);
                }
            }
            _ => {}
        }
    }

    /// Withdraws its failure if the server has retried the rollout, or has offered something else meanwhile.
    fn receive_target(&mut self, target: Target) {
        let is_renewed = self.target.replace(target.clone()).is_none_or(|previous| {
            let is_retried = target.attempts.iter().any(|attempt| !previous.attempts.contains(attempt));
            is_retried || previous.config != target.config
        });
        let last = self.saved.as_ref().and_then(|saved| saved.remote_config.as_ref());
        let has_failed = last.is_some_and(|last| {
            last.status == RemoteConfigStatuses::Failed && target.config.as_deref() == Some(&last.hash[..])
        });
        let is_on_trial = self.answered_at.is_some_and(|at| at.elapsed() < VALIDATION_TIME);
        let wants_config = is_renewed && has_failed && !is_on_trial;
        if wants_config {
            self.handle(Input::RetryConfig);
        }
        let ack = Ack { target, wants_config, wants_build: false };
        self.send_custom(PAIR_CAPABILITY, ACK_TYPE, agent_config::notes::encode(&ack));
    }

    fn request_restart(&mut self, id: Bytes) {
        self.restart_commands.push(id);
        self.review_unless_queues_matter();
    }

    fn restart(&mut self) {
        self.launch();
        let result = match self.collector {
            Some(_) => Ok(()),
            None => Err("the Collector does not run".to_owned()),
        };
        if result.is_ok() {
            self.restarted_at = Some(Instant::now());
        }
        let ids = std::mem::take(&mut self.restart_commands);
        if self.installation.style == Style::Muster {
            for id in ids {
                self.handle(Input::CommandFinished { id, result: result.clone() });
            }
        }
    }

    fn send_custom(&mut self, capability: &str, kind: &str, data: Vec<u8>) -> bool {
        let message =
            wire::CustomMessage { capability: capability.into(), r#type: kind.into(), data: data.into() };
        self.session.send_custom_message(self.now(), message).is_ok()
    }

    fn answer(&mut self, hash: Bytes, error: Option<&str>) {
        let outcome = error.map_or(ConfigOutcome::Applied, |error| ConfigOutcome::Failed(error.to_owned()));
        self.answered_at = Some(Instant::now());
        self.handle(Input::ConfigApplied { hash, outcome });
    }

    fn observed_for(&self) -> Duration {
        self.observed_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// The configuration that the Collector runs, or is meant to.
    fn current(&self) -> &Config {
        self.trial.as_ref().map_or(&self.config, |(offer, _)| &offer.config)
    }

    fn receive_offer(&mut self, offer: Offer) {
        // A machine that got its first offer within this second has accepted nothing, and no plan could name it.
        let is_unused = self.first_offer_at.get_or_insert_with(Instant::now).elapsed().as_secs() == 0;
        let running = if is_unused { Config::default() } else { self.current().clone() };
        self.comparing.start(&offer.config);
        let offered = offer.config.clone();
        self.events.push(Event::Offered {
            at: Instant::now(),
            running,
            offered,
            observed_for: self.observed_for(),
        });
        self.waiting = None;
        match offer.config.validate() {
            Err(error) if self.installation.style == Style::Muster => self.reject(offer.hash, error),
            _ if self.trial.is_none() && offer.config == self.config => {
                self.down_since = self.down_since.filter(|_| offer.config.startup_error().is_some());
                self.answer(offer.hash, offer.config.startup_error());
            }
            _ => self.waiting = Some(offer),
        }
        self.review_unless_queues_matter();
    }

    fn reject(&mut self, hash: Bytes, error: &str) {
        if self.collector.is_none() {
            self.down_since.get_or_insert_with(Instant::now);
        }
        self.answer(hash, Some(error));
    }

    /// Muster's supervisor decides after the next export, which shows whether the queues are empty.
    fn review_unless_queues_matter(&mut self) {
        let has_change = self.waiting.is_some() || !self.restart_commands.is_empty();
        if self.installation.style == Style::Upstream || self.collector.is_none() || !has_change {
            self.review();
        }
        self.report_health();
    }

    /// The backlogs that Muster's supervisor protects from a restart into `next`.
    fn protected_backlogs(&self, next: &Config) -> Vec<Backlog> {
        let is_repaired = |it: &Backlog| {
            let is_changed = self.current().destination(&it.exporter) != next.destination(&it.exporter);
            self.installation.style == Style::Muster && it.is_dead && is_changed
        };
        self.collector.iter().flat_map(Collector::backlogs).filter(|it| !is_repaired(it)).collect()
    }

    fn review(&mut self) {
        let was_blocked = !std::mem::take(&mut self.blocked).is_empty();
        let defers = self.installation.style == Style::Muster;
        if (defers && self.trial.is_some()) || (self.waiting.is_none() && self.restart_commands.is_empty()) {
            return;
        }
        let backlogs = self.protected_backlogs(self.waiting.as_ref().map_or(&self.config, |it| &it.config));
        if self.restart_commands.len() > usize::from(defers && !backlogs.is_empty()) {
            self.restart();
        } else if defers && !backlogs.is_empty() {
            self.blocked = backlogs.into_iter().map(|it| it.exporter).collect();
            self.events.extend((!was_blocked).then_some(Event::Deferred));
            return;
        }
        if let Some(offer) = self.waiting.take() {
            self.apply(offer);
        }
    }

    fn apply(&mut self, offer: Offer) {
        self.advance();
        let error = offer.config.startup_error();
        self.events.push(Event::Replaced {
            before: self.current().clone(),
            after: offer.config.clone(),
            lost: self.protected_backlogs(&offer.config),
            backlog_seen_at: self.backlog_seen_at,
            at: Instant::now(),
        });
        if self.installation.style == Style::Upstream {
            self.config = offer.config.clone();
        }
        let hash = offer.hash.clone();
        self.trial = error.is_none().then(|| (offer, Instant::now() + HEALTHY_WINDOW));
        self.launch();
        if let Some(error) = error {
            self.reject(hash, error);
            self.report_health();
        }
    }

    /// Starts a new Collector in place of the running one, whose queues are lost.
    pub(super) fn launch(&mut self) {
        if !self.is_running {
            return;
        }
        let config = self.current().clone();
        let has_failed = config.startup_error().is_some();
        self.handle(Input::SetStatus(Status::EffectiveConfig(config.files.clone())));
        let seed = self.installation.seed ^ self.now().0;
        self.collector =
            (!has_failed && !config.pipelines.is_empty()).then(|| Collector::start(config, seed));
        self.down_since = has_failed.then(|| self.down_since.unwrap_or_else(Instant::now));
        self.next_export = Instant::now() + EXPORT_INTERVAL;
        self.observed_since = None;
        self.backlog_seen_at = None;
        self.blocked.clear();
        self.report_health();
    }

    fn report_health(&mut self) {
        if !self.is_running {
            return;
        }
        let (status, error) = match &self.collector {
            Some(it) if it.unhealthy_since().is_some() => ("StatusRecoverableError", "memory limit exceeded"),
            Some(_) => ("StatusOK", ""),
            None => (
                if self.installation.style == Style::Muster { IDLE_STATUS } else { "" },
                self.down_since.map_or("", |_| "the Collector does not start"),
            ),
        };
        let status = match self.blocked.is_empty() {
            true => status.to_owned(),
            false => waiting_status(self.blocked.iter().map(String::as_str)),
        };
        self.handle(Input::SetStatus(Status::Health(wire::ComponentHealth {
            healthy: error.is_empty(),
            start_time_unix_nano: self.collector.as_ref().map_or(0, |it| self.unix_nanos(it.started)),
            last_error: error.to_owned(),
            status,
            ..Default::default()
        })));
    }
}

fn new_session(
    installation: &Installation,
    saved: Option<Saved>,
    connection: ConnectionState,
) -> AgentSession {
    let capabilities = [
        Bit::ReportsOwnMetrics,
        Bit::ReportsHealth,
        Bit::ReportsHeartbeat,
        Bit::ReportsEffectiveConfig,
        Bit::AcceptsRemoteConfig,
        Bit::ReportsRemoteConfig,
        Bit::AcceptsRestartCommand,
    ];
    let settings_status =
        (installation.style == Style::Muster).then_some(Bit::ReportsConnectionSettingsStatus);
    let mut status = vec![Status::Description(wire::AgentDescription {
        identifying_attributes: vec![
            attribute("service.name", "otelcol".to_owned()),
            attribute("service.instance.id", installation.uid.to_string()),
        ],
        non_identifying_attributes: vec![
            attribute("host.name", installation.host.clone()),
            attribute("supervisor", format!("{:?}", installation.style)),
        ],
    })];
    if installation.style == Style::Muster {
        let custom = [
            VALIDATE_CAPABILITY,
            METRICS_CAPABILITY,
            DRAIN_CAPABILITY,
            COMPARE_CAPABILITY,
            USAGE_CAPABILITY,
            PAIR_CAPABILITY,
        ];
        status.push(Status::CustomCapabilities(custom.map(str::to_owned).into()));
    }
    let settings = agent::Settings {
        transport: if installation.polls { agent::Transport::Http } else { agent::Transport::WebSocket },
        timing: agent::Timing::default(),
        instance_uid: installation.uid,
        request_instance_uid: false,
        capabilities: capabilities.into_iter().chain(settings_status).collect(),
        status,
        saved,
    };
    let mut session = AgentSession::new(settings, installation.seed).unwrap();
    session.enable_custom_messages(8);
    if installation.style == Style::Muster {
        session.enable_command_status(CommandLog::default());
    }
    if installation.required_anchor().is_some() {
        session.require_attestation(false);
    }
    let scheme = if installation.polls { "http" } else { "ws" };
    let destination_endpoint = format!("{scheme}://{}/v1/opamp", installation.server);
    let local = wire::OpAmpConnectionSettings { destination_endpoint, ..Default::default() };
    session.enable_connection_settings(local, connection);
    session
}
