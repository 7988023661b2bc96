//! What the optional features ask of the driver: connection settings, certificates, packages, commands and custom
//! messages.
//!
//! A session emits no [`Action`] until its driver enables a feature.

use bytes::Bytes;

use super::{AgentSession, CommandLog, ConnectionState, Event};
use crate::wire::{self, AgentCapabilities as Bit};

/// Work for the driver. Some variants hold credentials and must not be logged.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum Action {
    /// Store this durably before continuing.
    PersistConnection(Box<ConnectionState>),
    /// Validate these candidate settings, then answer with [`super::Input::SettingsPrepared`].
    PrepareSettings(Box<wire::ConnectionSettingsOffers>),
    /// Drop any open connection and use the candidate settings from the next attempt on.
    UseCandidateSettings,
    /// Drop any open connection and use the accepted settings from the next attempt on.
    UseAcceptedSettings,
    /// Drop any open connection and use the local configuration, because the stored credentials were refused.
    UseLocalSettings,
    /// The local configuration worked, and the accepted OpAMP settings were discarded.
    SettingsReset,
    /// The candidate was committed (APPLIED) or discarded (FAILED).
    SettingsResolved(wire::ConnectionSettingsStatus),
    /// The pending CSR was refused, or its certificate did not work.
    CertificateRefused(String),
    /// Pass this offer to a [`super::PackageSync`].
    SyncPackages(wire::PackagesAvailable),
    /// The server's custom capabilities changed.
    ServerCustomCapabilities(Vec<String>),
    /// A custom message arrived for a capability that the agent announced.
    CustomMessage(wire::CustomMessage),
    /// Store this durably before continuing.
    PersistCommands(CommandLog),
    /// Restart the agent, then answer with [`super::Input::CommandFinished`].
    Restart {
        /// The `command_id`, which may be empty.
        id: Bytes,
    },
    /// An earlier process began this restart. Answer with [`super::Input::CommandFinished`], without another restart.
    RestartResumed {
        /// The `command_id`, which may be empty.
        id: Bytes,
    },
}

impl AgentSession {
    /// Emits [`Action::SyncPackages`] while the agent has the AcceptsPackages capability.
    pub fn enable_packages(&mut self) {
        self.packages_enabled = true;
    }

    pub(super) fn offered_packages(&mut self, offer: wire::PackagesAvailable) {
        if !self.packages_enabled {
            return;
        }
        if self.capabilities.value.has(Bit::AcceptsPackages) {
            self.resend.repeat.insert(crate::Part::PackageStatuses);
            self.actions.push_back(Action::SyncPackages(offer));
        } else {
            self.event(Event::Ignored { reason: "package offer without AcceptsPackages".to_owned() });
        }
    }
}
