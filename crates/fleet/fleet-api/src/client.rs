//! Typed calls to the fleet routes.

mod agent_trust;
mod agents;
mod assignments;
mod attestation;
mod commands;
mod configs;
mod connections;
mod labels;
mod packages;
mod samples;
mod telemetry;

/// The shared client, extended with the fleet calls.
#[derive(Debug, Clone)]
pub struct Client(api_base::Client);

impl From<api_base::Client> for Client {
    fn from(client: api_base::Client) -> Self {
        Self(client)
    }
}

impl std::ops::Deref for Client {
    type Target = api_base::Client;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}
