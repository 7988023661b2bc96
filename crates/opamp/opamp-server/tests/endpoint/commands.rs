//! A restart's ID reaches the agent, and its status the application.

use opamp_proto::wire::{AgentCapabilities as Bit, AgentToServer, CommandStatus, CommandStatuses};
use testkit::raw::Connection;

use crate::application::{Event, Fixture, full_report, heartbeat, uid};

#[tokio::test]
async fn cmd_5_cmd_14_the_status_of_a_restart_reaches_the_application_in_any_session() {
    let fixture = Fixture::new().await;
    let mut first = full_report(1, 0);
    first.capabilities |= Bit::AcceptsRestartCommand as u64 | Bit::ReportsCommandStatus as u64;
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    connection.round_trip(&first).await;
    fixture.server.agents().get(uid(1)).unwrap().restart_with_id(b"id").unwrap();
    let command_id = connection.next().await.unwrap().message().command.unwrap().command_id;
    assert_eq!(command_id, "id");

    let mut status = CommandStatus { command_id, ..Default::default() };
    status.set_status(CommandStatuses::Executing);
    connection.round_trip(&AgentToServer { command_status: Some(status.clone()), ..heartbeat(1, 1) }).await;
    fixture.wait_for_event(Event::Command(uid(1), status.clone())).await;

    drop(connection);
    testkit::until("the session ends", || fixture.server.agents().get(uid(1)).is_none()).await;
    status.set_status(CommandStatuses::Completed);
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    connection.round_trip(&AgentToServer { command_status: Some(status.clone()), ..first }).await;
    fixture.wait_for_event(Event::Command(uid(1), status)).await;
}
