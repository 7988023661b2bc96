//! Command IDs and command status, on the agent's side.

use bytes::Bytes;
use opamp_proto::agent::{Action, CommandLog, Event, Input, Output, Settings, Transport};
use opamp_proto::wire::{
    AgentCapabilities as Bit, CommandStatuses as State, ServerToAgent, ServerToAgentCommand,
};

use crate::agent_driver::*;

fn started(settings: Settings, log: CommandLog) -> (Agent, Vec<Output>) {
    let mut agent = Agent::new(settings);
    agent.session.enable_command_status(log);
    let mut outputs = agent.input(Input::Start);
    outputs.extend(agent.input(Input::Connected));
    agent.receive(&ack());
    (agent, outputs)
}

fn online(transport: Transport) -> Agent {
    started(settings(transport), CommandLog::default()).0
}

fn command(kind: i32, id: &'static str) -> ServerToAgent {
    ServerToAgent { command: Some(ServerToAgentCommand { r#type: kind, command_id: id.into() }), ..ack() }
}

fn finish(agent: &mut Agent, id: &'static str, result: Result<(), String>) -> Vec<Output> {
    agent.input(Input::CommandFinished { id: id.into(), result })
}

fn statuses(outputs: &[Output]) -> Vec<(Bytes, State)> {
    let statuses = reports(outputs).into_iter().filter_map(|report| report.command_status);
    statuses.map(|status| (status.command_id.clone(), status.status())).collect()
}

fn only(id: &'static str, state: State) -> Vec<(Bytes, State)> {
    vec![(id.into(), state)]
}

fn restarts(agent: &mut Agent) -> usize {
    agent.actions().iter().filter(|action| matches!(action, Action::Restart { .. })).count()
}

#[test]
fn cmd_6_cmd_10_a_restart_is_reported_as_executing_and_then_with_its_result() {
    for transport in [Transport::WebSocket, Transport::Http] {
        let mut agent = online(transport);
        let outputs = agent.receive(&command(0, "a"));
        assert_eq!(statuses(&outputs), only("a", State::Executing));
        assert_eq!(events(&outputs), []);
        assert_eq!(restarts(&mut agent), 1);
        agent.receive(&ack());
        assert_eq!(statuses(&finish(&mut agent, "a", Ok(()))), only("a", State::Completed));
        agent.receive(&command(0, "b"));
        agent.receive(&ack());
        let failed = report(&finish(&mut agent, "b", Err("no binary".into()))).command_status.unwrap();
        assert_eq!((failed.status(), failed.error_message.as_str()), (State::Failed, "no binary"));
        agent.receive(&ack());
        assert_eq!(finish(&mut agent, "b", Ok(())), [], "a result is final");
    }
}

#[test]
fn cmd_10_results_that_come_together_are_each_reported() {
    let mut agent = online(Transport::Http);
    agent.receive(&command(0, "a"));
    agent.receive(&command(0, "b"));
    finish(&mut agent, "a", Ok(()));
    finish(&mut agent, "b", Ok(()));
    assert_eq!(statuses(&agent.receive(&ack())), only("a", State::Completed));
    assert_eq!(statuses(&agent.receive(&ack())), only("b", State::Completed));
    assert_eq!(agent.receive(&ack()), []);
}

#[test]
fn cmd_8_a_repeated_id_gets_its_status_and_no_second_restart() {
    let mut agent = online(Transport::WebSocket);
    agent.receive(&command(0, "a"));
    assert_eq!(statuses(&agent.receive(&command(0, "a"))), only("a", State::Executing));
    finish(&mut agent, "a", Ok(()));
    assert_eq!(statuses(&agent.receive(&command(0, "a"))), only("a", State::Completed));
    assert_eq!(restarts(&mut agent), 1);
}

#[test]
fn a_command_in_every_response_causes_no_loop() {
    for repeated in [command(0, "a"), command(7, "")] {
        let mut agent = online(Transport::WebSocket);
        let sent: usize = (0..20).map(|_| reports(&agent.receive(&repeated)).len()).sum();
        assert_eq!(sent, 4);
        assert_eq!(statuses(&agent.advance(secs(30))).len(), 1, "the heartbeat carries the status");
    }
}

#[test]
fn cmd_9_a_command_without_an_id_is_always_executed() {
    let mut agent = online(Transport::WebSocket);
    agent.receive(&command(0, ""));
    agent.receive(&command(0, ""));
    assert_eq!(restarts(&mut agent), 2);
    for _ in 0..2 {
        assert_eq!(statuses(&finish(&mut agent, "", Ok(()))), only("", State::Completed));
    }
}

#[test]
fn cmd_11_an_unknown_or_disabled_command_is_reported_as_unsupported() {
    let no_restart = all_capabilities().without(Bit::AcceptsRestartCommand);
    for (capabilities, kind) in [(all_capabilities(), 7), (no_restart, 0)] {
        let settings = Settings { capabilities, ..settings(Transport::WebSocket) };
        let (mut agent, _) = started(settings, CommandLog::default());
        let status = report(&agent.receive(&command(kind, "a"))).command_status.unwrap();
        assert_eq!((status.status(), status.r#type), (State::Unsupported, kind));
        assert_eq!(restarts(&mut agent), 0);
    }
}

#[test]
fn cmd_12_a_result_survives_a_lost_connection_and_a_server_restart() {
    let mut agent = online(Transport::WebSocket);
    agent.receive(&command(0, "a"));
    finish(&mut agent, "a", Ok(()));
    agent.fail(broken());
    assert_eq!(statuses(&agent.input(Input::Connected)), only("a", State::Completed));
    assert_eq!(statuses(&agent.receive(&report_full_state())), only("a", State::Completed));
}

#[test]
fn cmd_12_the_next_process_finishes_a_restart() {
    let mut agent = online(Transport::WebSocket);
    agent.receive(&command(0, "a"));
    let actions = agent.actions();
    let [Action::PersistCommands(log), Action::Restart { .. }] = &actions[..] else { panic!("{actions:?}") };

    let (mut agent, first) = started(settings(Transport::WebSocket), log.clone());
    assert_eq!(statuses(&first), only("a", State::Executing));
    assert_eq!(agent.actions(), [Action::RestartResumed { id: "a".into() }]);
    assert_eq!(statuses(&finish(&mut agent, "a", Ok(()))), only("a", State::Completed));
    agent.receive(&command(0, "a"));
    assert_eq!(restarts(&mut agent), 0);
}

#[test]
fn cmd_13_command_status_comes_only_with_its_capability() {
    let (_, first) = started(settings(Transport::WebSocket), CommandLog::default());
    assert_ne!(report(&first).capabilities & Bit::ReportsCommandStatus as u64, 0);
    let mut agent = Agent::ws_online();
    assert_eq!(agent.receive(&command(0, "a")), [Output::Event(Event::RestartRequested)]);
    assert_eq!(finish(&mut agent, "a", Ok(())), []);
}
