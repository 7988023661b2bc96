//! Builds and jobs. The format does not promise that a repeated request runs once, so a job is never sent twice.

use host_proto::ToServer;
use host_proto::id::{ServiceId, TaskId};
use host_proto::task::{Build, Job, JobKind, MAX_LOG, MAX_LOG_CHUNK, Outcome, Status, TaskLog, TaskResult};

use super::{DOCKERFILE, ServerEdge, UPLOADS_PATH, lacks};
use crate::channel::{Data, encode};
use crate::format::{self, Message, set};
use crate::{Result, ids, limits};

/// How long after its timeout a task counts as lost.
const GRACE_MS: u64 = 120_000;

/// The server treats the logs and results of builds and jobs alike.
#[derive(Debug, Default)]
pub(super) struct Task {
    log_size: u64,
    is_sent: bool,
    is_cancelled: bool,
    deadline: Option<u64>,
    /// Kept until the server has stored it.
    outcome: Option<Outcome>,
}

impl ServerEdge {
    /// Names a task that the host may have received on an earlier connection. A build is harmless to send again.
    pub fn resume(&mut self, id: TaskId, is_build: bool, log_size: u64) {
        self.known.tasks.insert(id, Task { log_size, is_sent: !is_build, ..Task::default() });
    }

    /// The server repeats a request every minute until it has the result.
    pub(super) fn start(&mut self, id: &TaskId, timeout_ms: u64, request: Result<Data>) {
        let (task, now) = (self.known.tasks.entry(id.clone()).or_default(), self.channel.now);
        let is_overdue = now > *task.deadline.get_or_insert(now + timeout_ms + GRACE_MS);
        let outcome = match (task.outcome.clone(), std::mem::replace(&mut task.is_sent, true), request) {
            (Some(outcome), ..) => outcome,
            (_, true, _) if is_overdue => Outcome::new(Status::Lost, "its host reported no result"),
            (_, true, _) => return,
            _ if task.is_cancelled => Outcome::failed(""),
            (.., Err(setting)) => Outcome::failed(lacks(&setting)),
            (.., Ok(request)) => return self.channel.to_peer.push_back(request),
        };
        self.finish(id.as_str(), outcome);
    }

    pub(super) fn cancel(&mut self, id: &TaskId, message: &impl Message) {
        self.known.tasks.entry(id.clone()).or_default().is_cancelled = true;
        self.channel.reply(id.as_str(), message);
    }

    pub(super) fn finish(&mut self, id: &str, mut outcome: Outcome) {
        let Some((id, task)) = self.known.tasks.iter_mut().find(|it| it.0.as_str() == id) else { return };
        if task.is_cancelled && outcome.status == Status::Failed {
            outcome = Outcome::new(Status::Cancelled, "it was cancelled");
        }
        // The result must not wait for a log that cannot be sent again.
        let outcome = task.outcome.get_or_insert(outcome).clone();
        self.channel.notify(ToServer::JobResult(TaskResult { id: id.clone(), log_size: 0, outcome }));
    }

    pub(super) fn task_log(&mut self, id: &str, lines: &[String]) {
        let Some((id, task)) = self.known.tasks.iter_mut().find(|it| it.0.as_str() == id) else { return };
        let mut log: String = lines.iter().flat_map(|it| [it.trim_end_matches('\n'), "\n"]).collect();
        while !log.is_empty() && task.log_size < MAX_LOG {
            let (offset, text) =
                (task.log_size, String::from_iter(log.drain(..log.floor_char_boundary(MAX_LOG_CHUNK))));
            task.log_size += text.len() as u64;
            self.channel.notify(ToServer::JobLog(TaskLog { id: id.clone(), offset, text }));
        }
    }

    pub(super) fn build_result(&mut self, it: format::BuildResult) {
        let outcome = match set(it.digest).or(it.image.split_once('@').map(|it| it.1.to_owned())) {
            _ if !it.ok => Outcome::failed(set(&*it.diagnosis).unwrap_or("the build failed")),
            None => Outcome::failed("its host reported no digest"),
            digest => Outcome { digest, ..Outcome::default() },
        };
        self.finish(&it.build_id, outcome);
    }

    pub(super) fn job_result(&mut self, it: format::JobResult) {
        if self.known.tasks.iter().any(|(id, task)| id.as_str() == it.job_id && task.log_size == 0) {
            self.task_log(&it.job_id, set(it.output).as_slice());
        }
        let outcome = match (it.timed_out, set(it.error), it.exit_code) {
            (true, ..) => Outcome::new(Status::TimedOut, "it exceeded its timeout"),
            (_, Some(error), ..=0) => Outcome::failed(error),
            (.., 0) => Outcome { exit_code: Some(0), ..Outcome::default() },
            (.., code) => {
                Outcome { exit_code: Some(code), ..Outcome::failed(format!("it exited with code {code}")) }
            }
        };
        self.finish(&it.job_id, outcome);
    }

    pub(super) fn build(&self, build: &Build) -> Result<Data> {
        limits::build(build).and(limits::recipe(&build.recipe))?;
        let (recipe, mut it) = (&build.recipe, format::Build::default());
        it.build_id = build.id.to_string();
        it.image = self.image(&build.image);
        it.env = recipe.args.clone();
        // A service's first build precedes its ID, so the repository stands for it.
        it.service_id =
            ids::derived::<ServiceId>(build.image.rsplit_once(':').unwrap_or_default().0)?.to_string();
        it.tarball_url = format!("{}{UPLOADS_PATH}/{}", self.settings.public_url, build.id);
        (it.builder, it.dockerfile_path) = ("dockerfile".to_owned(), DOCKERFILE.to_owned());
        it.cache_ref = recipe.cache_from.first().map(|it| self.image(it)).unwrap_or_default();
        it.platform = recipe.platform.clone().unwrap_or_else(|| self.known.hello.1.clone());
        (it.no_cache, it.timeout_sec) = (build.no_cache, build.timeout_ms.div_ceil(1000));
        Ok(encode(&it.build_id, "", &it))
    }

    /// A job's volumes are in the state, so it creates none.
    pub(super) fn job(&self, job: &Job) -> Result<Data> {
        let (kind, id, command) = match &job.work {
            JobKind::PreDeploy { replica_id } => ("pre_deploy", replica_id, None),
            JobKind::Cron { replica_id } => ("cron", replica_id, None),
            JobKind::OneOff { replica_id } => ("maintenance", replica_id, None),
            JobKind::Exec { replica_id, command } => ("exec", replica_id, Some(command.expose())),
            _ => return Err("backups, restores and moves".to_owned()),
        };
        let (spec, mut it) = (self.spec(id).ok_or("a job without a container")?, format::Job::default());
        it.job_id = job.id.to_string();
        it.kind = kind.to_owned();
        it.timeout_sec = job.timeout_ms.div_ceil(1000);
        if let Some(command) = command {
            (it.replica_id, it.cmd) = (id.to_string(), ["/bin/sh", "-c", command].map(str::to_owned).into());
        } else {
            let own = limits::job(spec).and_then(|()| self.replica(spec))?;
            it.image = own.image;
            it.cmd = own.cmd;
            it.env = own.env;
            it.user = own.user;
            it.labels = own.labels;
            (it.network, it.ip, it.mem_limit_mb) = (own.network, own.ip, own.mem_limit_mb);
            (it.mounts, it.files) = (own.mounts, own.files);
        }
        Ok(encode(&it.job_id, "", &it))
    }
}
