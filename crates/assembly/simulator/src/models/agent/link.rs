//! The model agent's I/O: the WebSocket or the polls of its session, and the OTLP/HTTP requests with its own metrics.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use opamp_attestation::{AttestationError, Recipient, Verifier};
use opamp_proto::agent::{Failure, Input, Output};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};

use super::Supervisor;
use testkit::raw::{Connection, Frame};

const TIMEOUT: Duration = Duration::from_secs(5);
/// Longer than the server waits for a gateway's agent with the same instance_uid.
const POLL_TIMEOUT: Duration = Duration::from_secs(15);
/// The length of the header before each WebSocket message.
const WEBSOCKET_HEADER: usize = 1;
const BINARY: u8 = 2;
const CLOSE: u8 = 8;
const PING: u8 = 9;
const PONG: u8 = 10;

struct Link {
    supervisor: Rc<RefCell<Supervisor>>,
    socket: Option<Connection>,
    /// The connection that a partition cut off. It stays open, so the server only sees silence.
    severed: Option<Connection>,
    verifier: Option<Verifier>,
}

pub(super) async fn run(supervisor: Rc<RefCell<Supervisor>>, wake: Rc<Notify>) {
    let anchor = supervisor.borrow().installation.required_anchor().cloned();
    let verifier =
        anchor.map(|anchor| Verifier::new(Some(anchor), &rustls::crypto::aws_lc_rs::default_provider()));
    let mut link = Link { supervisor, socket: None, severed: None, verifier };
    loop {
        if !link.is_partitioned() {
            link.severed = None;
        } else if link.socket.is_some() {
            link.severed = link.socket.take();
            link.fail();
        }
        let export = link.supervisor.borrow_mut().tick();
        if let Some((credential, body)) = export {
            let server = link.supervisor.borrow().installation.server;
            let is_accepted = !link.is_partitioned()
                && matches!(
                    timeout(TIMEOUT, post(server, "/v1/opamp/metrics", &credential, &body)).await,
                    Ok(Some((200, _)))
                );
            link.supervisor.borrow_mut().exported(is_accepted);
        }
        while let Some(output) = link.next_output() {
            if output == Output::Stopped {
                return;
            }
            link.perform(output).await;
        }
        let deadline = link.supervisor.borrow().deadline();
        tokio::select! {
            biased;
            () = wake.notified() => {}
            Some(frame) = async { Some(link.socket.as_mut()?.wait().await) } => link.receive(frame).await,
            () = sleep_until(deadline) => {}
        }
    }
}

impl Link {
    fn is_partitioned(&self) -> bool {
        Instant::now() < self.supervisor.borrow().partition_end
    }

    fn next_output(&self) -> Option<Output> {
        self.supervisor.borrow_mut().poll_output()
    }

    fn handle(&self, input: Input) {
        self.supervisor.borrow_mut().handle(input);
    }

    /// Nothing alters a message on its way here, so one that fails its checks is the server's fault.
    fn deliver(&mut self, data: Vec<u8>, header: usize) {
        let Some(verifier) = &mut self.verifier else { return self.handle(Input::Received(data.into())) };
        let instance_uid = self.supervisor.borrow().instance_uid();
        let mut open =
            |now| verifier.open(&data[header..], &Recipient { instance_uid, host: "localhost", now });
        let message = match open(server_base::clock::now_utc().into()) {
            // The server renews its certificate within a minute of a jump of its clock. The agent's has not jumped.
            Err(AttestationError::Expired(at)) => open(at - Duration::from_secs(1)),
            Err(AttestationError::NotYetValid(at)) => open(at),
            other => other,
        };
        self.handle(Input::Attested(Box::new(message.unwrap())));
    }

    fn fail(&mut self) {
        self.socket = None;
        self.handle(Input::Failed(Failure::Broken("connection lost".to_owned())));
    }

    async fn send(&mut self, opcode: u8, payload: &[u8]) -> bool {
        let Some(socket) = &mut self.socket else { return false };
        socket.try_send(opcode, payload).await
    }

    async fn connect(&self) -> Option<Connection> {
        let installation = self.supervisor.borrow().installation.clone();
        let address = installation.gateway.unwrap_or(installation.server);
        let mut socket = Connection::over(testkit::net::connect(address).await.ok()?);
        let authorization = format!("Bearer {}", installation.token);
        socket.try_upgrade("/v1/opamp", &[("authorization", &authorization)]).await.then_some(socket)
    }

    async fn perform(&mut self, output: Output) {
        match output {
            Output::Connect if self.is_partitioned() => self.fail(),
            Output::Connect => {
                self.verifier.iter_mut().for_each(Verifier::reset);
                self.socket = timeout(TIMEOUT, self.connect()).await.ok().flatten();
                if self.socket.is_some() { self.handle(Input::Connected) } else { self.fail() }
            }
            Output::Send { payload, .. } if self.polls() => self.poll(&payload).await,
            Output::Send { payload, .. } => {
                if self.send(BINARY, &payload).await {
                    self.handle(Input::Sent)
                } else {
                    self.fail()
                }
            }
            Output::Close => drop(self.send(CLOSE, &1000u16.to_be_bytes()).await),
            Output::Abort => self.socket = None,
            _ => {}
        }
    }

    fn polls(&self) -> bool {
        self.supervisor.borrow().installation.polls
    }

    async fn poll(&mut self, payload: &[u8]) {
        if self.is_partitioned() {
            return self.fail();
        }
        let installation = self.supervisor.borrow().installation.clone();
        let credential = format!("Bearer {}", installation.token);
        match timeout(POLL_TIMEOUT, post(installation.server, "/v1/opamp", &credential, payload)).await {
            Ok(Some((200, body))) => self.deliver(body, 0),
            Ok(Some((code, _))) => {
                self.handle(Input::Failed(Failure::Status { code, retry_after: None, text: String::new() }))
            }
            _ => self.fail(),
        }
    }

    async fn receive(&mut self, frame: Option<Frame>) {
        let Some(frame) = frame else { return self.fail() };
        match frame.opcode {
            BINARY => self.deliver(frame.payload, WEBSOCKET_HEADER),
            PING => drop(self.send(PONG, &frame.payload).await),
            CLOSE => {
                self.send(CLOSE, &frame.payload).await;
                self.socket = None;
                self.handle(Input::Failed(Failure::Closed {
                    code: frame.close_code(),
                    reason: String::new(),
                }));
            }
            _ => {}
        }
    }
}

/// Returns the status and the body, or `None` if the server did not answer.
async fn post(server: SocketAddr, path: &str, credential: &str, body: &[u8]) -> Option<(u16, Vec<u8>)> {
    let mut stream = testkit::net::connect(server).await.ok()?;
    let head = format!(
        "POST {path} HTTP/1.1\r\nconnection: close\r\nhost: test\r\nauthorization: {credential}\r\n\
         content-type: application/x-protobuf\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all(&[head.as_bytes(), body].concat()).await.ok()?;
    let mut response = Vec::new();
    stream.read_to_end(&mut response).await.ok()?;
    let body = response.split_off(response.windows(4).position(|it| it == b"\r\n\r\n")? + 4);
    Some((str::from_utf8(response.get(9..12)?).ok()?.parse().ok()?, body))
}
