//! An agent's progress towards its desired configuration, derived from its reports. The API, CLI and console show these
//! states.

use std::fmt;
use std::str::FromStr;

use opamp_proto::AgentCapabilities;
use opamp_proto::wire::AgentCapabilities as Bit;

use super::desired::Desired;
use super::{AssignmentId, RevisionId};
use crate::ReasonKind;
use crate::remote_config::RemoteConfigStatus;

states! {
    /// The sync state of an agent's configuration.
    #[derive(serde::Serialize, serde::Deserialize)]
    pub enum ConfigState {
        /// Nothing is assigned to it.
        Unmanaged = "unmanaged",
        /// The agent runs its desired configuration.
        InSync = "in sync",
        /// A new configuration was or will be offered, and the agent has not responded.
        Offered = "offered",
        /// The agent is applying it.
        Applying = "applying",
        /// The agent reported an error.
        Failed = "failed",
        /// The agent reported APPLIED, but its effective configuration differs.
        Drifted = "drifted",
        /// The agent cannot accept the assigned configuration.
        NotConfigurable = "not configurable",
    }
}

impl ConfigState {
    /// Its number in the database.
    pub const fn number(self) -> u8 {
        self as u8
    }

    /// Parses the number stored in the database.
    pub fn from_number(number: u8) -> Option<Self> {
        Self::ALL.get(usize::from(number)).copied()
    }
}

/// The configuration decision made at an agent's last report.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ConfigPlacement {
    pub state: ConfigState,
    /// The winning assignment; `None` for an override.
    pub assignment: Option<AssignmentId>,
    /// The desired revision.
    pub revision: Option<RevisionId>,
    /// Human-readable reason why it is not in sync; may be empty.
    pub reason: String,
    #[serde(default)]
    pub cause: ReasonKind,
}

impl ConfigPlacement {
    /// Nothing is assigned.
    pub const UNMANAGED: Self = Self {
        state: ConfigState::Unmanaged,
        assignment: None,
        revision: None,
        reason: String::new(),
        cause: ReasonKind::Other,
    };
}

impl fmt::Display for ConfigState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Error from parsing a `ConfigState`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("use unmanaged, in sync, offered, applying, failed, drifted or not configurable")]
pub struct UnknownConfigState;

impl FromStr for ConfigState {
    type Err = UnknownConfigState;

    /// Also accepts `_` or `-` in place of spaces.
    fn from_str(text: &str) -> Result<Self, UnknownConfigState> {
        let text = text.replace(['_', '-'], " ");
        Self::ALL.into_iter().find(|state| state.as_str() == text).ok_or(UnknownConfigState)
    }
}

/// An agent's reported remote configuration status, and the outcome of the server's offers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReportedStatus<'a> {
    pub capabilities: AgentCapabilities,
    /// The hash that it reports; `None` when it reported none.
    pub hash: Option<&'a [u8]>,
    /// The status of the configuration with that hash.
    pub status: RemoteConfigStatus,
    /// The offer's retries are exhausted.
    pub retries_exhausted: bool,
    /// The effective configuration lacks part of the applied one.
    pub drifted: bool,
}

/// One agent's progress in applying one revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum ApplyStatus {
    /// Applied, or offered to an agent that cannot report its status.
    Applied,
    Applying,
    Failed,
    /// No response yet.
    Waiting,
    /// No response to any retry of the offer.
    Unanswered,
    /// The server withholds the offer until it is safe or a person confirms it.
    Held,
}

/// Returns an agent's progress with the revision that has this hash.
pub fn apply_status(hash: &[u8], reported: &ReportedStatus<'_>) -> ApplyStatus {
    if reported.hash != Some(hash) {
        // An agent without the capability never responds, so do not wait for it.
        return match reported.capabilities.has(Bit::ReportsRemoteConfig) {
            false => ApplyStatus::Applied,
            true if reported.retries_exhausted => ApplyStatus::Unanswered,
            true => ApplyStatus::Waiting,
        };
    }
    match reported.status {
        RemoteConfigStatus::Applied => ApplyStatus::Applied,
        RemoteConfigStatus::Failed => ApplyStatus::Failed,
        RemoteConfigStatus::Applying | RemoteConfigStatus::Unset => ApplyStatus::Applying,
    }
}

/// Returns the state of an agent's configuration. `hash` is that of the desired configuration.
pub fn config_state(desired: Desired, hash: Option<&[u8]>, reported: &ReportedStatus<'_>) -> ConfigState {
    let hash = match (desired, hash) {
        (Desired::Unmanaged, _) => return ConfigState::Unmanaged,
        _ if !reported.capabilities.has(Bit::AcceptsRemoteConfig) => return ConfigState::NotConfigurable,
        (Desired::Waiting(_), _) | (_, None) => return ConfigState::Unmanaged,
        (_, Some(hash)) => hash,
    };
    match apply_status(hash, reported) {
        ApplyStatus::Applied if reported.hash != Some(hash) => ConfigState::Offered,
        // The agent runs no assigned configuration, and a supervised Collector may be stopped.
        ApplyStatus::Applied if matches!(desired, Desired::Clear(_)) => ConfigState::Unmanaged,
        ApplyStatus::Applied if reported.drifted => ConfigState::Drifted,
        ApplyStatus::Applied => ConfigState::InSync,
        ApplyStatus::Applying => ConfigState::Applying,
        ApplyStatus::Failed => ConfigState::Failed,
        ApplyStatus::Waiting | ApplyStatus::Unanswered | ApplyStatus::Held => ConfigState::Offered,
    }
}

#[cfg(test)]
mod tests {
    use super::super::DesiredSource;
    use super::*;

    const DESIRED: Desired = Desired::Revision(DesiredSource::Assignment(AssignmentId(1)), RevisionId(1));

    fn status_report(hash: Option<&'static [u8]>, status: RemoteConfigStatus) -> ReportedStatus<'static> {
        let capabilities = [Bit::AcceptsRemoteConfig, Bit::ReportsRemoteConfig].into_iter().collect();
        ReportedStatus { capabilities, hash, status, retries_exhausted: false, drifted: false }
    }

    #[test]
    fn state_follows_reported_status() {
        use RemoteConfigStatus as S;
        let state = |hash, status| config_state(DESIRED, Some(b"new"), &status_report(hash, status));
        assert_eq!(state(Some(b"new"), S::Applied), ConfigState::InSync);
        assert_eq!(state(Some(b"new"), S::Applying), ConfigState::Applying);
        assert_eq!(state(Some(b"new"), S::Failed), ConfigState::Failed);
        assert_eq!(state(Some(b"old"), S::Applied), ConfigState::Offered);
        assert_eq!(
            state(Some(b"old"), S::Failed),
            ConfigState::Offered,
            "the old one's fault is not this one's"
        );
        assert_eq!(state(None, S::Unset), ConfigState::Offered);
    }

    #[test]
    fn s30_not_configurable_only_if_something_is_assigned() {
        let mut reported_status = status_report(None, RemoteConfigStatus::Unset);
        reported_status.capabilities = [Bit::ReportsStatus].into_iter().collect();
        assert_eq!(config_state(DESIRED, Some(b"new"), &reported_status), ConfigState::NotConfigurable);
        assert_eq!(config_state(Desired::Unmanaged, None, &reported_status), ConfigState::Unmanaged);
    }

    #[test]
    fn differing_effective_config_is_drift() {
        let mut reported_status = status_report(Some(b"new"), RemoteConfigStatus::Applied);
        reported_status.drifted = true;
        assert_eq!(config_state(DESIRED, Some(b"new"), &reported_status), ConfigState::Drifted);
    }

    #[test]
    fn an_agent_with_the_empty_configuration_is_not_in_sync() {
        let reported_status = status_report(Some(b"empty"), RemoteConfigStatus::Applied);
        assert_eq!(
            config_state(Desired::Clear(AssignmentId(1)), Some(b"empty"), &reported_status),
            ConfigState::Unmanaged
        );
    }

    #[test]
    fn non_reporting_agent_is_neither_awaited_nor_in_sync() {
        let mut reported_status = status_report(None, RemoteConfigStatus::Unset);
        reported_status.capabilities = [Bit::AcceptsRemoteConfig].into_iter().collect();
        assert_eq!(apply_status(b"new", &reported_status), ApplyStatus::Applied);
        assert_eq!(config_state(DESIRED, Some(b"new"), &reported_status), ConfigState::Offered);
    }

    #[test]
    fn parses_states_with_any_separator() {
        for state in ConfigState::ALL {
            assert_eq!(state.as_str().parse(), Ok(state));
            assert_eq!(state.as_str().replace(' ', "_").parse(), Ok(state));
        }
        assert_eq!("fine".parse::<ConfigState>(), Err(UnknownConfigState));
    }
}
