//! Published builds and jobs as ours. A job's container is added to the state, and started once it exists. A result is
//! sent again on each connection until the server has answered a ping after it.

use std::borrow::Cow;

use host_proto::desired::{DesiredRun, HealthCheck, ReplicaSpec, RestartPolicy, Stop};
use host_proto::id::{ReplicaId, TaskId};
use host_proto::task::{Job, JobKind, Outcome, Source, Status, TaskLog, TaskRef};
use host_proto::{Secret, ToAgent};
use ipnet::Ipv4Net;
use serde_json::json;

use super::AgentEdge;
use super::resources::{add_volume, replica, replica_at};
use crate::channel::{Channel, Envelope, encode, parse};
use crate::format::{self, BuildResult, set};
use crate::{Data, Result, ids};

const JOB_PREFIX: &str = "rep_job-";
/// Labels of a job's container, from which a restarted agent resumes the job.
const LABELS: [&str; 3] = ["5050.job", "5050.request", "5050.timeout"];
/// Maximum size of a result's `output`, and of a line that waits for its end.
const MAX_OUTPUT: usize = 64 << 10;
const ONLY_DOCKERFILES: &str = "this agent lacks Railpack, Nixpacks, buildCommand or envFile";

#[derive(Debug, Default)]
pub(super) struct Task {
    /// The ID of the server's request, and ours.
    reference: String,
    request: Option<ToAgent>,
    /// The image of a build, or the container of a job.
    image: Option<String>,
    pub(super) container: Option<ReplicaId>,
    is_started: bool,
    since: Option<u64>,
    /// The size of the log, its end, and its unfinished line.
    size: u64,
    output: String,
    line: String,
    /// With the number of round trips when it was sent.
    result: Option<(Data, u64)>,
}

pub(super) fn is_job(replica: &str) -> bool {
    replica.starts_with(JOB_PREFIX)
}

/// The format defines no payload for a cancellation, so it may name the target or its request anywhere.
pub(super) fn names(payload: &str, message: &Envelope, target: [&str; 2]) -> bool {
    let name = [payload, &message.reference, &message.id].into_iter().find(|it| !it.is_empty());
    name.is_some_and(|it| target.contains(&it))
}

fn timeout_ms(seconds: u64) -> u64 {
    set(seconds).unwrap_or(3600).saturating_mul(1000)
}

fn job(id: &TaskId, seconds: u64, work: JobKind) -> Task {
    let job = Job { id: id.clone(), log_offset: 0, timeout_ms: timeout_ms(seconds), work };
    Task { request: Some(ToAgent::Job(Box::new(job))), ..Task::default() }
}

/// The job that a container belongs to.
pub(super) fn resume(spec: &ReplicaSpec) -> Option<(TaskId, Task)> {
    let [id, reference, timeout] =
        LABELS.map(|it| spec.labels.get(it).filter(|_| spec.desired == DesiredRun::Job));
    let (id, replica_id) = (ids::local("", id?).ok()?, spec.replica_id.clone());
    let task = job(&id, timeout?.parse().ok()?, JobKind::OneOff { replica_id: replica_id.clone() });
    Some((id, Task { reference: reference?.clone(), container: Some(replica_id), ..task }))
}

impl Task {
    /// Sends the first `end` bytes of the text that waits.
    fn flush(&mut self, channel: &mut Channel, id: &TaskId, end: usize) {
        let lines = self.line.drain(..end).as_str().lines().map(str::to_owned).collect();
        let id = ids::published(id);
        match self.image {
            _ if end == 0 => {}
            Some(_) => channel.reply(&self.reference, &format::BuildLog { build_id: id, lines }),
            None => channel.reply(&self.reference, &format::JobLog { job_id: id, lines }),
        }
    }
}

impl AgentEdge {
    /// A repeated request only makes the session send the log and the result again.
    pub(super) fn resume_tasks(&mut self) {
        for task in self.tasks.values_mut() {
            task.is_started = false;
            task.result.iter_mut().for_each(|(_, round_trips)| *round_trips = 0);
            self.channel.to_peer.extend(task.result.iter().map(|(result, _)| result.clone()));
        }
    }

    /// Forgets the results that have arrived, and starts the tasks that need no container or have theirs.
    pub(super) fn advance_tasks(&mut self) {
        // The first round trip may have begun before the result was sent.
        let (now, round_trips, mut failed) = (self.channel.now, self.channel.round_trips, Vec::new());
        let has_arrived = |_: &_, it: &mut Task| it.result.as_ref().is_some_and(|it| round_trips >= it.1 + 2);
        for (id, _) in self.tasks.extract_if(.., has_arrived) {
            self.channel.notify(ToAgent::ResultAck(TaskRef { id }));
        }
        for (id, task) in self.tasks.iter_mut().filter(|(_, it)| !it.is_started && it.result.is_none()) {
            let waited = now.saturating_sub(*task.since.get_or_insert(now));
            let report = task.container.as_ref().and_then(|it| self.reports.get(it));
            task.is_started = task.container.is_none() || report.is_some_and(|it| it.container_id.is_some());
            match (task.request.clone(), report.and_then(|it| it.last_error.clone())) {
                (Some(request), _) if task.is_started => self.channel.notify(request),
                (_, Some(error)) => failed.push((id.clone(), Outcome::failed(error))),
                (Some(ToAgent::Job(job)), _) if waited > job.timeout_ms => {
                    failed.push((id.clone(), Outcome::new(Status::TimedOut, "it has no container")));
                }
                _ => {}
            }
        }
        failed.into_iter().for_each(|(id, outcome)| self.finish_task(&id, outcome));
    }

    pub(super) fn cancel(&mut self, payload: &str, message: &Envelope) {
        let found =
            self.tasks.iter().find(|(id, it)| names(payload, message, [&ids::published(id), &it.reference]));
        let Some((id, is_started)) = found.map(|(id, it)| (id.clone(), it.is_started)) else { return };
        if !is_started {
            self.finish_task(&id, Outcome::new(Status::Cancelled, "it was cancelled"));
        }
        self.channel.notify(ToAgent::JobCancel(TaskRef { id }));
    }

    pub(super) fn task_log(&mut self, log: &TaskLog) {
        let Some(task) = self.tasks.get_mut(&log.id) else { return };
        let known = usize::try_from(task.size.saturating_sub(log.offset)).ok();
        let new = known.and_then(|it| log.text.get(it..)).unwrap_or_default();
        task.size += new.len() as u64;
        task.output += new;
        task.output.drain(..task.output.ceil_char_boundary(task.output.len().saturating_sub(MAX_OUTPUT)));
        task.line += new;
        let end = task.line.rfind('\n').map_or(0, |it| it + 1);
        let end = if task.line.len() - end > MAX_OUTPUT { task.line.len() } else { end };
        task.flush(&mut self.channel, &log.id, end);
    }

    pub(super) fn finish_task(&mut self, id: &TaskId, outcome: Outcome) {
        let Some(task) = self.tasks.get_mut(id).filter(|it| it.result.is_none()) else { return };
        task.flush(&mut self.channel, id, task.line.len());
        let (id, error) = (ids::published(id), outcome.error.unwrap_or_default());
        let duration_ms = task.since.map_or(0, |it| self.channel.now.saturating_sub(it));
        let result = if let Some(image) = task.image.clone() {
            let (ok, digest) = (outcome.status == Status::Succeeded, outcome.digest.unwrap_or_default());
            let it = BuildResult { build_id: id, ok, duration_ms, image, digest, ..Default::default() };
            encode(
                "",
                &task.reference,
                &BuildResult { provider: "dockerfile".into(), diagnosis: error, ..it },
            )
        } else {
            let (exit_code, error) = outcome.exit_code.map_or((-1, error), |code| (code, String::new()));
            let (timed_out, output) = (outcome.status == Status::TimedOut, std::mem::take(&mut task.output));
            let it = format::JobResult { job_id: id, exit_code, timed_out, duration_ms, error, output };
            encode("", &task.reference, &it)
        };
        self.channel.to_peer.push_back(result.clone());
        task.result = Some((result, self.channel.round_trips));
        task.container = None;
    }

    /// What the agent cannot do is answered with a failed result.
    fn add_task(&mut self, id: &TaskId, request: &str, image: Option<String>, task: Result<Task>) {
        let (reference, error) = (request.to_owned(), task.as_ref().err().map(Outcome::failed));
        self.tasks.entry(id.clone()).or_insert(Task { reference, image, ..task.unwrap_or_default() });
        error.into_iter().for_each(|it| self.finish_task(id, it));
    }

    pub(super) fn start_build(&mut self, request: &str, it: format::Build) -> Result {
        let id: TaskId = ids::local("buildId", set(&*it.build_id).ok_or("buildId is missing")?)?;
        let source = it.source_image_auth.iter().map(|login| json!({
            "registry": host_proto::desired::registry_of(&it.source_image), "username": login.username, "password": login.password,
        }));
        let auth: Vec<_> = source.chain(self.local.registry.auth.iter().map(|it| json!(it))).collect();
        let build = context(&it).and_then(|(context, dockerfile)| parse(json!({
            "id": id, "timeout_ms": timeout_ms(it.timeout_sec), "image": it.image, "auth": auth, "no_cache": it.no_cache,
            "recipe": {
                "context": context, "dockerfile": dockerfile, "args": it.env, "platform": set(&*it.platform),
                "cache_from": set(&*it.cache_ref).as_slice(),
            },
        })));
        let task = build.map(|it| Task { request: Some(ToAgent::Build(it)), ..Task::default() });
        self.add_task(&id, request, Some(it.image), task);
        Ok(())
    }

    pub(super) fn start_job(&mut self, request: &str, it: format::Job) -> Result {
        let id: TaskId = ids::local("jobId", set(&*it.job_id).ok_or("jobId is missing")?)?;
        let task = match &*it.kind {
            _ if self.tasks.contains_key(&id) => return Ok(()),
            _ if !it.stdin.expose().is_empty() => Err("this agent does not support a job's stdin".to_owned()),
            "exec" => exec(&it).map(|work| job(&id, it.timeout_sec, work)),
            _ => self.add_container(request, it),
        };
        self.add_task(&id, request, None, task);
        Ok(())
    }

    /// A job has the fields of a replica under the same names.
    fn add_container(&mut self, request: &str, job: format::Job) -> Result<Task> {
        let mut it: format::Replica = parse(json!(job))?;
        it.id = format!("{JOB_PREFIX}{:.26}", ids::digest(job.job_id.as_bytes()));
        it.ip = set(it.ip).or_else(|| self.free_address(&job.network)).unwrap_or_default();
        let values = [job.job_id, request.to_owned(), job.timeout_sec.to_string()];
        it.labels.extend(LABELS.map(str::to_owned).into_iter().zip(values));
        for name in &job.volumes {
            add_volume(self.states.fresh.as_mut().map_or(&mut self.local, |it| &mut it.state), name)?;
        }
        let mut spec = replica(&it, &mut self.local)?;
        spec.desired = DesiredRun::Job;
        spec.stop = Stop::default();
        spec.restart.policy = RestartPolicy::No;
        spec.health.check = HealthCheck::Disabled;
        let (_, task) = resume(&spec).ok_or("jobId is not valid")?;
        self.local.replicas.push(spec);
        Ok(task)
    }

    /// The highest unused address of a network, since servers assign them from the lowest.
    fn free_address(&self, network: &str) -> Option<String> {
        let network = self.local.networks.iter().find(|it| it.name == network)?;
        let mut hosts = network.subnet.parse::<Ipv4Net>().ok()?.hosts();
        // The first one is the bridge's.
        hosts.next();
        let mut all = hosts.rev();
        all.find(|ip| replica_at(&self.local, (*ip).into()).is_none()).map(|it| it.to_string())
    }
}

/// Ours is a shell command.
fn exec(job: &format::Job) -> Result<JobKind> {
    let quote = |word: &str| shlex::try_quote(word).map(Cow::into_owned).map_err(|error| error.to_string());
    let mut command = String::new();
    for (name, value) in &job.env {
        command += &format!("export {};", quote(&format!("{name}={}", value.expose()))?);
    }
    command += "exec";
    for word in &job.cmd {
        command += &format!(" {}", quote(word)?);
    }
    Ok(JobKind::Exec { replica_id: ids::local("replicaId", &job.replica_id)?, command: Secret::new(command) })
}

/// A build's context and Dockerfile.
fn context(it: &format::Build) -> Result<(Source, String)> {
    let relative =
        |path: &str| path.split('/').filter(|it| !matches!(*it, "" | ".")).collect::<Vec<_>>().join("/");
    let (directory, dockerfile) = (relative(&it.root_dir), set(relative(&it.dockerfile_path)));
    let is_dockerfile = matches!(&*it.builder, "dockerfile" | "auto") && it.build_command.is_empty();
    let source = match (&it.git, set(it.tarball_url.clone()), set(&*it.source_image)) {
        (None, None, Some(image)) if !image.contains(char::is_whitespace) => {
            return Ok((Source::default(), format!("FROM {image}\n")));
        }
        _ if !is_dockerfile || it.env_file => return Err(ONLY_DOCKERFILES.to_owned()),
        (Some(git), ..) => {
            let login = set(git.token.expose()).map(|it| format!("x-access-token:{it}@")).unwrap_or_default();
            let url = git.url.trim_end_matches(".git").replacen("://", &format!("://{login}"), 1);
            Source::Remote(format!("{url}.git#{}:{directory}", set(&*git.commit).unwrap_or(&git.branch)))
        }
        (_, url, _) => {
            Source::Tarball { url: url.ok_or("git, tarballUrl or sourceImage is missing")?, directory }
        }
    };
    Ok((source, dockerfile.unwrap_or_else(|| "Dockerfile".to_owned())))
}
