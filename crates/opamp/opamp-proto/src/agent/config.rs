//! Tracks the last remote configuration and its status. The application applies the configuration and reports the
//! outcome.

use bytes::Bytes;

use super::{AgentSession, Event, Output, SavedConfig};
use crate::hash::config_hash;
use crate::wire::{self, AgentCapabilities as Bit, RemoteConfigStatuses};

/// The outcome of applying a remote configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigOutcome {
    /// The configuration is in effect.
    Applied,
    /// The configuration could not be applied. The message is for the operator.
    Failed(String),
}

/// A configuration is not requested again after the process has exited this many times while applying it.
const MAX_INTERRUPTIONS: u32 = 2;

/// Maximum length of a reported error message in bytes, to keep it readable for operators.
const MAX_ERROR_BYTES: usize = 4096;

#[derive(Debug, Default)]
pub(super) struct RemoteConfig {
    last: Option<SavedConfig>,
    /// Identifies the configuration: the server's hash, or a content hash if the server sent none.
    identity: Option<Bytes>,
    /// Hash of the configuration that earlier processes exited while applying, and how many did.
    interrupted: Option<(Bytes, u32)>,
}

impl SavedConfig {
    /// Whether a session that resumes while this configuration is being applied reports it as FAILED.
    pub const fn is_last_attempt(&self) -> bool {
        self.interruptions + 1 >= MAX_INTERRUPTIONS
    }
}

impl RemoteConfig {
    /// Resumes from persisted state. The returned status, if any, belongs in the first report.
    ///
    /// If the process exited while applying a configuration, its progress is unknown. The agent then reports no hash,
    /// so that the server offers the configuration again. After two such exits it reports FAILED instead, because a
    /// configuration that kills the agent would otherwise be retried forever.
    pub(super) fn resume(saved: Option<SavedConfig>) -> (Self, Option<wire::RemoteConfigStatus>) {
        let Some(mut saved) = saved else { return (Self::default(), None) };
        if saved.status == RemoteConfigStatuses::Applying {
            let is_last_attempt = saved.is_last_attempt();
            saved.interruptions += 1;
            if !is_last_attempt {
                let interrupted = Some((saved.hash, saved.interruptions));
                let unset = wire::RemoteConfigStatus::default();
                return (Self { interrupted, ..Self::default() }, Some(unset));
            }
            saved.status = RemoteConfigStatuses::Failed;
            saved.error =
                format!("the agent exited {} times while applying this configuration", saved.interruptions);
        }
        let status = status_message(&saved);
        (Self { identity: Some(saved.hash.clone()), last: Some(saved), interrupted: None }, Some(status))
    }

    pub(super) fn saved(&self) -> Option<SavedConfig> {
        self.last.clone()
    }

    fn interruptions(&self, hash: &Bytes) -> u32 {
        self.interrupted
            .as_ref()
            .filter(|(interrupted, _)| interrupted == hash)
            .map_or(0, |(_, count)| *count)
    }
}

fn status_message(saved: &SavedConfig) -> wire::RemoteConfigStatus {
    wire::RemoteConfigStatus {
        last_remote_config_hash: saved.hash.clone(),
        status: saved.status.into(),
        error_message: saved.error.clone(),
    }
}

impl AgentSession {
    /// Handles a remote configuration offer. A repeated offer is not applied again, but it shows that the server lacks
    /// our status, so the next message repeats it. It does not trigger a message, because some servers include the
    /// offer in every response.
    pub(super) fn handle_config_offer(&mut self, offer: wire::AgentRemoteConfig) {
        if !self.capabilities.value.has(Bit::AcceptsRemoteConfig) {
            let reason =
                "remote_config was offered, but the agent does not accept remote configuration".to_owned();
            return self.event(Event::Ignored { reason });
        }
        let wire::AgentRemoteConfig { config, config_hash: hash } = offer;
        let identity = match (&config, hash.is_empty()) {
            (Some(config), true) => config_hash(config),
            _ => hash.clone(),
        };
        if self.config.identity.as_ref() == Some(&identity) {
            self.resend.repeat.insert(crate::Part::RemoteConfigStatus);
            return;
        }
        self.config.identity = Some(identity);
        let interruptions = self.config.interruptions(&hash);
        let Some(config) = config else {
            let error = "the offer has a new hash but no configuration".to_owned();
            return self.set_config_status(SavedConfig {
                hash,
                status: RemoteConfigStatuses::Failed,
                error,
                interruptions,
            });
        };
        let status = RemoteConfigStatuses::Applying;
        self.set_config_status(SavedConfig {
            hash: hash.clone(),
            status,
            error: String::new(),
            interruptions,
        });
        self.outputs.push_back(Output::ApplyConfig { hash, config });
    }

    /// Records the application's outcome. Outcomes for superseded configurations are ignored.
    pub(super) fn config_applied(&mut self, hash: &Bytes, outcome: ConfigOutcome) {
        let Some(last) = self.config.last.as_ref().filter(|last| last.hash == *hash) else { return };
        let (status, error) = match outcome {
            ConfigOutcome::Applied => (RemoteConfigStatuses::Applied, String::new()),
            ConfigOutcome::Failed(error) => (RemoteConfigStatuses::Failed, truncate_error(error)),
        };
        let next = SavedConfig { hash: hash.clone(), status, error, interruptions: 0 };
        if *last != next {
            self.set_config_status(next);
        }
    }

    pub(super) fn retry_config(&mut self) {
        if self.config.last.as_ref().is_some_and(|last| last.status == RemoteConfigStatuses::Failed) {
            self.config = RemoteConfig::default();
            self.parts.set_remote_config_status(&wire::RemoteConfigStatus::default());
            self.persist();
        }
    }

    fn set_config_status(&mut self, next: SavedConfig) {
        self.parts.set_remote_config_status(&status_message(&next));
        self.config.last = Some(next);
        self.persist();
    }
}

pub(super) fn truncate_error(mut text: String) -> String {
    if text.len() > MAX_ERROR_BYTES {
        text.truncate(text.floor_char_boundary(MAX_ERROR_BYTES));
    }
    text
}
