//! The loopback OpAMP server that the Collector's `opamp` extension reports to. Each process gets its own token, so
//! other local users cannot report for it and a stopped process is never mistaken for its successor.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use opamp_proto::{Part, wire};
use opamp_server::{
    Agent, ConnectRequest, Direction, Disconnect, Handler, Refusal, Rejection, Server, StatusReport,
};
use tokio::net::TcpListener;

use crate::process::{Event, Events};

pub(crate) type Components = BTreeMap<String, wire::ComponentDetails>;
pub(crate) type Connection = Arc<Agent<Endpoint>>;

/// What the Collector told the supervisor.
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
}

impl Link {
    /// Binds once and keeps the port for the supervisor's lifetime (V7, V26).
    pub(crate) async fn listen(port: u16) -> Result<Self, String> {
        let failed = |error| format!("cannot listen on 127.0.0.1:{port} (agent.opamp_server_port): {error}");
        let listener = TcpListener::bind(("127.0.0.1", port)).await.map_err(failed)?;
        let port = listener.local_addr().map_err(failed)?.port();
        let server = Server::new(Endpoint::default(), opamp_server::Settings::default());
        let serving = server.clone();
        tokio::spawn(async move { serving.serve(listener, None, std::future::pending()).await });
        Ok(Self { server, port })
    }

    /// Returns the token of a process whose reports go to `events`. It is valid while `events` has a receiver.
    pub(crate) fn register(&self, events: Events) -> Result<String, String> {
        let mut random = [0; 16];
        getrandom::fill(&mut random).map_err(|error| format!("cannot generate a token: {error}"))?;
        let mut processes = self.server.handler().processes();
        processes.retain(|_, events| !events.is_closed());
        processes.insert(hex::encode(random), events);
        Ok(hex::encode(random))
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
