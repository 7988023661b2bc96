//! Typed calls to the hosting routes.

mod availability;
pub mod backup_data;
mod builds;
pub mod hosting;
mod ingress;
mod jobs;
mod mesh;
mod moves;
pub mod plans;
mod registry;
mod rehearsals;
pub mod streams;
mod trash;
mod upgrades;
mod volumes;

/// The shared client, extended with the hosting calls.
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
