//! Test support for packages and connection settings: operator helpers and manually polled agents.

use std::net::SocketAddr;

use opamp_proto::wire::{AgentCapabilities as Bit, AgentToServer, ServerToAgent};
use serde_json::{Value, json};
use testkit::Operator;
use testkit::raw::Connection;

use crate::fixture::{TestServer, attribute, bearer, full_report};

/// An agent over HTTP that sends its whole state with each poll.
pub(crate) struct Poller {
    pub(crate) address: SocketAddr,
    pub(crate) token: String,
    pub(crate) state: AgentToServer,
}

impl Poller {
    pub(crate) fn new(server: &TestServer, number: u8, arch: &str, bits: &[Bit]) -> Self {
        let mut state = full_report(number);
        state.capabilities |= bits.iter().map(|bit| *bit as u64).sum::<u64>();
        let platform = [attribute("os.type", "linux"), attribute("host.arch", arch)];
        state.agent_description.as_mut().unwrap().non_identifying_attributes.extend(platform);
        Self { address: server.opamp, token: server.token(), state }
    }

    pub(crate) async fn poll(&mut self) -> ServerToAgent {
        self.state.sequence_num += 1;
        let (authorization, host) = (bearer(&self.token), self.address.to_string());
        let headers = [("authorization", authorization.as_str()), ("x-forwarded-host", &host)];
        let response = Connection::to(self.address).await.exchange(&headers, &self.state).await;
        assert_eq!(response.status, 200, "{}", response.text());
        response.message()
    }
}

/// Assigns a revision to all agents without soak times or a rollback, and returns the assignment's path.
pub(crate) async fn assign(operator: &Operator, resource: &str, revision: u32, percent: u32) -> String {
    let new = json!({ "config": resource, "revision": revision, "selector": "", "batch_percent": percent,
        "strategy": { "soak_seconds": 0, "on_failure": "pause" } });
    format!("/assignments/{}", operator.call_ok("POST", "/assignments", new).await["id"].as_str().unwrap())
}

pub(crate) async fn set_revision(operator: &Operator, assignment: &str, revision: u32) {
    operator.call_ok("POST", &format!("{assignment}/revision"), json!({ "revision": revision })).await;
}

pub(crate) async fn until_state(operator: &Operator, assignment: &str, state: &str) -> Value {
    operator.poll_until(state, assignment, |one| one["state"] == state).await
}
