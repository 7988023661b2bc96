//! Test fixture: a handler that records its calls and behaves as each test configures it.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use opamp_proto::wire::{self, AgentToServer};
use opamp_proto::{InstanceUid, PartSet};
use opamp_server::{
    Agent, ConnectRequest, Direction, Disconnect, Handler, Overload, Refusal, Rejection, Server, Settings,
    StatusReport,
};
use tokio::net::TcpListener;

/// A recorded handler call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Event {
    Admitted(InstanceUid),
    Reported(InstanceUid, PartSet),
    Disconnected(InstanceUid, Disconnect),
    Command(InstanceUid, wire::CommandStatus),
}

/// Responses that a test injects.
#[derive(Debug, Default)]
pub(crate) struct Overrides {
    pub(crate) refusal: Option<Refusal>,
    pub(crate) rejection: Option<Rejection>,
    pub(crate) overload: Option<Overload>,
    /// How many more times it asks for a delay.
    pub(crate) delays: u32,
}

#[derive(Debug, Default)]
pub(crate) struct Application {
    pub(crate) events: Mutex<Vec<Event>>,
    pub(crate) overrides: Mutex<Overrides>,
    /// Admissions wait while a test holds it.
    pub(crate) stall: tokio::sync::Mutex<()>,
    pub(crate) messages: Mutex<Vec<(InstanceUid, Direction, Vec<u8>)>>,
}

impl Application {
    fn record(&self, event: Event) {
        self.events.lock().unwrap().push(event);
    }
}

/// The `Handler` for an `Application`.
#[derive(Debug, Clone)]
pub(crate) struct RecordingHandler(pub(crate) Arc<Application>);

impl std::ops::Deref for RecordingHandler {
    type Target = Application;

    fn deref(&self) -> &Application {
        &self.0
    }
}

impl Handler for RecordingHandler {
    type Principal = Option<String>;
    type Data = ();

    async fn authenticate(&self, request: &ConnectRequest<'_>) -> Result<Option<String>, Refusal> {
        match self.overrides.lock().unwrap().refusal.clone() {
            Some(refusal) => Err(refusal),
            None => Ok(request.bearer().map(str::to_owned)),
        }
    }

    async fn admit(&self, agent: &Arc<Agent<Self>>, _: &StatusReport<'_>) -> Result<(), Rejection> {
        drop(self.stall.lock().await);
        match self.overrides.lock().unwrap().rejection.clone() {
            Some(rejection) => Err(rejection),
            None => {
                self.record(Event::Admitted(agent.instance_uid()));
                Ok(())
            }
        }
    }

    fn reported(&self, agent: &Arc<Agent<Self>>, report: &StatusReport<'_>) {
        self.record(Event::Reported(agent.instance_uid(), report.changed()));
    }

    fn disconnected(&self, agent: &Arc<Agent<Self>>, reason: Disconnect) {
        self.record(Event::Disconnected(agent.instance_uid(), reason));
    }

    fn command_status(&self, agent: &Arc<Agent<Self>>, status: wire::CommandStatus) {
        self.record(Event::Command(agent.instance_uid(), status));
    }

    fn passed(&self, agent: &Arc<Agent<Self>>, direction: Direction, message: &[u8]) {
        self.messages.lock().unwrap().push((agent.instance_uid(), direction, message.to_vec()));
    }

    fn overload(&self) -> Option<Overload> {
        self.overrides.lock().unwrap().overload
    }

    fn backpressure(&self) -> Option<Duration> {
        let mut overrides = self.overrides.lock().unwrap();
        overrides.delays = overrides.delays.checked_sub(1)?;
        Some(Duration::from_millis(5))
    }
}

/// A server on an ephemeral port.
pub(crate) struct Fixture {
    pub(crate) server: Server<RecordingHandler>,
    pub(crate) application: Arc<Application>,
    pub(crate) address: SocketAddr,
}

impl Fixture {
    pub(crate) async fn new() -> Self {
        Self::with(Settings::default()).await
    }

    pub(crate) async fn with(settings: Settings) -> Self {
        let application = Arc::new(Application::default());
        let server = Server::new(RecordingHandler(application.clone()), settings);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let serving = server.clone();
        tokio::spawn(async move { serving.serve(listener, None, std::future::pending()).await });
        Self { server, application, address }
    }

    pub(crate) fn events(&self) -> Vec<Event> {
        self.application.events.lock().unwrap().clone()
    }

    pub(crate) async fn wait_for_event(&self, expected: Event) {
        testkit::until(&format!("{expected:?}"), || self.events().contains(&expected)).await;
    }

    pub(crate) fn configure(&self, change: impl FnOnce(&mut Overrides)) {
        change(&mut self.application.overrides.lock().unwrap());
    }
}

/// Settings that detect a silent peer quickly.
pub(crate) fn fast_ping_settings() -> Settings {
    Settings { ping_after: Duration::from_millis(200), missed_pings: 2, ..Settings::default() }
}

pub(crate) fn uid(number: u8) -> InstanceUid {
    InstanceUid::try_from_slice(&[9; 15].into_iter().chain([number]).collect::<Vec<_>>()).unwrap()
}

pub(crate) fn attribute(key: &str, value: &str) -> wire::KeyValue {
    let value = wire::any_value::Value::StringValue(value.into());
    wire::KeyValue { key: key.into(), value: Some(wire::AnyValue { value: Some(value) }) }
}

/// A full report of an agent that accepts remote configuration.
pub(crate) fn full_report(number: u8, sequence_num: u64) -> AgentToServer {
    use wire::AgentCapabilities as Bit;
    let bits = [Bit::ReportsStatus, Bit::AcceptsRemoteConfig, Bit::ReportsRemoteConfig, Bit::ReportsHealth];
    AgentToServer {
        instance_uid: uid(number).to_bytes(),
        sequence_num,
        capabilities: bits.into_iter().map(|bit| bit as u64).sum(),
        agent_description: Some(wire::AgentDescription {
            identifying_attributes: vec![attribute("service.name", "test")],
            non_identifying_attributes: vec![],
        }),
        health: Some(wire::ComponentHealth { healthy: true, ..Default::default() }),
        ..Default::default()
    }
}

/// A heartbeat message.
pub(crate) fn heartbeat(number: u8, sequence_num: u64) -> AgentToServer {
    let capabilities = full_report(number, 0).capabilities;
    AgentToServer { instance_uid: uid(number).to_bytes(), sequence_num, capabilities, ..Default::default() }
}
