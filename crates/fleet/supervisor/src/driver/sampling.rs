//! Serves the sample capability. A capture that needs a tap only says so: the driver then adds the tap as a change of
//! its own, and removes it when no capture needs it. Any other change goes first, and also removes it.

use std::sync::Arc;
use std::time::Duration;

use agent_config::replay::{Replay, Replayed};
use agent_config::sampling::wire::{self, Capture, MAX_REQUEST_BYTES, Request, Response};
use agent_config::sampling::{Sink, component_type};
use bytes::Bytes;
use model::document::tree::Node;
use opamp_client::Client;
use opamp_proto::wire::{
    AgentCapabilities as Bit, AgentConfigMap, AgentRemoteConfig, CustomMessage, Message as _,
};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::Driver;
use super::comparing::TapRemoval;
use crate::capture::{Recorder, TapState};
use crate::collector::link::Components;
use crate::collector::{CONFIG_FILE, args_define_config};
use crate::plan::{Desired, LaunchPlan};
use crate::sidecar::{Listener, Program, exporter_type};
use crate::uplink::Change;

/// The subdirectory with the configurations of second Collectors.
pub(super) const DIRECTORY: &str = "sidecar";
const ID_BYTES: usize = size_of::<u64>();
/// How long a replay waits for the one before it.
const REPLAY_QUEUE_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_REPLAYS: usize = 4;
/// The pause after a failed attempt to remove the tap.
const RETRY_DELAY: Duration = Duration::from_secs(60);

pub(super) struct Sampling {
    pub(super) components: Components,
    /// The ID and the parts of a request that is still arriving.
    partial: (Bytes, Vec<u8>),
    /// At most one.
    pub(super) capture: JoinSet<()>,
    replays: JoinSet<()>,
    replaying: Arc<Semaphore>,
    /// Opened for the first tap.
    listener: Option<Listener>,
    /// The tap of the capture in progress.
    tap: Option<(Sink, watch::Sender<TapState>)>,
    pub(super) retry_at: Option<Instant>,
    /// When the agent last started for a reason other than a tap. A rollout must not count a capture as a crash.
    pub(super) started: u64,
}

impl Sampling {
    pub(super) fn new(components: Components) -> Self {
        Self {
            components,
            partial: Default::default(),
            capture: JoinSet::new(),
            replays: JoinSet::new(),
            replaying: Arc::new(Semaphore::new(1)),
            listener: None,
            tap: None,
            retry_at: None,
            started: 0,
        }
    }

    /// The tap that the Collector should have.
    pub(super) fn wanted(&self) -> Option<&Sink> {
        let is_active = |state: &watch::Sender<TapState>| !state.is_closed() && state.borrow().is_ok();
        self.tap.as_ref().filter(|(_, state)| is_active(state)).map(|(sink, _)| sink)
    }

    /// Ends the capture that waits for a tap.
    pub(super) fn refuse_tap(&self, reason: String) {
        if let Some((_, state)) = &self.tap {
            state.send_modify(|state| *state = Err(reason));
        }
    }
}

/// Whether a Collector has a component; `None` if it has not said.
fn has(components: &Components, section: &str, kind: &str) -> Option<bool> {
    let names = components.get(section)?.sub_component_map.keys();
    Some(names.map(|name| component_type(name)).any(|name| name == kind))
}

/// A build of the Collector.
#[derive(Clone)]
pub(super) struct Binary {
    pub(super) executable: std::path::PathBuf,
    pub(super) components: Components,
}

async fn respond(client: Client, id: Bytes, response: Result<Response, String>) {
    let response = response.unwrap_or_else(|error| Response { error: Some(error), ..Response::default() });
    for message in wire::split(&id, &response.encode_to_vec(), "response") {
        if let Err(error) = client.send_custom_message(message).await {
            return tracing::warn!(%error, "dropped the response to a sample request");
        }
    }
}

impl Driver {
    pub(super) fn handle_sample_message(&mut self, message: CustomMessage) {
        let Some(chunk) = message.data.get(ID_BYTES..) else { return };
        let (id, partial) = (Bytes::copy_from_slice(&message.data[..ID_BYTES]), &mut self.sampling.partial);
        if partial.0 != id || partial.1.len() > MAX_REQUEST_BYTES {
            *partial = (id.clone(), Vec::new());
        }
        partial.1.extend(chunk);
        if message.r#type == wire::PART {
            return;
        }
        let started = match Request::decode(std::mem::take(partial).1.as_slice()) {
            Ok(Request { plan: Some(request), .. }) => self.plan_capture(&request).map(|(root, recorder)| {
                let response = Response { plan: recorder.plan(&root), ..Response::default() };
                tokio::spawn(respond(self.client.clone(), id.clone(), Ok(response)));
            }),
            Ok(Request { capture: Some(request), .. }) => self.start_capture(id.clone(), &request),
            Ok(Request { replay: Some(request), .. }) => self.start_replay(id.clone(), request),
            _ => Err("its supervisor does not understand the request; upgrade it".to_owned()),
        };
        if let Err(reason) = started {
            tokio::spawn(respond(self.client.clone(), id, Err(reason)));
        }
    }

    /// The merged configuration, without a tap. `remote` replaces the remote files.
    pub(super) fn merged(&self, remote: Option<AgentConfigMap>) -> Result<Arc<Node>, String> {
        let mut desired = Desired { tap: None, ..self.current.desired.clone() };
        if let Some(mut config) = remote {
            // The server leaves secrets unfilled. As plain text, their references pass the allow lists.
            for file in config.config_map.values_mut() {
                let text = String::from_utf8_lossy(&file.body).replace("$${secret:", "${secret:");
                file.body = text.replace("${secret:", "$${secret:").into();
            }
            desired.remote = Some(AgentRemoteConfig { config: Some(config), ..Default::default() });
            desired.fallback = false;
        }
        let files = LaunchPlan::render(&self.launcher.settings, desired, self.launcher.port())?
            .files
            .unwrap_or_default();
        let root = files.get(CONFIG_FILE).map(|body| crate::yaml::parse(body)).transpose()?;
        Ok(root.flatten().unwrap_or_else(|| crate::yaml::map([])))
    }

    /// `needs` is the component that the work takes besides the exporter, with its section.
    fn program(&self, needs: Option<(&str, &str)>) -> Result<Program, String> {
        self.program_of(&self.running_binary(), needs)
    }

    pub(super) fn running_binary(&self) -> Binary {
        Binary {
            executable: self.current.desired.executable.clone(),
            components: self.sampling.components.clone(),
        }
    }

    pub(super) fn program_of(&self, binary: &Binary, needs: Option<(&str, &str)>) -> Result<Program, String> {
        let (launcher, agent) = (&self.launcher, &self.launcher.settings.agent);
        let sets_component = |arg: &String| {
            ["receivers", "processors", "connectors"]
                .iter()
                .any(|it| arg.trim_start_matches("--set=").starts_with(it))
        };
        if args_define_config(&agent.args) || agent.args.iter().any(sets_component) {
            return Err(
                "agent.args configures its Collector, which the supervisor cannot see; use agent.config_files"
                    .to_owned(),
            );
        }
        for (section, kind) in needs.into_iter().chain([("exporters", "otlphttp")]) {
            if has(&binary.components, section, kind) == Some(false) {
                return Err(format!("its Collector lacks {section}/{kind}; use a build that includes it"));
            }
        }
        let gates = agent.args.iter().enumerate().filter(|(index, arg)| {
            arg.starts_with("--feature-gates")
                || agent.args[..*index].last().is_some_and(|it| it == "--feature-gates")
        });
        let exporters = binary.components.get("exporters");
        Ok(Program {
            executable: binary.executable.clone(),
            args: gates.map(|(_, arg)| arg.clone()).collect(),
            env: agent.env.clone().into_iter().collect(),
            directory: launcher.storage.directory.join(DIRECTORY),
            lock: launcher.storage.lock.try_clone().map_err(|error| error.to_string())?,
            exporter_type: exporter_type(|name| {
                exporters.is_some_and(|it| it.sub_component_map.contains_key(name))
            }),
        })
    }

    fn plan_capture(&self, request: &Capture) -> Result<(Arc<Node>, Recorder), String> {
        if !self.launcher.settings.allows_samples {
            return Err("its supervisor does not allow samples; set `allow.samples: true` in its supervisor.yaml and \
                        restart it"
                .to_owned());
        }
        self.program(None)?;
        let root = self.merged(None)?;
        let recorder = Recorder::new(&root, request)?;
        Ok((root, recorder))
    }

    fn start_capture(&mut self, id: Bytes, request: &Capture) -> Result<(), String> {
        let (root, recorder) = self.plan_capture(request)?;
        let (plan, program, client) = (recorder.plan(&root), self.program(None)?, self.client.clone());
        let meter = self.usage.meter.clone();
        let finish = async move |response: Result<Response, String>| {
            let samples = response.iter().flat_map(|response| &response.samples);
            samples.flat_map(|sample| &sample.inputs).for_each(|input| meter.measure(&input.telemetry));
            respond(client, id, response).await;
        };
        if !self.sampling.capture.is_empty() {
            return Err("another capture is running; try again when it has ended".to_owned());
        }
        if plan.with_restart.is_empty() || (!request.restart && !plan.without_restart.is_empty()) {
            tracing::info!("capturing a sample in a second Collector");
            let capture = async move { finish(recorder.with_copies(&program, &root).await).await };
            self.sampling.capture.spawn(capture);
            return Ok(());
        }
        if !request.restart {
            return Err(format!(
                "sampling {} takes a restart, which was not confirmed",
                plan.with_restart.join(", ")
            ));
        }
        if !plan.losses.is_empty() && !request.accept_loss {
            return Err(format!(
                "a restart can lose data, which was not accepted: {}",
                plan.losses.join("; ")
            ));
        }
        let listener = match self.sampling.listener.take() {
            Some(listener) if listener.sink.exporter_type == program.exporter_type => listener,
            _ => Listener::bind(program.exporter_type)?,
        };
        tracing::info!("capturing a sample with a tap");
        let (exports, (state, tap)) = (listener.subscribe(), watch::channel(Ok(false)));
        self.sampling.tap = Some((listener.sink.clone(), state));
        self.sampling.listener = Some(listener);
        self.sampling.capture.spawn(async move { finish(recorder.with_tap(exports, tap).await).await });
        Ok(())
    }

    /// Tells the capture whether the tap runs.
    pub(super) fn publish_tap_state(&self) {
        let Some((_, state)) = &self.sampling.tap else { return };
        let is_removing =
            self.trial.as_ref().is_some_and(|it| it.plan.desired.tap.is_none()) && !self.drain.is_waiting();
        let tapped = self.run.as_ref().filter(|run| run.is_tapped());
        let next = match *state.borrow() {
            Ok(false) if tapped.is_some_and(|run| run.health.healthy) && !is_removing => true,
            // Lost health does not end a capture: a Collector reports it while it reloads.
            Ok(true) if tapped.is_none() => false,
            _ => return,
        };
        state.send_modify(|state| *state = Ok(next));
    }

    /// The change that adds or removes the tap, if one is due.
    pub(super) fn tap_change(&mut self) -> Option<Change> {
        self.sampling.retry_at.take_if(|at| *at <= Instant::now());
        let wanted = self.sampling.wanted();
        let is_due = wanted != self.current.desired.tap.as_ref() || self.is_tap_removal_due();
        (is_due && self.sampling.retry_at.is_none()).then(|| Change::Tap(wanted.cloned()))
    }

    pub(super) fn tap_failed(&mut self, reason: &str) {
        // A closed tap exports nothing, so one attempt to remove it is enough.
        self.comparing.removal = TapRemoval::None;
        self.sampling.refuse_tap(format!("its Collector does not run with a tap: {reason}"));
        self.sampling.retry_at = self.current.desired.tap.as_ref().map(|_| Instant::now() + RETRY_DELAY);
    }

    fn start_replay(&mut self, id: Bytes, request: wire::Replay) -> Result<(), String> {
        if !self.launcher.settings.capabilities.has(Bit::AcceptsRemoteConfig) {
            return Err("its supervisor does not accept remote configurations; set capabilities.accepts_remote_config"
                .to_owned());
        }
        while self.sampling.replays.try_join_next().is_some() {}
        let busy = "it is busy with other replays; try again";
        if self.sampling.replays.len() >= MAX_REPLAYS {
            return Err(busy.to_owned());
        }
        let wire::Replay { inputs, draft } = request;
        let (program, running) = (self.program(Some(("receivers", "otlp")))?, self.merged(None)?);
        let draft = self.merged(Some(draft));
        let (client, replaying) = (self.client.clone(), self.sampling.replaying.clone());
        let compare = async move {
            let _turn = timeout(REPLAY_QUEUE_TIMEOUT, replaying.acquire()).await.map_err(|_| busy)?;
            let (current, draft) = tokio::join!(
                replay(&program, Ok(running.clone()), &running, &inputs),
                replay(&program, draft, &running, &inputs)
            );
            let current =
                current.map_err(|reason| format!("its current configuration fails in a replay: {reason}"))?;
            let draft_error = draft.as_ref().err().cloned();
            Ok::<_, String>(Response {
                current,
                draft: draft.unwrap_or_default(),
                draft_error,
                ..Response::default()
            })
        };
        self.sampling.replays.spawn(async move { respond(client, id, compare.await).await });
        Ok(())
    }
}

async fn replay(
    program: &Program,
    root: Result<Arc<Node>, String>,
    running: &Node,
    inputs: &[agent_config::replay::Input],
) -> Result<Replayed, String> {
    let root = root?;
    crate::replay::run(program, Replay::new(&root, Some(running), inputs)).await
}
