//! A database that temporarily rejects writes: new agents are asked to retry, known agents continue, and their reports
//! are not lost.

use std::process::Command;

use opamp_proto::wire::{AgentToServer, ComponentHealth, EffectiveConfig};
use testkit::raw::Connection;
use testkit::{until, until_async};

use crate::process::{Sandbox, Server};

fn report(number: u8, sequence_num: u64, status: &str) -> AgentToServer {
    AgentToServer {
        instance_uid: vec![number; 16].into(),
        sequence_num,
        capabilities: 1 | 0x800,
        agent_description: Some(Default::default()),
        health: Some(ComponentHealth { healthy: true, status: status.to_owned(), ..Default::default() }),
        effective_config: Some(EffectiveConfig::default()),
        ..Default::default()
    }
}

/// Sets the server's maximum file size from outside, to simulate a full disk.
fn limit_file_size(server: &Server, bytes: &str) {
    let pid = server.child.id().to_string();
    let limit = format!("--fsize={bytes}:unlimited");
    assert!(Command::new("prlimit").args(["--pid", &pid, &limit]).status().unwrap().success());
}

#[test]
fn s7_while_the_store_fails_new_agents_are_unavailable_and_reports_are_kept_until_it_recovers() {
    let sandbox = Sandbox::new();
    // Ignore SIGXFSZ, so that a write beyond the limit fails instead of killing the server.
    let mut command = Command::new("sh");
    sandbox.isolate(&mut command);
    command.args(["-c", "trap '' XFSZ; exec \"$0\" \"$@\"", env!("CARGO_BIN_EXE_muster")]);
    command.args(["server", "--data-dir", "data", "--insecure-http"]);
    command.args(["--opamp-listen", "127.0.0.1:0", "--listen", "127.0.0.1:0"]);
    let server = sandbox.start(command);
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    runtime.block_on(async {
        let bearer = format!("Bearer {}", server.ready.enrolment_token.clone().unwrap());
        let headers = [("authorization", bearer.as_str())];
        let mut known = Connection::websocket(server.opamp(), &headers).await;
        assert!(known.round_trip(&report(1, 0, "before")).await.error_response.is_none());
        let mut other = Connection::websocket(server.opamp(), &headers).await;
        assert!(other.round_trip(&report(3, 0, "before")).await.error_response.is_none());

        let console = server.ready.console.trim_start_matches("http://").parse().unwrap();
        let readiness = async || Connection::to(console).await.request("GET /readyz", &[], b"").await.status;
        assert_eq!(readiness().await, 200);
        limit_file_size(&server, "1");
        // Readiness must fail even before any other write is attempted.
        until_async("to be not ready", async || readiness().await == 503).await;
        let mut fresh = Connection::websocket(server.opamp(), &headers).await;
        let error = fresh.round_trip(&report(2, 0, "fresh")).await.error_response.expect("an error");
        assert_eq!(error.r#type, 2, "{error:?}");
        assert!(known.round_trip(&report(1, 1, "meanwhile")).await.error_response.is_none());
        until("the log of the failure", || server.log().contains("the database is not accepting writes"))
            .await;
        assert!(other.round_trip(&report(3, 1, "also meanwhile")).await.error_response.is_none());

        limit_file_size(&server, "unlimited");
        until("the recovery", || server.log().contains("the database is accepting writes again")).await;
        let mut fresh = Connection::websocket(server.opamp(), &headers).await;
        assert!(fresh.round_trip(&report(2, 0, "fresh")).await.error_response.is_none());
        let password = server.ready.admin_password.clone().unwrap();
        let client = api_base::Client::new(&server.ready.console, &api_base::Trust::System, None).unwrap();
        let login = api_base::session::Login { username: "admin".to_owned(), password, want_token: true };
        let token = client.login(&login).await.unwrap().token;
        let client = fleet_api::Client::from(client.with_token(token));
        // The first report was in the failed batch; the second arrived while that batch was pending.
        for (uid, status) in [
            ("01010101-0101-0101-0101-010101010101", "meanwhile"),
            ("03030303-0303-0303-0303-030303030303", "also meanwhile"),
        ] {
            until_async(status, async || client.agent(uid).await.unwrap().health.unwrap().status == status)
                .await;
        }
    });
    server.stop();
}
