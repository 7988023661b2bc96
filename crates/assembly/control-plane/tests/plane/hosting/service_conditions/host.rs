//! A simulated host whose replica reports a test can change at any time.

use std::collections::BTreeMap;
use std::time::Duration;

use host_proto::desired::{DesiredRun, DesiredState, ReplicaSpec};
use host_proto::image_check::{self, ImageChecked};
use host_proto::message::{Facts, ReplicaStatus};
use host_proto::report::{HealthState, ReplicaReport, ReplicaState, ResolvedImage};
use host_proto::task::backup::XATTRS;
use host_proto::task::{JOBS, Job, Outcome, TaskResult};
use host_proto::{Frame, ToAgent, ToServer};
use testkit::{HelloOptions, Machine, SimHost, until_async, with_deadline};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::fixture::TestServer;
use crate::hosting::hosts::Api;

type Edit = Box<dyn FnOnce(&mut Script) + Send>;

/// What the host reports. Replicas run unless `faults` says otherwise.
#[derive(Default)]
pub(crate) struct Script {
    /// The state and restart count of the replicas whose image contains the key.
    faults: BTreeMap<&'static str, (ReplicaState, u64)>,
    /// Limits `faults` to the replicas with this number.
    pub(crate) only_number: Option<u32>,
    /// The digest that every tag resolves to; `None` if the registry does not answer.
    pub(crate) tag_digest: Option<String>,
    /// The exit code of every replica.
    pub(crate) exit_code: Option<i64>,
    /// The health of every replica.
    pub(crate) health: HealthState,
    /// When the kernel killed a process of every replica.
    pub(crate) oom_kills: Vec<String>,
    outbox: Vec<ToServer>,
    pub(crate) replicas: Vec<ReplicaSpec>,
}

pub(crate) struct ScriptedHost {
    edits: mpsc::UnboundedSender<Edit>,
    jobs: mpsc::UnboundedReceiver<Job>,
    pub(crate) task: JoinHandle<()>,
}

pub(crate) fn digest(digit: char) -> String {
    format!("sha256:{}", digit.to_string().repeat(64))
}

impl ScriptedHost {
    /// Joins as `h1`.
    pub(crate) async fn join(server: &TestServer, api: &Api<'_>) -> Self {
        let machine = Machine::named("h1");
        let options = HelloOptions {
            facts: Some(Facts { ingress: true, ..machine.facts() }),
            features: [JOBS, XATTRS, image_check::FEATURE].map(str::to_owned).to_vec(),
            ..HelloOptions::default()
        };
        let token = api.join(&machine).await.host_token;
        let mut host = SimHost::connect(server.console, token.expose(), &machine, options).await;
        let (edits, mut queue) = mpsc::unbounded_channel::<Edit>();
        let (started, jobs) = mpsc::unbounded_channel();
        let task = tokio::spawn(async move {
            let mut script = Script::default();
            loop {
                tokio::select! {
                    Ok(frame) = host.next() => script.handle(&mut host, frame, &started).await,
                    Some(edit) = queue.recv() => {
                        edit(&mut script);
                        script.report();
                    }
                    else => return,
                }
                for message in std::mem::take(&mut script.outbox) {
                    host.send(message).await;
                }
            }
        });
        until_async("the host", async || api.host("h1").await.in_sync).await;
        Self { edits, jobs, task }
    }

    pub(crate) fn edit(&self, edit: impl FnOnce(&mut Script) + Send + 'static) {
        assert!(self.edits.send(Box::new(edit)).is_ok(), "the host has stopped");
    }

    pub(crate) fn set(&self, image: &'static str, state: ReplicaState, restarts: u64) {
        self.edit(move |script| script.faults.extend([(image, (state, restarts))]));
    }

    pub(crate) fn send(&self, message: ToServer) {
        self.edit(|script| script.outbox.push(message));
    }

    /// Waits for a job or a backup to start.
    pub(crate) async fn next_job(&mut self) -> Job {
        with_deadline("a job", self.jobs.recv()).await.unwrap()
    }
}

impl Script {
    async fn handle(
        &mut self,
        host: &mut SimHost,
        mut frame: Frame<ToAgent>,
        jobs: &mpsc::UnboundedSender<Job>,
    ) {
        match &mut frame.body {
            ToAgent::DesiredState(state) => {
                host.state
                    .lock()
                    .unwrap()
                    .inventory
                    .volumes
                    .extend(state.volumes.iter().map(|it| it.name.clone()));
                self.take_replicas(state);
            }
            // A deployment does without its look at the data and its quick backups.
            ToAgent::Job(job) if Duration::from_millis(job.timeout_ms) == scheduler::data_steps::QUICK => {
                let outcome = Outcome::failed("this host has no data");
                self.outbox.push(ToServer::JobResult(TaskResult {
                    id: job.id.clone(),
                    log_size: 0,
                    outcome,
                }));
            }
            ToAgent::Job(job) => drop(jobs.send((**job).clone())),
            ToAgent::ImageCheck(check) => {
                let (image, digest) = (check.image.clone(), self.tag_digest.clone());
                self.outbox.push(ToServer::ImageChecked(ImageChecked {
                    image,
                    digest,
                    error: "timeout".to_owned(),
                }));
            }
            _ => {}
        }
        host.handle(frame).await;
    }

    /// Keeps the replicas from `SimHost`, which would report all of them as running.
    fn take_replicas(&mut self, state: &mut DesiredState) {
        let before = std::mem::replace(&mut self.replicas, std::mem::take(&mut state.replicas));
        let gone = before.iter().filter(|old| self.replicas.iter().all(|it| it.replica_id != old.replica_id));
        let replicas = gone.map(|it| report(it, ReplicaState::Removed, 0)).collect();
        self.outbox.push(ToServer::ReplicaStatus(ReplicaStatus { replicas, progress: None }));
        self.report();
    }

    fn report(&mut self) {
        let current = |spec: &ReplicaSpec| {
            let applies = |image: &str| {
                spec.image.reference.contains(image) && self.only_number.is_none_or(|it| it == spec.number)
            };
            match (spec.desired, self.faults.iter().find(|(image, _)| applies(image))) {
                (DesiredRun::Running, Some((_, (state, restarts)))) => report(spec, *state, *restarts),
                (DesiredRun::Running, None) => report(spec, ReplicaState::Running, 0),
                _ => report(spec, ReplicaState::Creating, 0),
            }
        };
        let replicas = self
            .replicas
            .iter()
            .map(|it| ReplicaReport {
                exit_code: self.exit_code,
                health: self.health,
                oom_kills: self.oom_kills.clone(),
                ..current(it)
            })
            .collect();
        self.outbox.push(ToServer::ReplicaStatus(ReplicaStatus { replicas, progress: None }));
    }
}

fn report(spec: &ReplicaSpec, state: ReplicaState, restarts: u64) -> ReplicaReport {
    let ids = (spec.replica_id.clone(), spec.service_id.clone(), spec.release_id.clone());
    ReplicaReport {
        container_id: Some("c0ffee".to_owned()),
        restarts,
        resolved_image: Some(ResolvedImage {
            digest: digest('1'),
            local: false,
            versions: Default::default(),
        }),
        ..ReplicaReport::new(ids, &spec.spec_hash, state)
    }
}
