//! A listener on an ephemeral port, with or without TLS. The test scripts the server: it accepts a connection, reads
//! the request and sends any response; see `Peer`. Nothing here validates or corrects the traffic.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use crate::{Peer, Request, with_deadline};

/// A server scripted by a test.
pub struct FakeServer {
    listener: TcpListener,
    address: SocketAddr,
    tls: Option<TlsAcceptor>,
}

impl FakeServer {
    /// A server without TLS on loopback.
    pub async fn plain() -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        Self { listener, address, tls: None }
    }

    /// A server with TLS on loopback.
    pub async fn tls(config: rustls::ServerConfig) -> Self {
        let tls = Some(TlsAcceptor::from(Arc::new(config)));
        Self { tls, ..Self::plain().await }
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The OpAMP URL, with the IP address as host.
    pub fn url(&self, scheme: &str) -> String {
        format!("{scheme}://{}/v1/opamp", self.address)
    }

    /// The OpAMP URL, with a different host name.
    pub fn url_for(&self, scheme: &str, host: &str) -> String {
        format!("{scheme}://{host}:{}/v1/opamp", self.address.port())
    }

    /// Accepts the next connection, including its TLS handshake.
    pub async fn accept(&self) -> Peer {
        with_deadline("a connection", async {
            loop {
                let stream = self.accept_tcp().await;
                match &self.tls {
                    None => return Peer::new(Box::new(stream)),
                    Some(tls) => {
                        // Skip clients that reject the certificate: the test waits for a successful handshake.
                        if let Ok(stream) = tls.accept(stream).await {
                            return Peer::new(Box::new(stream));
                        }
                    }
                }
            }
        })
        .await
    }

    /// Accepts the next TCP connection without a TLS handshake.
    pub async fn accept_tcp(&self) -> TcpStream {
        let (stream, _) = with_deadline("a TCP connection", self.listener.accept()).await.unwrap();
        stream.set_nodelay(true).unwrap();
        stream
    }

    /// Attempts one TLS handshake. Fails if the client aborts it.
    pub async fn handshake(&self) -> Result<Peer, std::io::Error> {
        let stream = self.accept_tcp().await;
        let tls = self.tls.as_ref().expect("a server with TLS");
        let stream = with_deadline("a TLS handshake", tls.accept(stream)).await?;
        Ok(Peer::new(Box::new(stream)))
    }

    /// Whether a connection is waiting to be accepted.
    pub async fn has_pending_connection(&self) -> bool {
        let accepted = std::pin::pin!(self.listener.accept());
        matches!(
            futures_util::future::select(accepted, std::future::ready(())).await,
            futures_util::future::Either::Left(_)
        )
    }
}

/// A response: the status, the headers and the body.
pub type Reply = (u16, Vec<(&'static str, String)>, Vec<u8>);

/// Answers every HTTP request to a new loopback address with `handler`, until the runtime ends.
pub async fn serve(handler: impl Fn(&Request) -> Reply + Send + Sync + 'static) -> SocketAddr {
    let (server, handler) = (FakeServer::plain().await, Arc::new(handler));
    let address = server.address;
    tokio::spawn(async move {
        while let Ok((stream, _)) = server.listener.accept().await {
            let (mut peer, handler) = (Peer::new(Box::new(stream)), handler.clone());
            tokio::spawn(async move {
                let Ok(request) = peer.try_request().await else { return };
                let (status, headers, body) = handler(&request);
                let headers = headers.iter().map(|(name, value)| (*name, value.as_str()));
                peer.respond(status, &Vec::from_iter(headers.chain([("connection", "close")])), &body).await;
            });
        }
    });
    address
}
