//! The loopback OpAMP server that the Collector's `opamp` extension reports to. Each process gets its own token, so
//! other local users cannot report for it and a stopped process is never mistaken for its successor.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use agent_config::{counting, own_metrics};
use bytes::Bytes;
use http::{StatusCode, header};
use opamp_proto::{Part, wire};
use opamp_server::{
    Agent, ConnectRequest, Direction, Disconnect, Handler, Refusal, Rejection, Server, StatusReport,
};
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::meter::{self, SharedMeter};
use crate::process::{Event, Events};

/// Where the Collector exports its own metrics, the counts of its sources, and the requests that measure them.
pub(crate) const METRICS_PATH: &str = "/muster-supervisor/metrics";
/// The largest export, uncompressed. It must fit into a custom message.
const MAX_EXPORT: usize = 1 << 20;
/// The largest export of counts, each of which comes with its whole resource.
const MAX_COUNTS: usize = 16 << 20;

pub(crate) type Components = BTreeMap<String, wire::ComponentDetails>;
pub(crate) type Connection = Arc<Agent<Endpoint>>;

/// A report from the Collector to the supervisor.
pub(crate) enum Report {
    Connected(Connection),
    Disconnected,
    /// Sent for every message.
    Responded,
    Description(wire::AgentDescription),
    Health(wire::ComponentHealth),
    EffectiveConfig(wire::AgentConfigMap),
    Components(Components),
    CustomCapabilities(Vec<String>),
    Custom(wire::CustomMessage),
}

#[derive(Default)]
pub(crate) struct Endpoint {
    processes: Mutex<HashMap<String, Events>>,
}

#[derive(Clone)]
pub(crate) struct Link {
    server: Server<Endpoint>,
    pub(crate) port: u16,
    /// Visible in the effective configuration, so it authorises only metrics exports.
    pub(crate) metrics_token: String,
    /// The latest export. Counters are cumulative, so a skipped one costs nothing.
    pub(crate) metrics: watch::Receiver<Bytes>,
    pub(crate) meter: SharedMeter,
}

pub(crate) fn token() -> Result<String, String> {
    let mut random = [0; 16];
    getrandom::fill(&mut random).map_err(|error| format!("cannot generate a token: {error}"))?;
    Ok(hex::encode(random))
}

impl Link {
    /// Binds once and keeps the port for the supervisor's lifetime (V7, V26).
    pub(crate) async fn listen(port: u16, meter: SharedMeter) -> Result<Self, String> {
        let failed = |error| format!("cannot listen on 127.0.0.1:{port} (agent.opamp_server_port): {error}");
        let listener = TcpListener::bind(("127.0.0.1", port)).await.map_err(failed)?;
        let port = listener.local_addr().map_err(failed)?.port();
        let server = Server::new(Endpoint::default(), opamp_server::Settings::default());
        let (metrics_token, (exports, metrics)) = (token()?, watch::channel(Bytes::new()));
        let expected = format!("Bearer {metrics_token}");
        let shared = meter.clone();
        server.set_upload(METRICS_PATH, MAX_COUNTS, move |_, headers| {
            if headers.get(header::AUTHORIZATION).is_none_or(|value| value != expected.as_str()) {
                return Err((StatusCode::UNAUTHORIZED, "only the supervised Collector may export metrics"));
            }
            let (exports, meter) = (exports.clone(), shared.clone());
            if headers.contains_key(counting::HEADER) {
                return Ok(Box::new(move |body| {
                    match counting::record(&mut meter.lock(), &body, meter::now()) {
                        true => Ok(()),
                        false => Err((StatusCode::BAD_REQUEST, "invalid OTLP metrics export")),
                    }
                }));
            }
            if let Some(point) = headers.get(counting::SIZES_HEADER).cloned() {
                return Ok(Box::new(move |body| {
                    let request = counting::measure(point.as_bytes(), &body);
                    let request = request.ok_or((StatusCode::BAD_REQUEST, "invalid OTLP export"))?;
                    meter.lock().sample(request, meter::now());
                    Ok(())
                }));
            }
            Ok(Box::new(move |body| {
                if body.len() > MAX_EXPORT {
                    return Err((
                        StatusCode::PAYLOAD_TOO_LARGE,
                        "an export of own metrics is limited to 1 MiB",
                    ));
                }
                // The driver may skip an export, but no later one has the counts of a Collector's last.
                if let Some((report, process)) = own_metrics::decode_with_process(&body) {
                    meter.lock().record_own_metrics(report, process, meter::now());
                }
                exports.send_replace(Bytes::copy_from_slice(&body));
                Ok(())
            }))
        });
        let serving = server.clone();
        tokio::spawn(async move { serving.serve(listener, None, std::future::pending()).await });
        Ok(Self { server, port, metrics_token, metrics, meter })
    }

    /// Returns the token of a process whose reports go to `events`. It is valid while `events` has a receiver.
    pub(crate) fn register(&self, events: Events) -> Result<String, String> {
        let token = token()?;
        let mut processes = self.server.handler().processes();
        processes.retain(|_, events| !events.is_closed());
        processes.insert(token.clone(), events);
        Ok(token)
    }
}

impl Endpoint {
    fn processes(&self) -> MutexGuard<'_, HashMap<String, Events>> {
        self.processes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn send(&self, agent: &Connection, report: Report) {
        if let Some(events) = self.processes().get(agent.principal()) {
            let _ = events.send(Event::Report(Box::new(report)));
        }
    }
}

impl Handler for Endpoint {
    type Principal = String;
    type Data = ();

    async fn authenticate(&self, request: &ConnectRequest<'_>) -> Result<String, Refusal> {
        let known = |token: &&str| self.processes().get(*token).is_some_and(|events| !events.is_closed());
        let token = request.bearer().filter(known).map(str::to_owned);
        token.ok_or_else(|| Refusal::Unauthorized("only the supervised Collector may connect".to_owned()))
    }

    async fn admit(&self, agent: &Connection, _: &StatusReport<'_>) -> Result<(), Rejection> {
        self.send(agent, Report::Connected(agent.clone()));
        Ok(())
    }

    fn reported(&self, agent: &Connection, report: &StatusReport<'_>) {
        let components = report.part::<wire::AvailableComponents>(Part::AvailableComponents);
        if components.as_ref().is_some_and(|hash_only| hash_only.components.is_empty()) {
            let _ = agent.request_components();
        }
        let effective = report.part::<wire::EffectiveConfig>(Part::EffectiveConfig);
        let custom = report.part::<wire::CustomCapabilities>(Part::CustomCapabilities);
        let reports = [
            report.part(Part::Description).map(Report::Description),
            components.map(|all| all.components).filter(|all| !all.is_empty()).map(Report::Components),
            effective.and_then(|effective| effective.config_map).map(Report::EffectiveConfig),
            custom.map(|custom| Report::CustomCapabilities(custom.capabilities)),
            report.part(Part::Health).map(Report::Health),
        ];
        reports.into_iter().flatten().for_each(|report| self.send(agent, report));
    }

    fn disconnected(&self, agent: &Connection, _: Disconnect) {
        self.send(agent, Report::Disconnected);
    }

    fn custom_message(&self, agent: &Connection, message: wire::CustomMessage) {
        self.send(agent, Report::Custom(message));
    }

    fn passed(&self, agent: &Connection, direction: Direction, _: &[u8]) {
        if direction == Direction::FromAgent {
            self.send(agent, Report::Responded);
        }
    }
}
