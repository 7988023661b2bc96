//! The agent-facing part of the driver: starts, reloads and checks the agent, and forwards its reports.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_config::counting::diversion;
use agent_config::sampling::TAP;
use fleet_model::remote_config::waiting_status;
use opamp_proto::agent::Status;
use opamp_proto::wire;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::Driver;
use super::launcher::{CONFIG, Launcher};
use super::telemetry::LogExporter;
use crate::collector::link::{Connection, Report};
use crate::component_errors::ComponentErrors;
use crate::description::{self, unix_nanos};
use crate::generic;
use crate::machine::Input;
use crate::output::Log;
use crate::plan::LaunchPlan;
use crate::process::{Event, Events, Process};
use crate::settings::Mode;
use crate::uplink::Change;

/// One agent process. It is kept after its exit, for its last output.
pub(super) struct Run {
    pub(super) process: Process,
    pub(super) events: mpsc::UnboundedReceiver<Event>,
    sender: Events,
    plan: Arc<LaunchPlan>,
    started: u64,
    pub(super) health: wire::ComponentHealth,
    pub(super) connection: Option<Connection>,
    pub(super) errors: ComponentErrors,
    /// The health check or reload command in progress.
    tasks: JoinSet<()>,
}

impl Run {
    pub(super) fn is_tapped(&self) -> bool {
        self.plan.desired.tap.is_some()
    }

    pub(super) fn spawn(
        launcher: &Launcher,
        plan: Arc<LaunchPlan>,
        argv: &[String],
        export: Option<LogExporter>,
    ) -> Result<Self, String> {
        let (agent, storage) = (&launcher.settings.agent, &launcher.storage.directory);
        let (sender, events) = mpsc::unbounded_channel();
        let mut log = Log::new((!agent.passthrough_logs).then(|| storage.join("agent.log")));
        let (failures, pattern) =
            (sender.clone(), agent.reload.as_ref().and_then(|it| it.error_output.clone()));
        let recent = launcher.recent.clone();
        let errors = ComponentErrors::default();
        let logged = errors.clone();
        let meter = launcher.link.as_ref().map(|link| link.meter.clone());
        let sink = move |line: &str| {
            // A full disk must not block the agent.
            let _ = log.write(line);
            recent.push(line);
            logged.read_line(line);
            if let Some(meter) = &meter {
                meter.read_line(line);
            }
            if let Some(export) = &export {
                export(line);
            }
            if let Some(pattern) = pattern.as_ref().filter(|pattern| line.contains(*pattern)) {
                let _ = failures.send(Event::ErrorOutput(format!("the agent printed {pattern:?}")));
            }
        };
        let process =
            launcher.spawn(argv, &plan.desired.executable, &storage.join(CONFIG), sender.clone(), sink)?;
        let (health, tasks) = (wire::ComponentHealth::default(), JoinSet::new());
        Ok(Self {
            process,
            events,
            sender,
            plan,
            started: unix_nanos(),
            health,
            connection: None,
            errors,
            tasks,
        })
    }
}

impl Driver {
    pub(super) fn start_agent(&mut self, plan: Arc<LaunchPlan>) -> Result<(), String> {
        self.run = None;
        let tapped = self.start_comparison(&plan);
        let written = self.start_counting(tapped);
        self.write_config(&written)?;
        self.watch_queues(&plan);
        let trial = self.trial.as_mut().filter(|trial| Arc::ptr_eq(&trial.plan, &plan));
        let is_for_tap = trial.as_ref().is_some_and(|trial| matches!(trial.job.change, Change::Tap(_)));
        let standby = trial.and_then(|trial| trial.prepared.standby.take());
        let run = self.run.insert(match standby.and_then(|standby| standby.release(&written)) {
            Some(run) => run,
            None => {
                let export = self.telemetry.as_ref().map(|telemetry| telemetry.log.clone());
                Run::spawn(&self.launcher, plan, &self.launcher.agent_command(None, "{config_dir}"), export)?
            }
        });
        if is_for_tap {
            run.started = self.sampling.started;
        }
        self.sampling.started = run.started;
        tracing::info!("agent started");
        if let Some(telemetry) = &self.telemetry {
            telemetry.starts.add(1, &[]);
        }
        Ok(())
    }

    fn write_config(&self, plan: &LaunchPlan) -> Result<std::path::PathBuf, String> {
        if let Mode::Generic(mode) = &self.launcher.settings.mode {
            self.client.set_effective_config(generic::effective_config(mode, &plan.desired));
        }
        self.launcher.storage.write(CONFIG, plan.files.as_ref().unwrap_or(&Default::default()))
    }

    pub(super) fn reload_agent(&mut self, plan: Arc<LaunchPlan>) -> Result<(), String> {
        let tapped = self.start_comparison(&plan);
        let written = self.start_counting(tapped);
        let directory = self.write_config(&written)?;
        self.watch_queues(&plan);
        let (Some(run), Some(reload)) = (&mut self.run, &self.launcher.settings.agent.reload) else {
            return Ok(());
        };
        tracing::info!("reloading the agent");
        // Discard events about the previous configuration.
        let queued: Vec<_> = std::iter::from_fn(|| run.events.try_recv().ok()).collect();
        for event in queued.into_iter().filter(|event| matches!(event, Event::Exited(_) | Event::Report(_))) {
            let _ = run.sender.send(event);
        }
        run.process.tail.clear();
        run.errors.clear();
        run.plan = plan.clone();
        run.tasks = JoinSet::new();
        if let Some(signal) = reload.signal {
            run.process.signal(signal);
            return Ok(());
        }
        let (launcher, argv, events) = (self.launcher.clone(), reload.command.clone(), run.sender.clone());
        run.tasks.spawn(async move {
            let (executable, limit) = (&plan.desired.executable, launcher.settings.agent.timing.startup);
            let _ = events.send(
                match launcher.run("the reload command", &argv, executable, &directory, limit).await {
                    Ok(()) => Event::Checked(launcher.check_health(executable).await),
                    Err(reason) => Event::ReloadFailed(reason),
                },
            );
        });
        Ok(())
    }

    pub(super) fn check_agent(&mut self) {
        let Some(run) = &mut self.run else { return };
        while run.tasks.try_join_next().is_some() {}
        if let Some(connection) = &run.connection {
            // The only request that the opamp extension always answers.
            let _ = connection.request_components();
        } else if self.launcher.link.is_none() && run.tasks.is_empty() {
            let (launcher, plan, events) = (self.launcher.clone(), run.plan.clone(), run.sender.clone());
            run.tasks.spawn(async move {
                let _ = events.send(Event::Checked(launcher.check_health(&plan.desired.executable).await));
            });
        }
    }

    pub(super) fn poll_oom(&mut self) {
        let remote = self.run.as_ref().and_then(|run| run.plan.desired.remote.as_ref());
        self.oom.poll(remote.map(|it| it.config_hash.clone()).unwrap_or_default());
    }

    pub(super) async fn handle_event(&mut self, event: Event) {
        let Some(run) = &mut self.run else { return };
        match event {
            Event::Exited(result) => {
                let exit_reason = result.err().unwrap_or(crate::process::ExitError::Code(0));
                tracing::info!("the agent {exit_reason}");
                run.started = 0;
                run.connection = None;
                run.tasks = JoinSet::new();
                let cause = self.oom.recent().map_or("", |_| " after running out of memory");
                self.feed(Input::Exited(format!("the agent {exit_reason}{cause}")));
            }
            // Only a candidate is blamed for output: a failed one can keep printing errors after its rollback.
            Event::ErrorOutput(_)
                if self.trial.as_ref().is_none_or(|it| !Arc::ptr_eq(&it.plan, &run.plan)) => {}
            Event::ErrorOutput(reason) | Event::ReloadFailed(reason) => {
                self.feed(Input::ReloadFailed(reason))
            }
            Event::Checked(result) => {
                let status = if result.is_ok() { "running" } else { "unhealthy" };
                let health = description::health(status, result.clone(), run.started);
                if (&health.status, &health.last_error) != (&run.health.status, &run.health.last_error) {
                    run.health = health;
                }
                self.feed(Input::Health(result));
                self.feed(Input::Responded);
            }
            Event::Report(report) => self.handle_report(*report).await,
        }
    }

    async fn handle_report(&mut self, report: Report) {
        let Some(run) = &mut self.run else { return };
        match report {
            Report::Connected(connection) => {
                connection.set_custom_capabilities(self.server_capabilities.clone());
                run.connection = Some(connection);
                self.probe_error = None;
            }
            Report::Disconnected => run.connection = run.connection.take().filter(|it| it.is_live()),
            Report::Responded => self.feed(Input::Responded),
            Report::Health(mut health) => {
                restore_receivers(&mut health);
                hide_own_components(&mut health);
                let result = if health.healthy { Ok(()) } else { Err(failure_cause(&health)) };
                run.health = wire::ComponentHealth { start_time_unix_nano: run.started, ..health };
                self.feed(Input::Health(result));
            }
            Report::Description(description) => {
                self.description = description;
                self.report_description();
            }
            // The previous report stands during a capture.
            Report::EffectiveConfig(_) if run.is_tapped() => {}
            Report::EffectiveConfig(config) => self.client.set_effective_config(without_tap(config)),
            Report::Components(components) => {
                self.sampling.components.clone_from(&components);
                self.client.set(Status::AvailableComponents(components));
            }
            Report::CustomCapabilities(names) => {
                let own = self.launcher.settings.custom_capabilities();
                self.client.set(Status::CustomCapabilities([names, own].concat()));
            }
            Report::Custom(message) => {
                if let Err(error) = self.client.send_custom_message(message).await {
                    tracing::warn!(%error, "dropped a custom message from the Collector");
                }
            }
        }
    }

    pub(super) fn report_description(&self) {
        let agent = &self.launcher.settings.agent;
        self.client.set_description(description::describe(
            agent,
            self.client.instance_uid(),
            &self.description,
        ));
    }

    pub(super) fn report_health(&mut self, health: wire::ComponentHealth) {
        if let Some(telemetry) = &self.telemetry {
            telemetry.healthy.record(health.healthy.into(), &[]);
        }
        self.health = health;
        self.publish_health();
    }

    pub(super) fn publish_health(&self) {
        let mut health = self.health.clone();
        if !self.drain.blocked.is_empty() {
            health.status = waiting_status(self.drain.blocked.iter().map(String::as_str));
            health.status_time_unix_nano = unix_nanos();
        }
        self.client.set_health(health);
    }

    /// Running nothing is healthy only if nothing was meant to run.
    pub(super) fn report_idle(&mut self) {
        let failure = self.config_error.as_ref();
        let failure =
            failure.map(|cause| format!("nothing is running, because the configuration failed: {cause}"));
        self.probe_error.iter().for_each(|reason| tracing::error!("{reason}"));
        let result = self.probe_error.clone().or(failure).map_or(Ok(()), Err);
        self.report_health(description::health("no configuration", result, 0));
        self.client.set_effective_config(wire::AgentConfigMap::default());
    }

    /// Reports a failure that the supervisor detected, with the agent's last reported component health.
    pub(super) fn report_down(&mut self, reason: &str) {
        let reason = self.explain(reason);
        tracing::warn!("{reason}");
        self.fail_restarts(&reason);
        let running = self.run.as_ref().filter(|run| run.started != 0);
        let status = if running.is_some() { "unhealthy" } else { "restarting" };
        let mut health = description::health(status, Err(reason), running.map_or(0, |run| run.started));
        health.component_health_map =
            running.map(|run| run.health.component_health_map.clone()).unwrap_or_default();
        self.report_health(health);
    }

    /// Appends the agent's last output to `reason`.
    pub(super) fn explain(&self, reason: &str) -> String {
        self.run.as_ref().map_or_else(|| reason.to_owned(), |run| run.process.tail.explain(reason))
    }
}

/// Taps and counts are no part of the configuration, and must not show as drift.
fn without_tap(mut config: wire::AgentConfigMap) -> wire::AgentConfigMap {
    for file in
        config.config_map.values_mut().filter(|file| String::from_utf8_lossy(&file.body).contains(TAP))
    {
        let root = crate::yaml::parse(&file.body).ok().flatten().map(agent_config::comparison::without_tap);
        if let Some(text) = root.and_then(|root| crate::yaml::print(&root).ok()) {
            file.body = text.into();
        }
    }
    config
}

/// The first error in the Collector's tree of components, or else its status.
fn failure_cause(health: &wire::ComponentHealth) -> String {
    let failing = health.component_health_map.iter().find(|(_, component)| !component.healthy);
    match failing {
        Some((name, component)) => format!("{name}: {}", failure_cause(component)),
        None if health.last_error.is_empty() => health.status.clone(),
        None => health.last_error.clone(),
    }
}

/// Shows the receivers that counting has diverted in their own pipelines again.
fn restore_receivers(health: &mut wire::ComponentHealth) {
    let pipelines = health.component_health_map.iter();
    let inputs: BTreeMap<_, _> = pipelines
        .filter_map(|(name, pipeline)| Some((diversion(name)?.to_owned(), pipeline.clone())))
        .collect();
    for (_, pipeline) in health.component_health_map.iter_mut().filter(|(name, _)| !name.contains(TAP)) {
        let own: Vec<_> =
            pipeline.component_health_map.keys().filter_map(|id| inputs.get(diversion(id)?)).collect();
        for input in own {
            if pipeline.healthy && !input.healthy {
                pipeline.healthy = false;
                pipeline.status.clone_from(&input.status);
                pipeline.last_error.clone_from(&input.last_error);
                pipeline.status_time_unix_nano = input.status_time_unix_nano;
            }
            pipeline.component_health_map.extend(input.component_health_map.clone());
        }
    }
}

/// Removes the pipelines that the supervisor has added, and its components in the user's.
fn hide_own_components(health: &mut wire::ComponentHealth) {
    health.component_health_map.retain(|name, _| !name.contains(TAP));
    health.component_health_map.values_mut().for_each(hide_own_components);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn health(healthy: bool, parts: &[(&str, wire::ComponentHealth)]) -> wire::ComponentHealth {
        let component_health_map =
            parts.iter().map(|(name, part)| ((*name).to_owned(), part.clone())).collect();
        wire::ComponentHealth { healthy, component_health_map, ..Default::default() }
    }

    #[test]
    fn a_diverted_receiver_fails_in_its_own_pipeline() {
        let (receiver, exporter) =
            (("receiver:otlp", health(false, &[])), ("exporter:debug", health(true, &[])));
        let forward = ("connector:forward/muster-supervisor-tap-input-0", health(true, &[]));
        let pipelines = [
            ("pipeline:logs", health(true, &[forward, exporter.clone()])),
            ("pipeline:logs/muster-supervisor-tap-input-0", health(false, std::slice::from_ref(&receiver))),
        ];
        let mut reported = health(false, &pipelines);
        restore_receivers(&mut reported);
        hide_own_components(&mut reported);
        assert_eq!(reported, health(false, &[("pipeline:logs", health(false, &[receiver, exporter]))]));
    }
}
