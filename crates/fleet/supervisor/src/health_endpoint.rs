//! `healthcheck.endpoint`: answers 200 while the supervisor runs, for liveness probes.

use std::sync::Arc;

use opamp_server::{
    Agent, ConnectRequest, Disconnect, FallbackBody, Handler, Refusal, Rejection, Server, StatusReport,
};

/// Reuses the OpAMP server as a small HTTP listener. This handler rejects all agents.
struct NoAgents;

impl Handler for NoAgents {
    type Principal = ();
    type Data = ();

    async fn authenticate(&self, _: &ConnectRequest<'_>) -> Result<(), Refusal> {
        Err(Refusal::Forbidden("this port only serves health checks".to_owned()))
    }

    async fn admit(&self, _: &Arc<Agent<Self>>, _: &StatusReport<'_>) -> Result<(), Rejection> {
        Err(Rejection::Unauthorized(String::new()))
    }

    fn reported(&self, _: &Arc<Agent<Self>>, _: &StatusReport<'_>) {}

    fn disconnected(&self, _: &Arc<Agent<Self>>, _: Disconnect) {}
}

pub(crate) async fn serve(address: &str) -> Result<(), String> {
    let (host, port) =
        crate::generic::host_and_port(address).ok_or("healthcheck.endpoint: expected HOST:PORT")?;
    let failed = |error| format!("cannot listen on {address} (healthcheck.endpoint): {error}");
    let hosts =
        outbound::dns::addresses(if host.is_empty() { "0.0.0.0" } else { host }).await.map_err(failed)?;
    let mut addresses: Vec<std::net::SocketAddr> = hosts.into_iter().map(|ip| (ip, port).into()).collect();
    addresses.sort_by_key(std::net::SocketAddr::is_ipv6);
    let listener = tokio::net::TcpListener::bind(&addresses[..]).await.map_err(failed)?;
    let server = Server::new(NoAgents, opamp_server::Settings::default());
    server.set_fallback("/", |_| async { http::Response::new(FallbackBody::default()) });
    tokio::spawn(async move { server.serve(listener, None, std::future::pending()).await });
    Ok(())
}
