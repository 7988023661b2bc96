//! Test fixture: a host in a temporary directory and a scripted control plane.

use host_agent::{Identity, JoinOptions, Joined, Options};
use host_proto::frame::Frame;
use host_proto::join::{JoinResponse, MeshAddress, RegistryAddress, TrustAnchor};
use host_proto::message::{Hello, HelloAck, ProtocolVersion};
use host_proto::{DesiredState, Secret, ToAgent, ToServer};
use testkit::{FakeServer, Peer, TestCa, opcode, with_deadline};

pub(crate) struct TestEnv {
    pub(crate) dir: tempfile::TempDir,
    pub(crate) cert_authority: TestCa,
    pub(crate) server: FakeServer,
}

impl TestEnv {
    pub(crate) async fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("machine-id"), "machine-1\n").unwrap();
        let cert_authority = TestCa::new("Test control plane");
        let server = FakeServer::tls(cert_authority.server_config(&["localhost"])).await;
        Self { dir, cert_authority, server }
    }

    pub(crate) fn options(&self) -> Options {
        let path = |name: &str| self.dir.path().join(name);
        Options {
            identity: path("etc/agent.json"),
            data_dir: path("data"),
            run_dir: path("run"),
            docker: path("no-engine.sock"),
            machine_id: path("machine-id"),
            nft: vec!["/bin/true".to_owned()],
            ..Options::default()
        }
    }

    pub(crate) fn port(&self) -> u16 {
        self.server.address().port()
    }

    pub(crate) fn ca(&self) -> TrustAnchor {
        TrustAnchor::Ca { pem: self.cert_authority.pem() }
    }

    pub(crate) fn join_options(&self, trust: TrustAnchor) -> JoinOptions {
        JoinOptions {
            agent: self.options(),
            server: format!("https://localhost:{}", self.port()),
            token: Secret::new("mst_join_secret"),
            trust: vec![trust],
            name: Some("berlin".to_owned()),
            format: None,
        }
    }

    pub(crate) fn join_response(&self) -> JoinResponse {
        JoinResponse {
            host_id: "hst_1".parse().unwrap(),
            name: "berlin".to_owned(),
            host_token: Secret::new("mst_host_first"),
            mesh: MeshAddress {
                ip: "10.98.0.1".parse().unwrap(),
                subnet: "10.98.0.0/16".to_owned(),
                listen_port: 51820,
                mtu_max: 1420,
            },
            registry: RegistryAddress::default(),
            connect_url: format!("wss://localhost:{}/api/agent/v1/connect", self.port()),
            trust_anchors: vec![self.ca()],
        }
    }

    /// Writes the identity of a joined host and returns its options.
    pub(crate) fn write_joined_identity(&self) -> Options {
        let options = self.options();
        let mut identity = Identity::generate().unwrap();
        identity.join(self.join_response());
        identity.write(&options.identity).unwrap();
        options
    }

    /// Reads the stored identity.
    pub(crate) fn stored_identity(&self) -> Joined {
        Identity::read_joined(&self.options().identity).unwrap().1
    }
}

/// An agent running in a background task.
pub(crate) struct Agent {
    stop: Option<tokio::sync::oneshot::Sender<()>>,
    task: tokio::task::JoinHandle<Result<(), host_agent::RunError>>,
}

impl Agent {
    pub(crate) fn start(options: Options) -> Self {
        let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
        let task = tokio::spawn(host_agent::run(options, async {
            let _ = stopped.await;
        }));
        Self { stop: Some(stop), task }
    }

    pub(crate) async fn stop(mut self) {
        drop(self.stop.take());
        with_deadline("the end of the agent", self.task).await.unwrap().unwrap();
    }
}

/// The control plane's end of one connection.
pub(crate) struct ServerConnection {
    pub(crate) peer: Peer,
    pub(crate) hello: Hello,
}

impl ServerConnection {
    /// Accepts the handshake and reads `hello`.
    pub(crate) async fn accept(env: &TestEnv) -> Self {
        let mut peer = env.server.accept().await;
        peer.upgrade().await;
        let ToServer::Hello(hello) = next_message(&mut peer).await.body else { panic!("no hello") };
        Self { peer, hello: *hello }
    }

    pub(crate) async fn send(&mut self, body: ToAgent) {
        self.send_frame(Frame::notification(body)).await;
    }

    pub(crate) async fn send_frame(&mut self, frame: Frame<ToAgent>) {
        self.peer.send_frame(opcode::TEXT, frame.encode().unwrap().as_bytes()).await;
    }

    pub(crate) async fn send_hello_ack(&mut self, secret: &str) {
        let ack = HelloAck {
            session_id: "ses_1".parse().unwrap(),
            session_secret: Secret::new(secret),
            protocol: ProtocolVersion::CURRENT,
            features: Vec::new(),
            time_at: "2026-01-01T00:00:00Z".to_owned(),
            intervals: Default::default(),
            limits: Default::default(),
            reconnect_spread_ms: 0,
            notice: None,
        };
        self.send(ToAgent::HelloAck(ack)).await;
    }

    pub(crate) async fn send_state(&mut self, generation: u64) {
        let state = DesiredState::empty("epoch-1", generation);
        self.send(ToAgent::DesiredState(Box::new(state))).await;
    }

    /// Waits for the first message that `pick` matches.
    pub(crate) async fn wait_for<T>(
        &mut self,
        description: &str,
        pick: impl Fn(&Frame<ToServer>) -> Option<T>,
    ) -> T {
        with_deadline(description, async {
            loop {
                let frame = next_message(&mut self.peer).await;
                if let Some(picked) = pick(&frame) {
                    return picked;
                }
            }
        })
        .await
    }
}

/// Reads the next text frame, answering pings.
async fn next_message(peer: &mut Peer) -> Frame<ToServer> {
    loop {
        let frame = peer.frame().await;
        match frame.opcode {
            opcode::TEXT => {
                let text = String::from_utf8(frame.payload).unwrap();
                return Frame::decode(&text).unwrap();
            }
            opcode::PING => peer.send_frame(opcode::PONG, &frame.payload).await,
            opcode::PONG => {}
            other => panic!("a frame of kind {other}"),
        }
    }
}
