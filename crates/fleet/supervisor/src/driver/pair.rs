//! Connects [`PairMachine`] to the offers, the queue of jobs and the OpAMP client. Every remote configuration and every
//! build goes through it.

use std::path::PathBuf;

use agent_config::notes;
use bytes::Bytes;
use fleet_model::pair::machine::{Action, Candidate, Offer, PairMachine, Stored};
use fleet_model::pair::{ACK_TYPE, Build, TARGET_TYPE};
use fleet_model::remote_config::PAIR_CAPABILITY;
use opamp_proto::agent::SavedConfig;
use opamp_proto::wire::{self, RemoteConfigStatuses};
use tokio::sync::oneshot;

use super::Driver;
use crate::storage::Storage;
use crate::uplink::{Change, Job};

pub(super) struct Pairing {
    pub(super) machine: PairMachine,
    written: Stored,
    /// The configuration that has no verdict.
    remote: Option<wire::AgentRemoteConfig>,
    staged: Option<Staged>,
    /// The client has yet to announce the failure of a build that was rejected here.
    expects_failure: bool,
}

/// The build that has no verdict.
struct Staged {
    executable: PathBuf,
    reply: Option<oneshot::Sender<Result<(), String>>>,
}

/// Without readable state, the first target retries what has failed.
pub(super) fn load(storage: &Storage) -> Stored {
    storage.pair_state().and_then(|bytes| notes::decode_json(&bytes)).unwrap_or_default()
}

/// The last offer, as the client resumes it. It asks again for one that it may still apply.
pub(super) fn resumed_offer(saved: &SavedConfig, running: Option<&wire::AgentRemoteConfig>) -> Option<Offer> {
    let verdict = match saved.status {
        RemoteConfigStatuses::Applied => Ok(()),
        RemoteConfigStatuses::Failed => Err(saved.error.clone()),
        _ if !saved.is_last_attempt() => return None,
        _ if running.is_some_and(|remote| remote.config_hash == saved.hash) => Ok(()),
        _ => Err("the supervisor exited while applying it".to_owned()),
    };
    Some(Offer { hash: saved.hash.to_vec(), verdict: Some(verdict) })
}

impl Pairing {
    pub(super) fn new(stored: Stored, running: Build, offer: Option<Offer>) -> Self {
        let machine = PairMachine::new(stored.clone(), running, offer);
        Self { machine, written: stored, remote: None, staged: None, expects_failure: false }
    }

    pub(super) fn offer_config(&mut self, remote: wire::AgentRemoteConfig) {
        self.machine.offer_config(remote.config_hash.to_vec());
        self.remote = Some(remote);
    }

    /// `version` is empty for a removal.
    pub(super) fn package_failed(&mut self, name: String, version: String, reason: String) {
        if std::mem::take(&mut self.expects_failure) {
            return;
        }
        let build = if version.is_empty() { Build::Local } else { Build::Package { name, version } };
        self.machine.fail_download(build, reason);
    }

    /// Whether other halves have arrived, or are expected, since the trial began.
    pub(super) fn is_trial_outdated(&self) -> bool {
        self.machine.trial().is_some_and(|trial| self.machine.candidate().as_ref() != Some(trial))
    }

    fn change(&self, candidate: Candidate) -> Option<Change> {
        let remote = self.remote.clone().filter(|_| candidate.config.is_some());
        let Some(build) = candidate.build else { return remote.map(Change::Remote) };
        Some(Change::Build { build, executable: self.staged.as_ref()?.executable.clone(), remote })
    }
}

impl Driver {
    /// Takes a job from one of the client's hooks.
    pub(super) fn receive_job(&mut self, Job { change, reply }: Job) {
        let (build, executable) = match change {
            Change::Build { build, executable, .. } => (build, executable),
            Change::Uninstall(directory) if self.current.desired.executable.starts_with(&directory) => {
                (Build::Local, self.launcher.settings.agent.executable.clone())
            }
            change => return self.queue.push_back(Job { change, reply }),
        };
        if executable != self.current.desired.executable {
            self.pairing.staged = Some(Staged { executable, reply });
            return self.pairing.machine.stage_build(build);
        }
        self.pairing.machine.set_running(build);
        if let Some(reply) = reply {
            let _ = reply.send(Ok(()));
        }
    }

    pub(super) fn handle_pair_message(&mut self, message: &wire::CustomMessage) {
        if message.r#type != TARGET_TYPE {
            return;
        }
        let Some(target) = notes::decode_json(&message.data) else { return };
        let ack = self.pairing.machine.set_target(target);
        // The server must see a withdrawn failure before the acknowledgement.
        self.perform_pair_actions();
        let (client, data) = (self.client.clone(), Bytes::from(notes::encode(&ack)));
        tokio::spawn(async move { super::custom::send(&client, PAIR_CAPABILITY, ACK_TYPE, data).await });
    }

    /// Reports verdicts, and keeps the job for the machine's candidate in the queue.
    pub(super) fn review_pair(&mut self) {
        self.perform_pair_actions();
        let machine = &self.pairing.machine;
        let wanted = machine.candidate().filter(|candidate| machine.trial() != Some(candidate));
        self.queue.retain(|job| job.change.candidate().is_none_or(|queued| Some(&queued) == wanted.as_ref()));
        if self.queue.iter().any(|job| job.change.candidate().is_some()) {
            return;
        }
        if let Some(change) = wanted.and_then(|candidate| self.pairing.change(candidate)) {
            self.queue.push_back(Job { change, reply: None });
        }
    }

    pub(super) fn perform_pair_actions(&mut self) {
        let stored = self.pairing.machine.stored();
        if stored != self.pairing.written {
            if let Err(reason) = self.launcher.storage.write_pair_state(&notes::encode(&stored)) {
                tracing::warn!("{reason}");
            }
            self.pairing.written = stored;
        }
        while let Some(action) = self.pairing.machine.poll_action() {
            match action {
                Action::ReportConfig(hash, result) => self.report_config(hash.into(), result),
                Action::ReportBuild(result) => {
                    self.pairing.expects_failure = result.is_err();
                    if let Some(reply) = self.pairing.staged.take().and_then(|staged| staged.reply) {
                        let _ = reply.send(result);
                    }
                }
                Action::RequestConfig => self.client.retry_config(),
                Action::RequestBuild => self.client.retry_packages(),
            }
        }
    }

    fn report_config(&mut self, hash: Bytes, result: Result<(), String>) {
        self.pairing.remote.take_if(|remote| remote.config_hash == hash);
        self.config_error = result.clone().err();
        let failed_with = result.is_err().then_some(self.current.desired.executable.as_path());
        self.launcher.storage.record_failed_executable(failed_with);
        let Err(reason) = result else {
            tracing::info!("remote configuration applied");
            return self.client.config_applied(hash);
        };
        if self.current.files.is_none() {
            self.report_idle();
        }
        self.client.config_failed(hash, reason);
    }
}
