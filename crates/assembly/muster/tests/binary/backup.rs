//! Backup under load from 1,000 reporting WebSocket agents: no agent is disconnected or rejected, and the backup is
//! complete.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use opamp_proto::wire::{AgentToServer, ComponentHealth};
use serde_json::Value;
use testkit::Operator;
use testkit::raw::Connection;
use testkit::sim_agent::uid;

use crate::process::{Sandbox, text};

const AGENTS: u32 = 1000;
const TASKS: u32 = 4;

/// An agent that reports a different health status every time.
struct Agent {
    connection: Connection,
    number: u32,
    sequence_num: u64,
}

impl Agent {
    async fn connect(server: SocketAddr, token: &str, number: u32) -> Self {
        let authorization = format!("Bearer {token}");
        let connection = Connection::websocket(server, &[("authorization", &authorization)]).await;
        Self { connection, number, sequence_num: 0 }
    }

    async fn report(&mut self) {
        let report = AgentToServer {
            instance_uid: uid(self.number).to_bytes(),
            sequence_num: self.sequence_num,
            agent_description: (self.sequence_num == 0).then(Default::default),
            // ReportsStatus and ReportsHealth.
            capabilities: 0x801,
            health: Some(ComponentHealth {
                healthy: true,
                status: format!("round {}", self.sequence_num),
                ..ComponentHealth::default()
            }),
            ..AgentToServer::default()
        };
        self.sequence_num += 1;
        let reply = self.connection.round_trip(&report).await;
        assert_eq!(reply.error_response, None, "agent {} in round {}", self.number, self.sequence_num);
    }
}

/// Connects the agents in `numbers` and has them report in turn until `done`. Returns the number of rounds.
async fn report_until_done(
    server: SocketAddr,
    token: String,
    numbers: std::ops::Range<u32>,
    (ready, done): (Arc<tokio::sync::Barrier>, Arc<AtomicBool>),
) -> u64 {
    let mut agents = Vec::new();
    for number in numbers {
        let mut agent = Agent::connect(server, &token, number).await;
        agent.report().await;
        agents.push(agent);
    }
    ready.wait().await;
    let mut rounds = 0;
    while !done.load(Ordering::Relaxed) || rounds < 2 {
        for agent in &mut agents {
            agent.report().await;
        }
        rounds += 1;
    }
    rounds
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_is_complete_and_disconnects_no_agent_under_load() {
    let sandbox = Sandbox::new();
    let server = sandbox.quiet_server(&["127.0.0.1:0", "127.0.0.1:0"]);
    let token = server.ready.enrolment_token.clone().unwrap();
    let password = server.ready.admin_password.clone().unwrap();
    let operator = Operator::log_in(server.console(), "admin", &password).await;
    let (ready, done) =
        (Arc::new(tokio::sync::Barrier::new(TASKS as usize + 1)), Arc::new(AtomicBool::new(false)));
    let agents_per_task = AGENTS / TASKS;
    let tasks: Vec<_> = (0..TASKS)
        .map(|task| {
            let numbers = task * agents_per_task..(task + 1) * agents_per_task;
            tokio::spawn(report_until_done(
                server.opamp(),
                token.clone(),
                numbers,
                (ready.clone(), done.clone()),
            ))
        })
        .collect();
    ready.wait().await;
    operator
        .poll_until("every agent", "/overview", |overview| overview["agents"]["connected"] == AGENTS)
        .await;
    let (sandbox, output) = tokio::task::spawn_blocking(move || {
        let output = sandbox.run(&["backup", "--data-dir", "data", "--to", "b.tar.gz"]);
        (sandbox, output)
    })
    .await
    .unwrap();
    assert!(output.status.success(), "{}", text(&output.stderr));
    assert!(text(&output.stdout).contains("1000 agents"), "{}", text(&output.stdout));
    done.store(true, Ordering::Relaxed);
    for task in tasks {
        assert!(task.await.unwrap() >= 2);
    }
    let overview = operator.call_ok("GET", "/overview", Value::Null).await;
    assert_eq!(overview["agents"]["total"], AGENTS);
    server.stop();
    let restored =
        sandbox.run(&["restore", "b.tar.gz", "--data-dir", "new", "--key-file", "data/master.key"]);
    assert!(restored.status.success(), "{}", text(&restored.stderr));
    assert!(text(&restored.stdout).contains("1000 agents"), "{}", text(&restored.stdout));
}
