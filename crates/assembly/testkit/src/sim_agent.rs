//! A simulated agent that applies every configuration it is offered. It fails on those that contain `broken` and
//! becomes unhealthy on those that contain `poison`. It reconnects after a disconnect and keeps its state.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use opamp_proto::InstanceUid;
use opamp_proto::wire::any_value::Value;
use opamp_proto::wire::{
    AgentCapabilities as Bit, AgentConfigFile, AgentConfigMap, AgentDescription, AgentToServer, AnyValue,
    ComponentHealth, EffectiveConfig, KeyValue, RemoteConfigStatus, RemoteConfigStatuses, ServerToAgent,
};
use tokio::task::JoinHandle;

use crate::raw::Connection;

/// Delay before reconnecting.
const RECONNECT_DELAY: Duration = Duration::from_millis(50);

/// The `RemoteConfigStatus::error_message` reported after a failure.
pub const FAILURE: &str = "no exporter \"broken\"";

/// A running simulated agent. Stops on drop.
#[derive(Debug)]
pub struct SimAgent {
    state: Arc<Mutex<AgentState>>,
    task: JoinHandle<()>,
}

/// State that persists across reconnects.
#[derive(Debug, Default)]
struct AgentState {
    /// The body of the first file of each offer, "" for the empty configuration.
    offers: Vec<String>,
    remote_config_status: Option<RemoteConfigStatus>,
    /// Body of the effective configuration.
    effective_config: String,
    unhealthy: bool,
}

impl Drop for SimAgent {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl SimAgent {
    /// Starts agent `number` with an enrolment token. `applied` is the hash and body of a configuration that it already
    /// runs.
    pub fn start(server: SocketAddr, token: &str, number: u32, applied: Option<(&[u8], &str)>) -> Self {
        let effective_config = applied.map_or("receivers: {}\n", |(_, body)| body).to_owned();
        let applied = applied.map(|(hash, _)| status(hash.to_vec().into(), false));
        let state = Arc::new(Mutex::new(AgentState {
            remote_config_status: applied,
            effective_config,
            ..AgentState::default()
        }));
        let task = tokio::spawn(run(server, format!("Bearer {token}"), number, state.clone()));
        Self { state, task }
    }

    /// Returns the offers received, in order: the body of the first file, or "" for the empty configuration.
    pub fn offers(&self) -> Vec<String> {
        self.state.lock().unwrap().offers.clone()
    }
}

/// The instance_uid of an agent.
pub fn uid(number: u32) -> InstanceUid {
    let mut bytes = [0x5a; 16];
    bytes[..4].copy_from_slice(&(number + 1).to_be_bytes());
    bytes[12..].copy_from_slice(&(number + 1).to_be_bytes());
    InstanceUid::try_from_slice(&bytes).unwrap()
}

async fn run(server: SocketAddr, authorization: String, number: u32, state: Arc<Mutex<AgentState>>) {
    loop {
        if let Ok(stream) = crate::net::connect(server).await {
            let mut socket = Connection::over(stream);
            let headers = [("authorization", authorization.as_str())];
            if socket.try_upgrade("/v1/opamp", &headers).await {
                session(&mut socket, number, &state).await;
            }
        }
        tokio::time::sleep(RECONNECT_DELAY).await;
    }
}

async fn session(socket: &mut Connection, number: u32, state: &Mutex<AgentState>) {
    let mut sequence_num = 0;
    let mut next = Some(full_report(number, &state.lock().unwrap()));
    loop {
        if let Some(report) = next.take() {
            let report = AgentToServer { sequence_num, ..report };
            sequence_num += 1;
            if !socket.try_send(2, &opamp_proto::frame::encode(&report)).await {
                return;
            }
        }
        match socket.wait().await {
            Some(frame) if frame.opcode == 2 => next = handle_message(number, frame.message(), state),
            Some(frame) if frame.opcode == 9 => {
                if !socket.try_send(10, &frame.payload).await {
                    return;
                }
            }
            Some(frame) if frame.opcode == 8 => return,
            Some(_) => {}
            None => return,
        }
    }
}

fn full_report(number: u32, state: &AgentState) -> AgentToServer {
    AgentToServer {
        agent_description: Some(AgentDescription {
            identifying_attributes: vec![
                attribute("service.name", format!("agent-{number}")),
                attribute("service.instance.id", format!("instance-{number}")),
            ],
            non_identifying_attributes: vec![attribute("host.name", format!("host-{number}"))],
        }),
        ..report(number, state)
    }
}

/// A string attribute.
pub fn attribute(key: &str, value: String) -> KeyValue {
    KeyValue { key: key.to_owned(), value: Some(AnyValue { value: Some(Value::StringValue(value)) }) }
}

/// The status report sent after every change.
fn report(number: u32, state: &AgentState) -> AgentToServer {
    let bits = [
        Bit::ReportsStatus,
        Bit::ReportsHealth,
        Bit::ReportsEffectiveConfig,
        Bit::AcceptsRemoteConfig,
        Bit::ReportsRemoteConfig,
    ];
    let file = AgentConfigFile { body: state.effective_config.clone().into(), ..AgentConfigFile::default() };
    let files = AgentConfigMap { config_map: [(String::new(), file)].into() };
    AgentToServer {
        instance_uid: uid(number).to_bytes(),
        capabilities: bits.iter().fold(0, |bits, bit| bits | *bit as u64),
        health: Some(ComponentHealth { healthy: !state.unhealthy, ..ComponentHealth::default() }),
        remote_config_status: state.remote_config_status.clone(),
        effective_config: Some(EffectiveConfig { config_map: Some(files) }),
        ..AgentToServer::default()
    }
}

fn status(hash: Bytes, failed: bool) -> RemoteConfigStatus {
    RemoteConfigStatus {
        last_remote_config_hash: hash,
        status: if failed { RemoteConfigStatuses::Failed } else { RemoteConfigStatuses::Applied }.into(),
        error_message: if failed { FAILURE.to_owned() } else { String::new() },
    }
}

fn handle_message(number: u32, message: ServerToAgent, state: &Mutex<AgentState>) -> Option<AgentToServer> {
    let mut state = state.lock().unwrap();
    let Some(offer) = message.remote_config else {
        return (message.flags & 1 != 0).then(|| full_report(number, &state));
    };
    let files = offer.config.unwrap_or_default().config_map;
    let body = files.into_values().next().map(|file| String::from_utf8(file.body.to_vec()).unwrap());
    let body = body.unwrap_or_default();
    state.remote_config_status = Some(status(offer.config_hash, body.contains("broken")));
    state.unhealthy = body.contains("poison");
    if !body.contains("broken") {
        state.effective_config.clone_from(&body);
    }
    state.offers.push(body);
    Some(if message.flags & 1 != 0 { full_report(number, &state) } else { report(number, &state) })
}
