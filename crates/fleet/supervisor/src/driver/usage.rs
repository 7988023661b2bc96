//! Reports what each source sends. A Collector that cannot count sources, or may not, is counted by its receivers.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use agent_config::comparison::without_tap;
use agent_config::counting::{self, Destination};
use agent_config::sampling::component_type;
use agent_config::{exporter_traits, notes};
use fleet_model::assignment::delivery::{self, Window};
use fleet_model::remote_config::USAGE_CAPABILITY;
use fleet_model::usage::report::{REPORT_TYPE, Report, Shortfall};
use fleet_model::usage::{Kind, Source};
use model::RunningTime;
use model::document::tree::Node;
use opamp_proto::wire::CustomMessage;
use tokio::time::{Instant, Interval, MissedTickBehavior};

use super::Driver;
use super::launcher::Launcher;
use crate::collector::link::{Components, METRICS_PATH};
use crate::collector::{METRICS_TOKEN_VARIABLE, args_define_config};
use crate::meter::{self, SharedMeter};
use crate::plan::LaunchPlan;
use crate::settings::Mode;
use crate::sidecar::exporter_type;

const MAX_TICK: Duration = Duration::from_secs(10);
/// How often the known sources are saved, so that one that stays silent after a power cut is missed.
const CHECKPOINT_INTERVAL: Duration = Duration::from_mins(5);
/// Listed among the receivers of a source that was counted from the Collector's own metrics.
const OWN_METRICS: &str = "";

pub(super) struct Usage {
    pub(super) meter: SharedMeter,
    /// `None` if the supervisor reports no usage.
    pub(super) ticks: Option<Interval>,
    /// For each signal, whether the last Collector that was started counts its sources.
    is_counting: [bool; delivery::Signal::ALL.len()],
    /// That Collector's configuration and executable.
    started: Option<(Arc<Node>, PathBuf)>,
    own_metrics: Window,
    saved_at: Instant,
}

impl Usage {
    pub(super) fn new(launcher: &Launcher, meter: SharedMeter) -> Self {
        let mut ticks = tokio::time::interval(
            launcher.settings.agent.own_metrics_interval.clamp(Duration::from_secs(1), MAX_TICK),
        );
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let ticks = launcher.settings.relays_metrics().then_some(ticks);
        Self {
            meter,
            ticks,
            is_counting: Default::default(),
            started: None,
            own_metrics: Window::default(),
            saved_at: Instant::now(),
        }
    }
}

impl Launcher {
    /// Lets a plan count if its Collector accepts that. Returns whether it does, which also proves the plan valid.
    pub(super) async fn enable_counts(
        &self,
        plan: &LaunchPlan,
        components: &Components,
    ) -> Result<bool, String> {
        let mut next = self.counts_destination(components);
        let mut outcome = Ok(false);
        while let Some(destination) = next {
            let Some(counting) = plan.with_counts(&destination) else { break };
            match self.validate_addition(&counting).await {
                Ok(()) => {
                    if let Err(reason) = outcome {
                        tracing::warn!("not measuring the sizes of records: {reason}");
                    }
                    let _ = plan.counts.set(destination);
                    return Ok(true);
                }
                Err(reason) => outcome = Err(reason),
            }
            next = destination.simpler();
        }
        outcome
    }

    /// Whether the settings let a Collector count its sources.
    fn may_count(&self) -> bool {
        let settings = &self.settings;
        settings.allows_usage && settings.relays_metrics() && !args_define_config(&settings.agent.args)
    }

    fn counts_destination(&self, components: &Components) -> Option<Destination> {
        let settings = &self.settings;
        let Mode::Collector(mode) = &settings.mode else { return None };
        let names =
            |section: &str| components.get(section).into_iter().flat_map(|it| it.sub_component_map.keys());
        let has_connector = names("connectors").any(|name| component_type(name) == "count");
        let mut types = BTreeSet::new();
        for section in ["connectors", "processors", "exporters"] {
            types.extend(names(section).map(|name| (section.to_owned(), name.clone())));
        }
        (has_connector && self.may_count()).then(|| Destination {
            components: types,
            url: format!("http://127.0.0.1:{}{METRICS_PATH}", self.port()),
            authorization: format!("Bearer ${{env:{METRICS_TOKEN_VARIABLE}}}"),
            exporter_type: exporter_type(|wanted| names("exporters").any(|name| name == wanted)),
            has_severities: mode.count_severities,
        })
    }
}

impl Driver {
    /// The plan whose files to write for a Collector that is about to start.
    pub(super) fn start_counting(&mut self, plan: Arc<LaunchPlan>) -> Arc<LaunchPlan> {
        let Some(root) = plan.root() else { return plan };
        self.usage
            .meter
            .lock()
            .flows
            .configure(exporter_traits::of(&root), exporter_traits::samples_log(&root));
        let counting = plan.counts.get().and_then(|destination| plan.with_counts(destination));
        let destination = plan.counts.get().filter(|_| counting.is_some());
        let is_counting = delivery::Signal::ALL.map(|signal| destination.is_some_and(|it| it.counts(signal)));
        self.usage.is_counting = is_counting;
        let root = without_tap(root);
        self.note_edit(&root, &plan);
        let mut meter = self.usage.meter.lock();
        meter.is_sampling = destination.is_some_and(Destination::samples);
        meter.shortfall = match destination {
            Some(destination) => (!destination.samples()).then_some(Shortfall::Sizes),
            None => {
                (self.launcher.may_count() && counting::sends_anything(&root)).then_some(Shortfall::Sources)
            }
        };
        let receivers = delivery::Signal::ALL.map(|signal| counting::receivers(&root, signal));
        meter.forget(|source, receiver| {
            let is_counting = is_counting[source.signal as usize];
            match receiver {
                OWN_METRICS => is_counting,
                _ => {
                    !receivers[source.signal as usize].contains(receiver)
                        || (!is_counting && source.kind != Kind::Receiver)
                }
            }
        });
        counting.map_or(plan, Arc::new)
    }

    /// Tells the meter what differs from the last start.
    fn note_edit(&mut self, root: &Arc<Node>, plan: &LaunchPlan) {
        let executable = &plan.desired.executable;
        let Some((old, old_executable)) = self.usage.started.replace((root.clone(), executable.clone()))
        else {
            return;
        };
        let edit = counting::edit(&old, root, old_executable != *executable);
        if !edit.changed.is_empty() || !edit.renamed.is_empty() {
            self.usage.meter.lock().edited(edit, meter::now());
        }
    }

    /// Counts what each receiver takes in. That also stands for the sources of a signal that is not counted.
    pub(super) fn count_receivers(&mut self, report: delivery::Report) {
        let now = RunningTime(self.now().0.cast_signed());
        let Usage { meter, is_counting, own_metrics, .. } = &mut self.usage;
        own_metrics.record(report, now);
        let reading = own_metrics.reading().filter(|reading| reading.at() == now);
        let counts =
            reading.and_then(|reading| reading.usage(RunningTime(i64::MIN))).unwrap_or_default().counts;
        for count in
            counts.into_iter().filter(|count| count.source.kind == Kind::Receiver && !count.is_zero())
        {
            let (signal, name) = (count.source.signal, count.source.name.clone());
            meter.lock().add(Source::new(signal, Kind::Input, &name), &count.records, &[], meter::now());
            if !is_counting[signal as usize] {
                meter.lock().add(count.source, &count.records, &[&name, OWN_METRICS], meter::now());
            }
        }
    }

    pub(super) fn handle_usage_ack(&self, body: &[u8]) {
        if let Some(ack) = notes::decode_json(body) {
            self.usage.meter.lock().acknowledge(ack);
        }
    }

    pub(super) async fn report_usage(&mut self) {
        let is_running = self.run.as_ref().is_some_and(|run| run.connection.is_some());
        self.usage.meter.lock().tick(meter::now(), is_running);
        if self.is_connected {
            let reports = self.usage.meter.lock().poll(meter::now());
            self.send_usage(reports).await;
        }
        if self.usage.saved_at.elapsed() >= CHECKPOINT_INTERVAL {
            self.usage.saved_at = Instant::now();
            let checkpoint = self.usage.meter.lock().checkpoint();
            meter::save(&self.launcher.storage.directory, &checkpoint);
        }
    }

    /// Sends the last counts, and keeps them in case the server does not store them.
    pub(super) async fn stop_usage(&self) {
        if self.usage.ticks.is_some() {
            let (reports, saved) = self.usage.meter.lock().stop(meter::now());
            meter::save(&self.launcher.storage.directory, &saved);
            if self.is_connected {
                self.send_usage(reports).await;
            }
        }
    }

    async fn send_usage(&self, reports: Vec<Report>) {
        for report in reports {
            let data = notes::encode(&report).into();
            let message = CustomMessage {
                capability: USAGE_CAPABILITY.to_owned(),
                r#type: REPORT_TYPE.to_owned(),
                data,
            };
            if self.client.send_custom_message(message).await.is_err() {
                return self.usage.meter.lock().reconnected();
            }
        }
    }
}
