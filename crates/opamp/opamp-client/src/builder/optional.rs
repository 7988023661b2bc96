//! Builder options that enable optional features. Each sets the corresponding capabilities.

use opamp_proto::agent::Status;
use opamp_proto::wire::{self, AgentCapabilities as Bit};

use super::Builder;
#[cfg(feature = "attestation")]
use crate::attestation_check::AnchorSource;
use crate::{OtherConnections, TelemetrySettings};

impl Builder {
    /// Lets the server change the OpAMP endpoint, headers, certificate, TLS options, proxy and heartbeat interval.
    /// Accepted settings are stored, and override the builder's on later starts.
    #[must_use]
    pub fn accept_connection_settings(self) -> Self {
        self.with_settings(Bit::AcceptsOpAmpConnectionSettings)
    }

    /// Obtains a client certificate through a CSR and keeps it renewed. Implies
    /// [`Self::accept_connection_settings`] and needs durable storage.
    #[cfg(feature = "certificate-requests")]
    #[must_use]
    pub fn request_certificate(mut self) -> Self {
        self.features.request_certificate = true;
        self.accept_connection_settings()
    }

    /// Lets the server configure the agent's other connections. `apply` gets all of them whenever they change: at the
    /// start, for an offer, and when an offer is reverted. An error, or taking over 60 s, fails the offer.
    #[must_use]
    pub fn accept_other_connections<R>(
        mut self,
        apply: impl Fn(OtherConnections) -> R + Send + Sync + 'static,
    ) -> Self
    where
        R: Future<Output = Result<(), String>> + Send + 'static,
    {
        self.features.other_connections = Some(Box::new(move |connections| Box::pin(apply(connections))));
        self.with_settings(Bit::AcceptsOtherConnectionSettings)
    }

    /// For an agent that exports its own telemetry itself. Enable each signal with [`Self::with`], for example
    /// `ReportsOwnMetrics`. `apply` gets the destinations at the start, for every offer and when an offer is reverted,
    /// so they may be unchanged. An error, or taking over 10 minutes, fails the offer.
    #[must_use]
    pub fn accept_telemetry_settings<R>(
        mut self,
        apply: impl Fn(TelemetrySettings) -> R + Send + Sync + 'static,
    ) -> Self
    where
        R: Future<Output = Result<(), String>> + Send + 'static,
    {
        self.features.telemetry_hook = Some(Box::new(move |settings| Box::pin(apply(settings))));
        self.with_settings(Bit::ReportsConnectionSettingsStatus)
    }

    /// Exports these providers' metrics, traces and logs to the destinations that the server offers.
    #[cfg(feature = "own-telemetry")]
    #[must_use]
    pub fn own_telemetry(mut self, telemetry: crate::OwnTelemetry) -> Self {
        self.features.telemetry = Some(telemetry);
        self.with_settings(Bit::ReportsOwnMetrics).with(Bit::ReportsOwnTraces).with(Bit::ReportsOwnLogs)
    }

    fn with_settings(mut self, class: Bit) -> Self {
        self.features.connection_settings = true;
        self.with(class).with(Bit::ReportsConnectionSettingsStatus)
    }

    /// Lets the server install, upgrade and remove packages.
    #[cfg(feature = "packages")]
    #[must_use]
    pub fn accept_packages(mut self, packages: crate::Packages) -> Self {
        self.features.packages = Some(packages);
        self.with(Bit::AcceptsPackages).with(Bit::ReportsPackageStatuses)
    }

    /// Reports the progress of commands. A restart then arrives as [`crate::Notification::Restart`] instead of
    /// [`crate::Event::RestartRequested`]. Without [`Self::accept_restart`], the client reports it as unsupported.
    #[must_use]
    pub fn report_command_status(mut self) -> Self {
        self.features.command_status = true;
        self
    }

    /// Accepts only messages that are signed for this agent, with a certificate that leads to `anchor` and names the
    /// host that the agent connects to.
    #[cfg(feature = "attestation")]
    #[must_use]
    pub fn require_attestation(mut self, anchor: crate::attestation::TrustAnchor) -> Self {
        self.features.attestation = Some(AnchorSource::Configured(anchor));
        self
    }

    /// Like [`Self::require_attestation`], with the anchor that the first server sends. Whoever answers that first
    /// connection is trusted from then on. Needs durable storage, and has no effect if an anchor is configured.
    #[cfg(feature = "attestation")]
    #[must_use]
    pub fn trust_on_first_use(mut self) -> Self {
        self.features.attestation.get_or_insert(AnchorSource::FirstUse);
        self
    }

    /// Announces the custom capabilities whose messages the agent sends and receives.
    #[must_use]
    pub fn custom_capabilities(self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.status(Status::CustomCapabilities(names.into_iter().map(Into::into).collect()))
    }

    /// Reports the components of the agent's build: their hash, and all of them when the server asks.
    #[must_use]
    pub fn available_components(
        self,
        components: std::collections::BTreeMap<String, wire::ComponentDetails>,
    ) -> Self {
        self.with(Bit::ReportsAvailableComponents).status(Status::AvailableComponents(components))
    }

    /// Limits offered endpoints, proxies, downloads and redirects to the builder's own host and these.
    /// `*.example.com` matches subdomains. By default every host is allowed.
    #[must_use]
    pub fn allowed_hosts(mut self, hosts: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        self.allowed_hosts = Some(hosts.into_iter().map(|host| host.as_ref().to_ascii_lowercase()).collect());
        self
    }
}
