//! Hosting commands.

pub mod args;
pub mod command;
mod complete;

use cli_base::args::{Connection, Global};
use cli_base::failure::Failure;

/// Creates a client for the server selected by the flags or the current context.
fn client(connection: &Connection, global: &Global) -> Result<hosting_api::Client, Failure> {
    cli_base::context::client(connection, global).map(Into::into)
}
