//! Custom capabilities and messages on the agent's side.

use opamp_proto::agent::{Action, CustomMessageError as Error, Input};
use opamp_proto::wire::{CustomCapabilities, CustomMessage, ServerToAgent};

use crate::agent_driver::*;

const NAME: &str = "com.example.custom/1";

fn message(capability: &str, size: usize) -> CustomMessage {
    CustomMessage { capability: capability.to_owned(), r#type: "any".to_owned(), data: vec![0; size].into() }
}

fn announce(agent: &mut Agent, name: &str) {
    let custom_capabilities = Some(CustomCapabilities { capabilities: vec![name.to_owned()] });
    agent.receive(&ServerToAgent { custom_capabilities, ..ack() });
}

fn send(agent: &mut Agent, size: usize) -> Result<(), Error> {
    agent.session.send_custom_message(agent.now, message(NAME, size))
}

#[test]
fn cust_8_messages_need_a_capability_that_is_currently_announced() {
    let mut agent = Agent::ws_online();
    agent.session.enable_custom_messages(2);
    for capability in [NAME, "com.example.custom/2"] {
        agent.receive(&ServerToAgent { custom_message: Some(message(capability, 1)), ..ack() });
    }
    assert_eq!(agent.actions(), [Action::CustomMessage(message(NAME, 1))]);
    assert_eq!(send(&mut agent, 1), Err(Error::Unsupported));
    announce(&mut agent, NAME);
    assert_eq!(send(&mut agent, 1 << 20), Ok(()));
    assert_eq!(send(&mut agent, 2 << 20), Err(Error::TooLarge));
    announce(&mut agent, "com.example.custom/2");
    assert_eq!(send(&mut agent, 1), Err(Error::Unsupported));
    assert_eq!(
        agent.session.send_custom_message(agent.now, message("com.example.custom/2", 1)),
        Err(Error::NotAnnounced)
    );
}

#[test]
fn custom_messages_wait_in_a_bounded_queue_while_offline() {
    let mut agent = Agent::ws_online();
    agent.session.enable_custom_messages(2);
    announce(&mut agent, NAME);
    agent.fail(broken());
    assert_eq!([1, 2, 3].map(|size| send(&mut agent, size)), [Ok(()), Ok(()), Err(Error::QueueFull)]);
    assert_eq!(report(&agent.input(Input::Connected)).custom_message, None);
    let sent: Vec<_> =
        reports(&agent.receive(&ack())).into_iter().map(|it| it.custom_message.unwrap()).collect();
    assert_eq!(sent, [message(NAME, 1), message(NAME, 2)]);
}
