//! Inputs and outputs of the optional features: connection settings, certificates, packages and custom messages.
//!
//! A session emits no [`Action`] until its driver enables a feature. From then on the driver must drain
//! [`AgentSession::poll_action`] before each call of [`AgentSession::poll_output`].

use bytes::Bytes;

use super::{AgentSession, ConnectionState, Event};
use crate::moment::Moment;
use crate::wire::{self, AgentCapabilities as Bit};

/// Work for the driver. Some variants hold credentials and must not be logged.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum Action {
    /// Store this durably before continuing.
    PersistConnection(Box<ConnectionState>),
    /// Validate these candidate settings, then answer with [`Command::SettingsPrepared`].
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
}

/// A result or request from the driver.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum Command {
    /// The candidate with any omitted private key filled in, or why it is unusable.
    SettingsPrepared(Result<Box<wire::ConnectionSettingsOffers>, String>),
    /// Request a client certificate. The key is stored and never sent.
    RequestCertificate {
        /// The certificate signing request, as PEM.
        csr: Bytes,
        /// Its private key, as PEM.
        private_key: Bytes,
    },
}

impl AgentSession {
    /// Like [`Self::handle`], for the optional features.
    pub fn command(&mut self, now: Moment, command: Command) {
        match command {
            Command::SettingsPrepared(result) => self.settings_prepared(now, result),
            Command::RequestCertificate { csr, private_key } => self.request_certificate(csr, private_key),
        }
        self.flush(now);
    }

    /// The next action. Actions take precedence over [`Self::poll_output`].
    pub fn poll_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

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
