//! `healthcheck.endpoint`: answers 200 while the supervisor runs, for liveness probes.

use std::sync::Arc;

use opamp_server::{
    Agent, ConnectRequest, Disconnect, FallbackBody, Handler, Refusal, Rejection, Server, StatusReport,
};

/// The OpAMP server is the binary's small HTTP listener. This one admits no agent.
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
    let address = if address.starts_with(':') { format!("0.0.0.0{address}") } else { address.to_owned() };
    let listener = tokio::net::TcpListener::bind(&address).await;
    let listener = listener.map_err(|error| format!("cannot listen on {address} (healthcheck): {error}"))?;
    let server = Server::new(NoAgents, opamp_server::Settings::default());
    server.set_fallback("/", |_| async { http::Response::new(FallbackBody::default()) });
    tokio::spawn(async move { server.serve(listener, None, std::future::pending()).await });
    Ok(())
}
