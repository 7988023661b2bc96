//! A restart that ends the process is reported by the next one.

use opamp_client::proto::wire::{CommandStatuses as State, ServerToAgent, ServerToAgentCommand};
use opamp_client::{FileStorage, Notification};
use testkit::FakeServer;

use crate::support::*;

#[tokio::test]
async fn cmd_12_the_result_of_a_restart_is_reported_after_the_process_has_restarted() {
    let directory = tempfile::tempdir().unwrap();
    let start = async |server: &FakeServer| {
        let builder = builder(server.url("ws")).storage(FileStorage::new(directory.path()));
        builder.accept_restart().report_command_status().start().await.unwrap()
    };
    let server = FakeServer::plain().await;
    let (client, mut events) = start(&server).await;
    let mut peer = server.accept().await;
    peer.upgrade().await;
    let first = peer.message().await;
    let command = ServerToAgentCommand { r#type: 0, command_id: "id".into() };
    peer.push(&ServerToAgent { command: Some(command), ..ack_for(&first) }).await;
    let restart = Notification::Restart { id: "id".into() };
    notification(&mut events, "the restart", |it| (it == restart).then_some(())).await;
    drop(peer);
    drop(server);
    client.stop().await;

    let server = FakeServer::plain().await;
    let (client, mut events) = start(&server).await;
    assert_eq!(events.next_notification().await, Some(Notification::RestartResumed { id: "id".into() }));
    let mut peer = server.accept().await;
    peer.upgrade().await;
    assert_eq!(acknowledge(&mut peer).await.command_status.unwrap().status(), State::Executing);
    client.command_completed("id".into());
    let status = peer.message().await.command_status.unwrap();
    assert_eq!((status.status(), &status.command_id[..]), (State::Completed, &b"id"[..]));
}

#[tokio::test]
async fn a_damaged_command_log_does_not_keep_the_agent_from_starting() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("opamp-commands"), "damaged").unwrap();
    let server = FakeServer::plain().await;
    let builder = builder(server.url("http")).storage(FileStorage::new(directory.path()));
    let _running = builder.report_command_status().start().await.unwrap();
    assert_eq!(server.accept().await.request().await.message().command_status, None);
}
