//! Encodes metrics in the OpenMetrics format. A test keeps their names consistent with the alerts and dashboard in
//! docs/operations.

use std::fmt;
use std::sync::atomic::Ordering;
use std::time::SystemTime;

use fleet_core::metrics::OUTCOMES;
use fleet_model::ConfigState;
use hosting::metrics::HostingMetrics;
use model::alert::{Rule, Severity};
use model::condition::{Condition, Status};
use model::hold::HoldKind;
use opamp_server::Transport;
use opamp_server::traffic::{Count, Flow, Reason};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, text};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

use super::Snapshot;

/// The response's content type.
pub(crate) const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

const TRANSPORTS: [(&str, Transport); 2] = [("websocket", Transport::WebSocket), ("http", Transport::Http)];

/// Encodes a snapshot.
pub(crate) fn write(snapshot: Snapshot) -> Result<String, fmt::Error> {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(snapshot));
    let mut page = String::with_capacity(16 * 1024);
    text::encode(&mut page, &registry)?;
    Ok(page)
}

impl Collector for Snapshot {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let mut page = Page(encoder);
        self.agents(&mut page)?;
        self.hosting(&mut page)?;
        self.messages(&mut page)?;
        self.store(&mut page)?;
        self.console(&mut page)?;
        self.process(&mut page)
    }
}

impl Snapshot {
    fn agents(&self, page: &mut Page<'_>) -> fmt::Result {
        let agents = &self.agents;
        let states = [
            ("connected", agents.connected),
            ("silent", agents.silent),
            ("disconnected", agents.disconnected),
            ("replaced", agents.replaced),
        ];
        page.gauges("muster_agents", "Known agents, by state", "state", states)?;
        let live = agents.connected + agents.silent;
        let health_counts = [
            ("healthy", agents.healthy),
            ("unhealthy", agents.unhealthy),
            ("unknown", live.saturating_sub(agents.healthy + agents.unhealthy)),
        ];
        page.gauges(
            "muster_agents_health",
            "Connected and silent agents, by health",
            "health",
            health_counts,
        )?;
        let configs =
            ConfigState::ALL.map(|state| (state.as_str(), self.configs.get(&state).copied().unwrap_or(0)));
        page.gauges("muster_agents_config", "Agents, by configuration state", "state", configs)?;
        let sessions = [("websocket", self.sessions[0]), ("http", self.sessions[1])];
        page.gauges("muster_opamp_sessions", "Active agent sessions, by transport", "transport", sessions)?;
        let websockets = self.fleet.websockets() as u64;
        page.gauge("muster_opamp_websockets", "Open WebSocket connections", websockets as f64)?;
        let admission = self.fleet.admission();
        page.gauge(
            "muster_opamp_admissions_pending",
            "Agents that are being admitted",
            admission.pending() as f64,
        )?;
        let shed = ConstCounter::new(admission.shed());
        page.metric("muster_opamp_admissions_shed", "Agents told to retry by admission control", &shed)?;
        let checks = ConstCounter::new(self.fleet.counters().agent_checks.load(Ordering::Relaxed));
        page.metric("muster_rollout_agent_checks", "Times that rollouts have looked at an agent", &checks)?;
        let enrolments = OUTCOMES.iter().zip(&self.fleet.counters().enrolments);
        let enrolments = enrolments.map(|(label_value, count)| (*label_value, count.load(Ordering::Relaxed)));
        page.counters("muster_enrolments", "Agent enrolment attempts, by outcome", "outcome", enrolments)
    }

    fn hosting(&self, page: &mut Page<'_>) -> fmt::Result {
        page.gauge("muster_cluster_servers", "Live servers", self.servers as f64)?;
        page.gauge(
            "muster_cluster_leader",
            "Whether this server leads",
            u8::from(self.hosting.is_some()).into(),
        )?;
        let Some(hosting) = &self.hosting else { return Ok(()) };
        let firing = |severity| self.firing.iter().filter(|it| **it == severity).count() as u64;
        let firing = Severity::ALL.map(|it| (it.as_str(), firing(it)));
        page.gauges("muster_alerts_firing", "Firing alerts, by severity", "severity", firing)?;
        self.conditions(page)?;
        let held = |kind| self.holds.iter().filter(|it| **it == kind).count() as u64;
        let held = HoldKind::ALL.map(|it| (it.as_str(), held(it)));
        page.gauges("muster_holds", "Changes that wait for a person, by kind", "kind", held)?;
        let HostingMetrics {
            hosts,
            adopting,
            without_engine,
            services,
            desired,
            ready,
            deployments,
            certificate_expiry,
        } = hosting;
        page.gauges("muster_hosts", "Hosts, by state", "state", hosts.iter().copied())?;
        let adopting_help = "Hosts with removals suspended until an operator allows them";
        page.gauge("muster_hosts_adopting", adopting_help, *adopting as f64)?;
        let no_engine_help = "Connected hosts whose container engine is not responding";
        page.gauge("muster_hosts_without_engine", no_engine_help, *without_engine as f64)?;
        page.gauges("muster_services", "Services, by state", "state", services.iter().copied())?;
        let replicas = [("wanted", *desired), ("ready", *ready)];
        page.gauges("muster_replicas", "Desired and ready replicas", "state", replicas)?;
        let help = "When the first certificate of a domain expires, by source";
        page.gauges(
            "muster_domain_certificate_end_seconds",
            help,
            "source",
            certificate_expiry.iter().copied(),
        )?;
        let help = "Finished deployments, by outcome";
        page.counters("muster_deployments", help, "outcome", deployments.iter().copied())
    }

    fn messages(&self, page: &mut Page<'_>) -> fmt::Result {
        /// Metric name, help text and counter accessor.
        type FlowMetric = (&'static str, &'static str, fn(&Flow) -> &Count);
        let flows: [FlowMetric; 6] = [
            ("muster_opamp_messages_received", "Messages from agents", |flow| &flow.messages_in),
            ("muster_opamp_received_bytes", "Uncompressed bytes received from agents", |flow| &flow.bytes_in),
            ("muster_opamp_messages_sent", "Messages to agents", |flow| &flow.messages_out),
            ("muster_opamp_sent_bytes", "Uncompressed bytes sent to agents", |flow| &flow.bytes_out),
            ("muster_opamp_reports", "Messages that changed an agent's state", |flow| &flow.reports),
            ("muster_opamp_heartbeats", "Messages processed without a state change", |flow| &flow.heartbeats),
        ];
        let traffic = self.fleet.traffic();
        for (name, help, counter) in flows {
            let values = TRANSPORTS
                .map(|(label_value, transport)| (label_value, counter(traffic.over(transport)).get()));
            page.counters(name, help, "transport", values)?;
        }
        let refused = Reason::ALL.map(|reason| (reason.as_str(), traffic.refused(reason).get()));
        page.counters("muster_opamp_refused", "Rejected requests and messages", "reason", refused)
    }

    fn store(&self, page: &mut Page<'_>) -> fmt::Result {
        page.gauge(
            "muster_write_behind_bytes",
            "Reported bytes waiting to be written to the database",
            self.backlog_bytes as f64,
        )?;
        page.gauge(
            "muster_write_behind_age_seconds",
            "Age of the oldest unwritten change",
            self.backlog_age.as_secs_f64(),
        )?;
        let failing = f64::from(u8::from(self.writes_failing));
        page.gauge("muster_write_behind_failing", "1 while the database is not accepting writes", failing)?;
        let batch = &self.fleet.counters().batch;
        page.metric("muster_store_batch_seconds", "Time to write a batch of changes", batch)?;
        let enrolment = &self.fleet.counters().enrolment;
        page.metric(
            "muster_store_enrolment_seconds",
            "Time to enrol an agent and commit it to disk",
            enrolment,
        )?;
        let files = [("database", self.database_bytes), ("log", self.wal_bytes)];
        page.gauges("muster_database_bytes", "Size of the database files", "file", files)?;
        page.gauge("muster_disk_free_bytes", "Free space on the database disk", self.free_bytes as f64)
    }

    fn conditions(&self, page: &mut Page<'_>) -> fmt::Result {
        let count = |rule: Rule, status: Status| -> u64 {
            let is_match = |it: &Condition| {
                it.rule == rule && it.status == status && !it.is_expected && !it.is_consequence()
            };
            self.subjects.iter().filter(|it| it.conditions.iter().any(is_match)).map(|it| it.count).sum()
        };
        let unmet = Rule::ALL.map(|rule| (rule.as_str(), count(rule, Status::False)));
        page.gauges(
            "muster_conditions_false",
            "Objects with a false condition, by alert rule",
            "rule",
            unmet,
        )?;
        let unknown = |rule| count(rule, Status::Unknown) + u64::from(self.unchecked.contains(&rule));
        let unknown = Rule::ALL.map(|rule| (rule.as_str(), unknown(rule)));
        page.gauges(
            "muster_conditions_unknown",
            "Objects with an unknown condition, by alert rule",
            "rule",
            unknown,
        )
    }

    fn console(&self, page: &mut Page<'_>) -> fmt::Result {
        page.gauge("muster_event_streams", "Open console event streams", self.event_streams as f64)?;
        let failed = self.logins_failed;
        page.metric("muster_logins_failed", "Failed logins", &ConstCounter::new(failed))?;
        if let Some(expires_at) = self.certificate_expiry {
            page.gauge(
                "muster_certificate_end_seconds",
                "Server certificate expiry as a Unix timestamp",
                expires_at as f64,
            )?;
        }
        page.gauges(
            "muster_build_info",
            "Constant 1, labelled with the version",
            "version",
            [(&*self.version, 1)],
        )
    }

    fn process(&self, page: &mut Page<'_>) -> fmt::Result {
        let process = &self.process;
        let cpu = ConstCounter::new(process.cpu.as_secs_f64());
        page.metric("process_cpu_seconds", "User and system CPU time", &cpu)?;
        page.gauge("process_resident_memory_bytes", "Resident memory", process.resident as f64)?;
        page.gauge("process_open_fds", "Open file descriptors", process.open_fds as f64)?;
        page.gauge("process_max_fds", "Maximum number of open file descriptors", process.max_fds as f64)?;
        let started = self.started.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        page.gauge(
            "process_start_time_seconds",
            "Server start time as a Unix timestamp",
            started.as_secs_f64(),
        )
    }
}

/// Helpers for encoding metrics.
struct Page<'a>(DescriptorEncoder<'a>);

impl Page<'_> {
    fn metric(&mut self, name: &str, help: &str, metric: &dyn EncodeMetric) -> fmt::Result {
        let encoder = self.0.encode_descriptor(name, help, None, metric.metric_type())?;
        metric.encode(encoder)
    }

    fn gauge(&mut self, name: &str, help: &str, value: f64) -> fmt::Result {
        self.metric(name, help, &ConstGauge::new(value))
    }

    fn gauges<'w>(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        values: impl IntoIterator<Item = (&'w str, u64)>,
    ) -> fmt::Result {
        let values =
            values.into_iter().map(|(label_value, value)| (label_value, ConstGauge::new(value as f64)));
        self.family(name, help, label, values)
    }

    fn counters<'w>(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        values: impl IntoIterator<Item = (&'w str, u64)>,
    ) -> fmt::Result {
        self.family(
            name,
            help,
            label,
            values.into_iter().map(|(label_value, value)| (label_value, ConstCounter::new(value))),
        )
    }

    fn family<'w, M: EncodeMetric>(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        values: impl IntoIterator<Item = (&'w str, M)>,
    ) -> fmt::Result {
        let mut values = values.into_iter().peekable();
        let Some(kind) = values.peek().map(|(_, metric)| metric.metric_type()) else { return Ok(()) };
        let mut encoder = self.0.encode_descriptor(name, help, None, kind)?;
        for (label_value, metric) in values {
            metric.encode(encoder.encode_family(&[(label, label_value)])?)?;
        }
        Ok(())
    }
}
