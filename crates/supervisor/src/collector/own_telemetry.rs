//! Turns the server's own-telemetry destinations into the Collector's `service.telemetry` section.

use std::sync::Arc;

use bytes::Bytes;
use model::document::tree::Node;
use opamp_client::{Endpoint, TelemetrySettings};
use opamp_proto::wire::TelemetryConnectionSettings;

use super::DIRECTORY_VARIABLE;
use crate::plan::Files;
use crate::settings::Settings;
use crate::yaml::{list, literal, map, plain, set};

/// Returns the configuration layer, and adds the certificates that it names to `files`.
pub(super) fn compose(settings: &Settings, offered: &TelemetrySettings, files: &mut Files) -> Arc<Node> {
    let mut telemetry = set(None, &["logs", "encoding"], plain("json"));
    if let Some(offer) = &offered.metrics {
        let interval = plain(settings.agent.own_metrics_interval.as_millis());
        let reader = map([("interval", interval), ("exporter", exporter(settings, "metrics", offer, files))]);
        telemetry = set(Some(&telemetry), &["metrics", "readers"], list([map([("periodic", reader)])]));
    }
    for (signal, offer) in [("traces", &offered.traces), ("logs", &offered.logs)] {
        let Some(offer) = offer else { continue };
        let processor = set(None, &["batch", "exporter"], exporter(settings, signal, offer, files));
        telemetry = set(Some(&telemetry), &[signal, "processors"], list([processor]));
    }
    set(None, &["service", "telemetry"], telemetry)
}

fn exporter(
    settings: &Settings,
    signal: &str,
    offer: &TelemetryConnectionSettings,
    files: &mut Files,
) -> Arc<Node> {
    let mut otlp =
        vec![("protocol", plain("http/protobuf")), ("endpoint", literal(&offer.destination_endpoint))];
    if let Some(offered) = offer.headers.as_ref().filter(|offered| !offered.headers.is_empty()) {
        let pairs =
            offered.headers.iter().map(|it| map([("name", literal(&it.key)), ("value", literal(&it.value))]));
        otlp.push(("headers", list(pairs)));
    }
    if let Some(endpoint) = Endpoint::parse(&offer.destination_endpoint).ok().filter(Endpoint::is_tls) {
        let offered = offer.tls.as_ref().map(|tls| tls.ca_pem_contents.clone()).filter(|pem| !pem.is_empty());
        let local =
            settings.server.ca_pem.clone().filter(|_| endpoint.host() == settings.server.endpoint.host());
        let ca = Bytes::from(offered.map(String::into_bytes).or(local).unwrap_or_default());
        let client = offer.certificate.clone().unwrap_or_default();
        let pems =
            [("certificate", ca), ("client_certificate", client.cert), ("client_key", client.private_key)];
        for (key, pem) in pems.into_iter().filter(|(_, pem)| !pem.is_empty()) {
            let name = format!("own_{signal}_{key}.pem");
            otlp.push((key, plain(format!("${{env:{DIRECTORY_VARIABLE}}}/{name}"))));
            files.insert(name, pem);
        }
    }
    map([("otlp", map(otlp))])
}
