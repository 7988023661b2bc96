//! A local TLS-terminating proxy for the `muster dev` host. Hosts connect to their control plane only over TLS, and the
//! development server has none.

use std::net::SocketAddr;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::sign::SingleCertAndKey;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

/// A listening TLS proxy.
pub(super) struct TlsProxy {
    listener: TcpListener,
    acceptor: TlsAcceptor,
    /// The CA certificate that the host must trust, generated for this run.
    pub(super) ca_pem: String,
    /// `127.0.0.1` with an ephemeral port.
    pub(super) address: SocketAddr,
}

impl TlsProxy {
    pub(super) async fn open() -> anyhow::Result<Self> {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await?;
        let address = listener.local_addr()?;
        let (ca_pem, key) = control_plane::ephemeral_certificate(address.ip())?;
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
        Ok(Self { listener, acceptor: TlsAcceptor::from(Arc::new(config)), ca_pem, address })
    }

    /// Forwards connections to `server` until the task is aborted.
    pub(super) async fn serve(self, server: SocketAddr) {
        loop {
            let Ok((stream, _)) = self.listener.accept().await else {
                tokio::time::sleep(std::time::Duration::from_millis(100)).await;
                continue;
            };
            let acceptor = self.acceptor.clone();
            tokio::spawn(async move {
                if let Err(error) = forward(acceptor, stream, server).await {
                    tracing::debug!("host connection closed: {error}");
                }
            });
        }
    }
}

async fn forward(acceptor: TlsAcceptor, stream: TcpStream, server: SocketAddr) -> std::io::Result<()> {
    let mut upstream = TcpStream::connect(server).await?;
    let mut downstream = acceptor.accept(stream).await?;
    tokio::io::copy_bidirectional(&mut downstream, &mut upstream).await?;
    Ok(())
}
