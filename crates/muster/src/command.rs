//! Operator commands. Each calls a server's API, except `admin`, which works directly on the stored data.

mod admin;
#[cfg(target_os = "linux")]
pub(crate) mod agent;
mod agent_commands;
mod agents;
mod alerts;
mod api_tokens;
mod apply;
mod archive;
mod assign;
mod assignments;
mod audit;
mod certificates;
mod cluster;
mod components;
mod config_secrets;
mod configs;
mod connections;
mod consent;
mod contexts;
mod doctor;
mod files;
mod history;
pub(crate) mod hosting;
mod impact;
mod labels;
mod login;
mod packages;
mod progress;
mod render;
mod resources;
mod rollout;
mod rollout_control;
mod selection;
mod sign_in;
mod supervisor;
mod tokens;
mod users;
mod views;
mod webhooks;

pub(crate) use admin::admin;
#[cfg(target_os = "linux")]
pub(crate) use agent::agent;
pub(crate) use agents::agents;
pub(crate) use alerts::alerts;
pub(crate) use api_tokens::api_tokens;
pub(crate) use archive::{backup, restore};
pub(crate) use assignments::assignments;
pub(crate) use audit::audit;
pub(crate) use certificates::certificates;
pub(crate) use cluster::cluster;
pub(crate) use configs::configs;
pub(crate) use connections::connections;
pub(crate) use contexts::contexts;
pub(crate) use doctor::doctor;
pub(crate) use labels::labels;
pub(crate) use login::{login, logout, whoami};
pub(crate) use packages::packages;
pub(crate) use sign_in::sign_in;
pub(crate) use supervisor::supervisor;
pub(crate) use tokens::tokens;
pub(crate) use users::{passwd, users};
pub(crate) use views::views;
pub(crate) use webhooks::webhooks;

use crate::cli::CompletionArgs;
use crate::failure::Failure;
use crate::output;

/// A runtime for one command.
struct Runtime(tokio::runtime::Runtime);

impl Runtime {
    /// Erases the future's type, so that the scheduler is not compiled again for each command.
    fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.0.block_on(std::pin::pin!(future) as std::pin::Pin<&mut dyn Future<Output = T>>)
    }
}

fn runtime() -> Result<Runtime, Failure> {
    let built = tokio::runtime::Builder::new_current_thread().enable_all().build();
    built.map(Runtime).map_err(|error| Failure::of(&error))
}

/// `muster agent`, on a platform without the host agent.
#[cfg(not(target_os = "linux"))]
pub(crate) fn agent(_args: crate::cli::agent::AgentArgs, _debug: bool) -> Result<(), Failure> {
    Err(Failure::usage("the host agent runs only on Linux")
        .hint("To add a Linux host, run: muster hosts add"))
}

/// `muster completion`.
pub(crate) fn completion(args: &CompletionArgs) -> Result<(), Failure> {
    let script = crate::complete::script(args.shell).map_err(|error| Failure::of(&error))?;
    output::line(&String::from_utf8_lossy(&script))
}

/// `muster version`.
pub(crate) fn version() -> Result<(), Failure> {
    output::line(&format!("muster {}", env!("CARGO_PKG_VERSION")))
}
