//! Assembles the server from `server-base`, `fleet` and `hosting`: settings ([`config`]), first start, listeners
//! ([`listen`]), wiring ([`app`]), backup and restore ([`archive`]), and diagnostics ([`doctor`]). There is no global state.

mod acme;
pub mod admin;
pub mod app;
pub mod archive;
mod cluster;
pub mod config;
pub mod dev;
pub mod doctor;
mod holds;
mod http;
mod installation;
pub mod listen;
mod metrics;
mod setup;
mod status;

pub use app::{Addresses, App, BuildError, FirstStart, Port, ServeError};
pub use config::{Config, ConfigError, RawConfig};
pub use hosting_data::recovery;
pub use hosting_store::Store;
pub use http::{has_scope_rule, openapi_document};
pub use installation::LocateError;
pub use listen::{ListenError, Listeners};
pub use server_base::ca::{CaError, ephemeral_certificate};
