//! An agent of the published wire format, in plain JSON. Its replicas are healthy at once; a test sends the rest.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};
use testkit::raw::{Connection, Response};
use testkit::{opcode, until_some};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::fixture::TestServer;
use crate::hosting::hosts::Api;

pub(super) fn facts(version: &str) -> Value {
    json!({ "version": version, "arch": "amd64", "cpus": 2, "memBytes": 8_u64 << 30, "docker": "28", "disks": null })
}

pub(super) fn hello(name: &str, version: &str) -> Value {
    let hello = json!({ "machineId": name, "wgPublicKey": name, "facts": facts(version), "replicas": null });
    json!({ "t": "hello", "d": hello })
}

pub(super) async fn post_join(server: &TestServer, body: &Value) -> Response {
    let (mut connection, headers) =
        (Connection::to(server.console).await, [("content-type", "application/json")]);
    connection.request("POST /api/agent/v1/join", &headers, body.to_string().as_bytes()).await
}

pub(super) async fn dial(server: &TestServer, token: &str, hello: &Value) -> Connection {
    let (mut connection, bearer) = (Connection::to(server.console).await, format!("Bearer {token}"));
    let headers = [("authorization", bearer.as_str()), ("x-5050-agent-version", "1")];
    assert_eq!(connection.upgrade("/api/agent/v1/connect", &headers).await.status, 101);
    connection.try_send(opcode::TEXT, hello.to_string().as_bytes()).await;
    connection
}

pub(super) struct Agent {
    pub(super) token: String,
    received: Arc<Mutex<Vec<Value>>>,
    outbox: mpsc::UnboundedSender<Value>,
    /// Ends with the reason of the server's close frame.
    pub(super) task: JoinHandle<String>,
}

impl Agent {
    pub(super) async fn join(server: &TestServer, api: &Api<'_>, name: &str) -> Self {
        let token = api.join_token().await.token;
        let body = json!({ "token": token, "hostname": name, "facts": facts("1"), "machineId": name, "wgPublicKey": name });
        let response = post_join(server, &body).await;
        assert_eq!(response.status, 200, "{}", response.text());
        let joined: Value = serde_json::from_slice(&response.body).unwrap();
        let agent = Self::connect(server, joined["hostToken"].as_str().unwrap(), &hello(name, "1")).await;
        assert_eq!(agent.wait("desired_state").await["d"]["epoch"], joined["epoch"]);
        agent
    }

    pub(super) async fn connect(server: &TestServer, token: &str, hello: &Value) -> Self {
        let (connection, (outbox, queue)) = (dial(server, token, hello).await, mpsc::unbounded_channel());
        let received = Arc::<Mutex<Vec<Value>>>::default();
        let task = tokio::spawn(run(connection, received.clone(), outbox.clone(), queue));
        Self { token: token.to_owned(), received, outbox, task }
    }

    pub(super) fn send(&self, kind: &str, data: Value) {
        self.outbox.send([("t", kind.into()), ("d", data)].into_iter().collect()).unwrap();
    }

    pub(super) fn all(&self, kind: &str) -> Vec<Value> {
        self.received.lock().unwrap().iter().filter(|it| it["t"] == kind).cloned().collect()
    }

    /// The latest message of a type.
    pub(super) async fn wait(&self, kind: &str) -> Value {
        until_some(kind, async || self.all(kind).pop()).await
    }

    /// The latest state, once it satisfies a condition.
    pub(super) async fn state(&self, is_ready: impl Fn(&Value) -> bool) -> Value {
        until_some("a state", async || {
            self.all("desired_state").pop().map(|it| it["d"].clone()).filter(&is_ready)
        })
        .await
    }
}

async fn run(
    mut connection: Connection,
    received: Arc<Mutex<Vec<Value>>>,
    outbox: mpsc::UnboundedSender<Value>,
    mut queue: mpsc::UnboundedReceiver<Value>,
) -> String {
    let mut running = BTreeMap::new();
    loop {
        let frame = tokio::select! {
            biased;
            Some(message) = queue.recv() => {
                connection.try_send(opcode::TEXT, message.to_string().as_bytes()).await;
                continue;
            }
            frame = connection.wait() => frame,
        };
        let Some(frame) = frame else { return String::new() };
        match frame.opcode {
            opcode::CLOSE => return String::from_utf8_lossy(&frame.payload[2..]).into_owned(),
            opcode::PING => drop(connection.try_send(opcode::PONG, &frame.payload).await),
            _ => {
                let message: Value = serde_json::from_slice(&frame.payload).unwrap();
                if message["t"] == "desired_state" {
                    apply(&message["d"], &mut running).into_iter().for_each(|it| outbox.send(it).unwrap());
                }
                received.lock().unwrap().push(message);
            }
        }
    }
}

/// Creates no container for a stopped replica, and says nothing about it.
fn apply(state: &Value, running: &mut BTreeMap<String, Value>) -> Vec<Value> {
    let status = |it: &Value, state: &str| {
        let status = json!({
            "replicaId": it["id"], "deploymentId": it["deploymentId"], "containerId": "c", "state": state, "at": 1_800_000_000,
        });
        json!({ "t": "replica_status", "d": status })
    };
    let (listed, mut messages) = (state["replicas"].as_array().unwrap(), Vec::new());
    let is_removed = |id: &String| state["adopt"] == false && listed.iter().all(|it| it["id"] != **id);
    messages.extend(running.extract_if(.., |id, _| is_removed(id)).map(|(_, it)| status(&it, "removed")));
    for replica in listed.iter().filter(|it| it["desired"] == "running") {
        if running.insert(replica["id"].as_str().unwrap().to_owned(), replica.clone()).is_none() {
            messages.push(status(replica, "healthy"));
        }
    }
    let applied = json!({ "generation": state["generation"], "epoch": state["epoch"], "errors": null });
    messages.push(json!({ "t": "state_applied", "d": applied }));
    messages
}
