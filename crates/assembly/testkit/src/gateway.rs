//! An OpAMP gateway for in-memory agents. Those with the same `Authorization` header share one WebSocket to the server,
//! which closes with the last of them. It answers pings itself, and does not tell the server that an agent has gone.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use opamp_proto::{RawAgentToServer, frame};
use tokio::io::{AsyncWriteExt as _, DuplexStream};
use tokio::sync::Mutex;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, WeakUnboundedSender, unbounded_channel};

use crate::raw::Connection;
use crate::websocket::frame_bytes;
use crate::{Peer, net, opcode, signing};

/// An agent's message, and where the frames for that agent go.
struct Relayed {
    payload: Vec<u8>,
    agent: UnboundedSender<Vec<u8>>,
}

struct Gateway {
    server: SocketAddr,
    upstreams: Mutex<BTreeMap<String, WeakUnboundedSender<Relayed>>>,
}

/// Starts a gateway, and returns the address for agents on this thread.
pub fn start(server: SocketAddr) -> SocketAddr {
    let gateway = Arc::new(Gateway { server, upstreams: Mutex::default() });
    net::listen(move |stream| {
        tokio::spawn(gateway.clone().serve(stream));
        true
    })
}

impl Gateway {
    async fn upstream(&self, authorization: &str) -> Option<UnboundedSender<Relayed>> {
        let mut upstreams = self.upstreams.lock().await;
        let known = upstreams.get(authorization).and_then(WeakUnboundedSender::upgrade);
        if let Some(open) = known.filter(|sender| !sender.is_closed()) {
            return Some(open);
        }
        let mut socket = Connection::over(net::connect(self.server).await.ok()?);
        if !socket.try_upgrade("/v1/opamp", &[("authorization", authorization)]).await {
            return None;
        }
        let (sender, messages) = unbounded_channel();
        upstreams.insert(authorization.to_owned(), sender.downgrade());
        tokio::spawn(relay(socket, messages));
        Some(sender)
    }

    /// Serves one agent until it or the server disconnects.
    async fn serve(self: Arc<Self>, stream: DuplexStream) -> Option<()> {
        let (reader, mut writer) = tokio::io::split(stream);
        let mut peer = Peer::new(Box::new(tokio::io::join(reader, tokio::io::sink())));
        let request = peer.try_request().await.ok()?;
        let upstream = self.upstream(request.header("authorization")?).await?;
        writer.write_all(b"HTTP/1.1 101 Switching Protocols\r\n\r\n").await.ok()?;
        let (agent, mut frames) = unbounded_channel::<Vec<u8>>();
        let writing = async {
            while let Some(bytes) = frames.recv().await {
                // The agent's last messages are still relayed after it has gone.
                let _ = writer.write_all(&bytes).await;
            }
        };
        let reading = async {
            while let Ok(frame) = peer.try_frame().await {
                match frame.opcode {
                    opcode::BINARY => {
                        drop(upstream.send(Relayed { payload: frame.payload, agent: agent.clone() }))
                    }
                    opcode::PING => drop(agent.send(frame_bytes(opcode::PONG, &frame.payload))),
                    opcode::CLOSE => drop(agent.send(frame_bytes(opcode::CLOSE, &frame.payload))),
                    _ => {}
                }
            }
        };
        tokio::select! {
            biased;
            () = writing => {}
            () = reading => {}
            () = upstream.closed() => {}
        }
        Some(())
    }
}

/// A signed message names its agent only inside the envelope.
fn recipient(payload: &[u8]) -> Vec<u8> {
    signing::unverified(frame::data(payload).unwrap()).instance_uid.to_vec()
}

/// Runs one connection to the server. Its messages go to the agent that last used their instance_uid.
async fn relay(mut socket: Connection, mut messages: UnboundedReceiver<Relayed>) -> Option<()> {
    let mut agents = BTreeMap::<Vec<u8>, UnboundedSender<Vec<u8>>>::new();
    loop {
        tokio::select! {
            biased;
            frame = socket.wait() => {
                let frame = frame.filter(|frame| frame.opcode != opcode::CLOSE)?;
                if frame.opcode == opcode::PING {
                    socket.try_send(opcode::PONG, &frame.payload).await;
                } else if let Some(agent) = agents.get(&recipient(&frame.payload)) {
                    let _ = agent.send(frame_bytes(opcode::BINARY, &frame.payload));
                }
            }
            message = messages.recv() => {
                let Relayed { payload, agent } = message?;
                let uid = RawAgentToServer::decode(frame::data(&payload).unwrap()).unwrap().instance_uid.to_vec();
                agents.insert(uid, agent);
                socket.try_send(opcode::BINARY, &payload).await;
            }
        }
    }
}
