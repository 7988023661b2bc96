//! Receives agents' own metrics over OTLP/HTTP on the OpAMP port. Each agent is offered its own credential, which is
//! valid only for its own metrics and only while it is connected and no profile sends them elsewhere. Muster's supervisor
//! needs no offer: it relays the same exports as custom messages.

use std::sync::atomic::Ordering;
use std::time::Duration;

use agent_config::outline::Queue;
use base64::prelude::{BASE64_STANDARD, Engine};
use fleet_model::Slot;
use fleet_model::assignment::delivery::Report;
use fleet_model::remote_config::NOTES_TYPE;
use http::{HeaderMap, StatusCode, header};
use model::TokenHash;
use opamp_proto::{InstanceUid, wire};
use opamp_server::{Server, Transport, UploadRefusal, UploadSink};
use server_base::clock;

use super::config_tracker::sanitize_text;
use super::{Configs, Plan};
use crate::opamp::{Endpoint, LiveAgent};
use crate::peers::{SHORT_TIMEOUT, Uid, route};
use crate::runtime::OPAMP_PATH;

/// Below the OpAMP path, so that a proxy that forwards one forwards both.
const PATH: &str = "/metrics";
/// Maximum uncompressed export size.
const MAX_EXPORT_BYTES: usize = 1 << 20;
/// Maximum number of exports in flight to other servers.
pub(super) const MAX_FORWARDED: usize = 256;
/// Minimum interval between an agent's exports.
const MIN_INTERVAL: Duration = Duration::from_millis(100);
/// A supervisor may start its Collector this long before it connects.
const FIRST_EXPORT: Duration = Duration::from_secs(5);

/// How long the metrics of an agent that was asked in an earlier session may take to arrive.
const RESUME_TIMEOUT: Duration = Duration::from_mins(3);

/// Serves the endpoint on the server's listeners.
pub(crate) fn mount(server: &Server<Endpoint>) {
    server.set_upload(format!("{OPAMP_PATH}{PATH}"), MAX_EXPORT_BYTES, accept);
}

fn authorization(plan: &Plan, uid: InstanceUid) -> String {
    format!("Bearer {uid}.{}", hex::encode(plan.secrets.sealer.fingerprint("own-metrics", uid.as_bytes())))
}

/// The settings that point an agent at this server.
pub(super) fn destination(
    agent: &LiveAgent,
    plan: &Plan,
    tls: bool,
    server_ca: Option<&str>,
) -> wire::TelemetryConnectionSettings {
    let origin = &agent.principal().origin;
    let header =
        wire::Header { key: "Authorization".into(), value: authorization(plan, agent.instance_uid()) };
    wire::TelemetryConnectionSettings {
        destination_endpoint: origin.endpoint(Transport::Http, tls) + PATH,
        headers: Some(wire::Headers { headers: vec![header] }),
        tls: server_ca
            .filter(|_| tls && !origin.forwarded_tls)
            .map(|pem| wire::TlsConnectionSettings { ca_pem_contents: pem.to_owned(), ..Default::default() }),
        ..Default::default()
    }
}

impl Configs {
    /// Whether an agent's metrics should arrive. One that the server may ask has shown by them that it was asked.
    pub(crate) fn expects_metrics_of(&self, agent: &LiveAgent) -> bool {
        if !self.may_ask_for_metrics(agent) {
            return self.collects_metrics_of(agent);
        }
        let has_reported = self.telemetry.read(agent.instance_uid(), |_, _| ()).is_some();
        has_reported || (agent.data().connected_for() < RESUME_TIMEOUT && !self.withholds_metrics(agent))
    }

    /// Whether this server takes an agent's metrics, directly or relayed.
    pub(crate) fn collects_metrics_of(&self, agent: &LiveAgent) -> bool {
        agent.data().relays_metrics.load(Ordering::Relaxed) || self.offers_endpoint_to(agent)
    }

    /// Records an export relayed by an agent's supervisor, unless the agent also sends it directly.
    pub(crate) fn relayed_metrics(&self, agent: &LiveAgent, message: &wire::CustomMessage) {
        let (uid, body) = (agent.instance_uid(), &message.data[..]);
        if !agent.data().is_approved() || body.len() > MAX_EXPORT_BYTES {
            return;
        }
        if message.r#type == NOTES_TYPE {
            let plan = self.plan();
            let clean = |text: &str| sanitize_text(&plan.secrets.scrubber.scrub_text(text));
            self.telemetry.set_notes(uid, agent_config::notes::decode(body, clean).unwrap_or_default());
            self.changes.mark(uid);
        } else if !self.offers_endpoint_to(agent) {
            let _ = record(self, agent, body);
        }
    }

    /// Without a count of requests in flight, a queue that fills a batch looks like one that is stuck. Only the
    /// configuration and the log can tell them apart.
    fn excuse_batches(&self, uid: InstanceUid, report: &mut Report) {
        let unclear =
            report.series.iter_mut().filter(|(_, it)| it.queued > Some(0) && it.in_flight.is_none());
        for ((role, id, signal), counts) in unclear {
            let queue = self.ledger.lock().outline(uid).and_then(|outline| outline.queue(id));
            if queue == Some(Queue::Batching) {
                let is_retrying = self
                    .telemetry
                    .reading(uid)
                    .and_then(|it| Some(it.error(*role, id, *signal)?.is_recent()));
                counts.in_flight = Some(u64::from(is_retrying == Some(true)));
            }
        }
    }

    /// Whether an agent may have been asked to send its metrics to this server.
    fn offers_endpoint_to(&self, agent: &LiveAgent) -> bool {
        if self.may_ask_for_metrics(agent) {
            return true;
        }
        let desired = self.slot_status(agent, Slot::Telemetry).map(|slot_status| slot_status.desired);
        desired.is_some_and(|desired| {
            self.plan().profile(desired).is_some_and(|profile| profile.metrics_to_server)
        })
    }
}

fn authenticate(server: &Server<Endpoint>, headers: &HeaderMap) -> Option<InstanceUid> {
    let configs = &server.handler().configs;
    let presented = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let uid = presented.strip_prefix("Bearer ")?.split_once('.')?.0.parse().ok()?;
    // Comparing hashes reveals nothing about the credential through timing.
    let is_valid = TokenHash::of(presented) == TokenHash::of(&authorization(&configs.plan(), uid));
    // In a cluster, the server that holds the agent decides.
    let collects = server
        .agents()
        .get(uid)
        .map_or(configs.peers.cluster.is_shared(), |it| configs.offers_endpoint_to(&it));
    (is_valid && collects).then_some(uid)
}

fn accept(server: &Server<Endpoint>, headers: &HeaderMap) -> Result<UploadSink, UploadRefusal> {
    let unauthorized =
        "send the headers from the own_metrics offer; they are valid while the agent is connected";
    let uid = authenticate(server, headers).ok_or((StatusCode::UNAUTHORIZED, unauthorized))?;
    if !headers
        .get(header::CONTENT_TYPE)
        .is_some_and(|kind| kind.as_bytes().starts_with(b"application/x-protobuf"))
    {
        return Err((StatusCode::UNSUPPORTED_MEDIA_TYPE, "the Content-Type must be application/x-protobuf"));
    }
    let server = server.clone();
    Ok(Box::new(move |body| match server.agents().get(uid) {
        None if server.handler().peers.cluster.is_shared() => forward(server, uid, &body),
        None => Ok(()),
        Some(agent) => record(&server.handler().configs, &agent, &body),
    }))
}

fn record(configs: &Configs, agent: &LiveAgent, body: &[u8]) -> Result<(), UploadRefusal> {
    let (telemetry, uid, now) = (&configs.telemetry, agent.instance_uid(), clock::now());
    // Dropped without an error, which would only cause a retry. The next export has the same counters.
    let age = telemetry.read(uid, |window, now| Some(now.since(window.last_report_at()?))).flatten();
    if age.is_some_and(|age| age < MIN_INTERVAL) {
        return Ok(());
    }
    let (mut report, process) = agent_config::own_metrics::decode_with_process(body)
        .ok_or((StatusCode::BAD_REQUEST, "invalid OTLP metrics export"))?;
    configs.excuse_batches(uid, &mut report);
    telemetry.record(uid, report, now);
    configs.changes.mark(uid);
    if !agent.data().reports_usage.load(Ordering::Relaxed) {
        // What a Collector counted long before this session, an earlier one has probably reported.
        let listening_since = agent.data().since().before(FIRST_EXPORT);
        let usage = telemetry
            .read(uid, |window, _| window.reading().filter(|it| it.at() == now)?.usage(listening_since));
        if let Some(mut report) = usage.flatten() {
            report.flows.process = process;
            configs.add_usage(agent, report);
        }
    }
    Ok(())
}

/// Passes an export to the agent's server in the background. Counters are cumulative, so a lost one costs nothing.
fn forward(server: Server<Endpoint>, uid: InstanceUid, body: &[u8]) -> Result<(), UploadRefusal> {
    let permit = server.handler().configs.forwarded_exports.clone().try_acquire_owned();
    let permit =
        permit.map_err(|_| (StatusCode::SERVICE_UNAVAILABLE, "too many exports are being forwarded"))?;
    let argument = (Uid(uid), BASE64_STANDARD.encode(body));
    tokio::spawn(async move {
        let (_permit, cluster) = (permit, &server.handler().peers.cluster);
        let epoch = server.handler().store.agent_owners(vec![uid]).await.ok().and_then(|mut it| it.pop()?);
        if let Some(owner) = cluster.peers().into_iter().find(|peer| Some(peer.epoch) == epoch) {
            let _ = cluster.call::<()>(&owner, route::METRICS, &argument, SHORT_TIMEOUT).await;
        }
    });
    Ok(())
}

/// Records a base64-encoded export that another server has authenticated.
pub(crate) fn forwarded(server: &Server<Endpoint>, Uid(uid): Uid, body: String) {
    let configs = &server.handler().configs;
    if let Some(agent) = server.agents().get(uid).filter(|agent| configs.offers_endpoint_to(agent)) {
        let _ = record(configs, &agent, &BASE64_STANDARD.decode(body).unwrap_or_default());
    }
}
