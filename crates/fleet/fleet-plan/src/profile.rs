//! A revision of a connection profile: stored as one JSON file, and converted to OpAMP messages with its secrets filled in.

use std::collections::BTreeMap;

use agent_config::ConfigFiles;
use fleet_api::connections::{ConnectionSettings, Destination};
use opamp_proto::AgentCapabilities;
use opamp_proto::wire::{self, AgentCapabilities as Bit, Message};

use super::secrets::Secrets;

/// The heartbeat interval in seconds if a profile sets none (HB-17). On the wire, unset means no heartbeats.
pub const DEFAULT_HEARTBEAT: u64 = 30;

/// Connection settings that are ready to be offered.
pub struct Profile {
    settings: wire::ConnectionSettingsOffers,
    /// A keyed hash of the settings.
    digest: u64,
    /// Whether `own_metrics` is to be filled in with this server, for each agent.
    pub metrics_to_server: bool,
}

impl std::fmt::Debug for Profile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Profile").finish_non_exhaustive()
    }
}

impl Profile {
    /// `None` if a secret is missing or the files hold no settings.
    pub(crate) fn load(files: &ConfigFiles, secrets: &Secrets) -> Option<Self> {
        let rendered = secrets.render(files).ok()?;
        let settings: ConnectionSettings = serde_json::from_str(&rendered.iter().next()?.body).ok()?;
        let metrics_to_server = settings.own_metrics.as_ref().is_some_and(|to| to.this_server);
        let settings = to_wire(settings);
        Some(Self { digest: secrets.segment(&settings.encode_to_vec()), settings, metrics_to_server })
    }

    /// Stops all own telemetry: agents read an empty endpoint as "off".
    pub(crate) fn telemetry_off() -> Self {
        let off = || Some(wire::TelemetryConnectionSettings::default());
        let settings = wire::ConnectionSettingsOffers {
            own_metrics: off(),
            own_traces: off(),
            own_logs: off(),
            ..Default::default()
        };
        Self { settings, digest: u64::MAX, metrics_to_server: false }
    }

    /// Sends own metrics to this server, for the telemetry gate.
    pub(crate) fn gate_metrics() -> Self {
        let settings =
            wire::ConnectionSettingsOffers { own_metrics: Some(Default::default()), ..Default::default() };
        Self { settings, digest: u64::MAX >> 1, metrics_to_server: true }
    }

    /// The heartbeat interval; 0 for none.
    pub fn heartbeat_seconds(&self) -> u64 {
        self.settings.opamp.as_ref().map_or(0, |opamp| opamp.heartbeat_interval_seconds)
    }

    /// Whether it has OpAMP settings for the endpoint that each agent already uses.
    pub fn keeps_opamp_endpoint(&self) -> bool {
        self.settings.opamp.as_ref().is_some_and(|opamp| opamp.destination_endpoint.is_empty())
    }

    /// A hash of the settings that an agent with these capabilities gets; 0 if it gets none.
    pub fn segment(&self, capabilities: AgentCapabilities) -> u64 {
        let classes = [
            (self.settings.opamp.is_some(), Bit::AcceptsOpAmpConnectionSettings),
            (self.settings.own_metrics.is_some(), Bit::ReportsOwnMetrics),
            (self.settings.own_traces.is_some(), Bit::ReportsOwnTraces),
            (self.settings.own_logs.is_some(), Bit::ReportsOwnLogs),
            (!self.settings.other_connections.is_empty(), Bit::AcceptsOtherConnectionSettings),
        ];
        match classes
            .iter()
            .filter(|(set, bit)| *set && capabilities.has(*bit))
            .map(|(_, bit)| *bit as u64)
            .sum::<u64>()
        {
            0 => 0,
            accepted => self.digest ^ accepted,
        }
    }

    /// Combines profiles of different kinds. An unset signal would mean "unchanged" (CONN-29), so the signals that a
    /// telemetry profile omits are switched off; otherwise a rollback could not remove one.
    pub fn merge<'p>(profiles: impl Iterator<Item = &'p Self>) -> wire::ConnectionSettingsOffers {
        let mut merged = wire::ConnectionSettingsOffers::default();
        for settings in profiles.map(|profile| profile.settings.clone()) {
            merged.opamp = merged.opamp.or(settings.opamp);
            merged.other_connections.extend(settings.other_connections);
            let signals = [settings.own_metrics, settings.own_traces, settings.own_logs];
            if signals.iter().any(Option::is_some) {
                [merged.own_metrics, merged.own_traces, merged.own_logs] =
                    signals.map(|signal| Some(signal.unwrap_or_default()));
            }
        }
        merged
    }
}

fn to_wire(settings: ConnectionSettings) -> wire::ConnectionSettingsOffers {
    let telemetry = |to| {
        let wire::OtherConnectionSettings { destination_endpoint, headers, certificate, tls, proxy, .. } =
            destination(to);
        wire::TelemetryConnectionSettings { destination_endpoint, headers, certificate, tls, proxy }
    };
    let opamp = settings.opamp.map(|to| {
        let heartbeat_interval_seconds = to.heartbeat_interval_seconds.unwrap_or(DEFAULT_HEARTBEAT);
        let wire::OtherConnectionSettings { destination_endpoint, headers, certificate, tls, proxy, .. } =
            destination(to);
        wire::OpAmpConnectionSettings {
            destination_endpoint,
            headers,
            certificate,
            heartbeat_interval_seconds,
            tls,
            proxy,
        }
    });
    wire::ConnectionSettingsOffers {
        opamp,
        own_metrics: settings.own_metrics.map(telemetry),
        own_traces: settings.own_traces.map(telemetry),
        own_logs: settings.own_logs.map(telemetry),
        other_connections: settings
            .other_connections
            .into_iter()
            .map(|(name, to)| (name, destination(to)))
            .collect(),
        ..Default::default()
    }
}

fn destination(settings: Destination) -> wire::OtherConnectionSettings {
    wire::OtherConnectionSettings {
        destination_endpoint: settings.endpoint,
        headers: Some(headers(settings.headers)),
        certificate: settings.certificate.map(|pem| wire::TlsCertificate {
            cert: pem.cert.into(),
            private_key: pem.private_key.into(),
            ca_cert: pem.ca_cert.into(),
        }),
        other_settings: settings.other_settings,
        tls: settings.tls.map(|tls| wire::TlsConnectionSettings {
            ca_pem_contents: tls.ca_pem,
            include_system_ca_certs_pool: tls.include_system_ca_certs,
            insecure_skip_verify: tls.insecure_skip_verify,
            min_version: tls.min_version,
            max_version: tls.max_version,
            cipher_suites: tls.cipher_suites,
        }),
        proxy: settings.proxy.map(|proxy| wire::ProxyConnectionSettings {
            // An unset proxy would mean "unchanged".
            url: if proxy.is_none() { String::new() } else { proxy.url },
            connect_headers: Some(headers(proxy.connect_headers)),
        }),
    }
}

/// Sent even if empty. Unset means "unchanged", and the agent would send its old credentials to a new endpoint.
fn headers(headers: BTreeMap<String, String>) -> wire::Headers {
    wire::Headers { headers: headers.into_iter().map(|(key, value)| wire::Header { key, value }).collect() }
}
