//! Adds the server's own-telemetry destinations, and the supervisor itself, to the Collector's `service.telemetry`.

use std::sync::Arc;

use bytes::Bytes;
use model::document::tree::Node;
use opamp_client::{Endpoint, TelemetrySettings};
use opamp_proto::wire::TelemetryConnectionSettings;

use super::link::METRICS_PATH;
use super::{DIRECTORY_VARIABLE, METRICS_TOKEN_VARIABLE};
use crate::plan::Files;
use crate::settings::Settings;
use crate::yaml::{self, list, literal, map, plain, set};

/// The Collector's default, which any list of readers would replace.
const DEFAULT_READER: &str = "pull: {exporter: {prometheus: {host: localhost, port: 8888, without_scope_info: true, \
                              without_units: true, without_type_suffix: true}}}";

/// Adds readers and processors after the configuration's own, and the certificates that they name to `files`.
pub(super) fn add(
    mut root: Arc<Node>,
    settings: &Settings,
    offered: &TelemetrySettings,
    port: u16,
    files: &mut Files,
) -> Result<Arc<Node>, String> {
    let interval = plain(settings.agent.own_metrics_interval.as_millis());
    let periodic = |exporter_node| {
        map([("periodic", map([("interval", interval.clone()), ("exporter", exporter_node)]))])
    };
    let metrics = |key| root.at(&["service", "telemetry", "metrics", key]);
    let mut readers: Vec<_> =
        offered.metrics.iter().map(|offer| periodic(exporter(settings, "metrics", offer, files))).collect();
    let is_off = metrics("level").and_then(Node::text).is_some_and(|it| it.eq_ignore_ascii_case("none"));
    if settings.relays_metrics() && !is_off {
        if readers.is_empty() && metrics("readers").is_none() {
            readers.extend(yaml::parse(DEFAULT_READER.as_bytes())?);
        }
        readers.push(periodic(loopback(port)));
    }
    root = append(root, ["metrics", "readers"], readers);
    for (signal, offer) in [("traces", &offered.traces), ("logs", &offered.logs)] {
        let batch = |offer| set(None, &["batch", "exporter"], exporter(settings, signal, offer, files));
        root = append(root, [signal, "processors"], offer.iter().map(batch).collect());
    }
    Ok(root)
}

/// Appends to a telemetry list. A list given as a `${…}` reference cannot be extended, and is left unchanged.
fn append(root: Arc<Node>, [signal, key]: [&str; 2], added: Vec<Arc<Node>>) -> Arc<Node> {
    let path = ["service", "telemetry", signal, key];
    let is_reference =
        |end| root.at(&path[..end]).is_some_and(|it| it.text().is_some() && !it.is_null_or_empty());
    if added.is_empty() || (1..=path.len()).any(is_reference) {
        return root;
    }
    // A configuration that was imported from an agent contains what its supervisor added.
    let is_user_defined = |item: &&Arc<Node>| {
        let endpoint = item.at(&["periodic", "exporter", "otlp", "endpoint"]).and_then(Node::text);
        !endpoint.is_some_and(|url| url.ends_with(METRICS_PATH))
            && !added.iter().any(|new| new.is_equivalent(item))
    };
    let configured = root.at(&path).map_or(&[][..], Node::items).iter().filter(is_user_defined);
    set(Some(&root), &path, list(configured.chain(&added).cloned()))
}

fn loopback(port: u16) -> Arc<Node> {
    let token = plain(format!("Bearer ${{env:{METRICS_TOKEN_VARIABLE}}}"));
    let otlp = map([
        ("protocol", plain("http/protobuf")),
        ("endpoint", plain(format!("http://127.0.0.1:{port}{METRICS_PATH}"))),
        ("headers", list([map([("name", plain("Authorization")), ("value", token)])])),
    ]);
    map([("otlp", otlp)])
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
