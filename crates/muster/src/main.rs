//! The `muster` binary: `muster server`, `muster dev`, and the operator commands, which call a server's API. Start with
//! `cli` (all commands and flags) and `failure` (exit codes); each command has its own module.

mod cli;
mod command;
mod complete;
mod context;
mod dev;
mod failure;
mod logging;
mod output;
mod ready_file;
mod server;

use std::process::ExitCode;

use cli::{Cli, Command};
use failure::{Failure, Kind};

/// Uses less memory than the system allocator for many small sessions, and is no slower.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    // Several dependencies could supply a crypto provider, so choose one explicitly.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    complete::handle_request();
    let cli = cli::supervisor::parse_alone().unwrap_or_else(Cli::read);
    match run(cli) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

fn run(cli: Cli) -> Result<(), Failure> {
    let global = &cli.global;
    match cli.command {
        Command::Server(args) => server::run(*args, global.debug),
        Command::Dev(args) => dev::run(args, global.debug),
        Command::Login(args) => command::login(args, global),
        Command::Whoami(args) => command::whoami(&args, global),
        Command::Logout(args) => command::logout(&args, global),
        Command::Context(args) => command::contexts(args, global),
        Command::Agents(args) => command::agents(args, global),
        Command::Configs(args) => command::configs(args, global),
        Command::Packages(verb) => command::packages(verb, global),
        Command::Connections(verb) => command::connections(verb, global),
        Command::Assignments(args) => command::assignments(args, global),
        Command::Labels(args) => command::labels(args, global),
        Command::Views(args) => command::views(args, global),
        Command::Tokens(args) => command::tokens(args, global),
        Command::Certificates(args) => command::certificates(args, global),
        Command::Hosts(args) => command::hosting::hosts(args, global),
        Command::Mesh(args) => command::hosting::mesh(args, global),
        Command::Deploy(args) => command::hosting::deploy(args, global),
        Command::Adopt(args) => command::hosting::adopt(args, global),
        Command::Diff(args) => command::hosting::diff(args, global),
        Command::Deployments(args) => command::hosting::deployments(args, global),
        Command::Projects(args) => command::hosting::projects(args, global),
        Command::Services(args) => command::hosting::services(args, global),
        Command::Ps(args) => command::hosting::ps(&args, global),
        Command::Logs(args) => command::hosting::logs(&args, global),
        Command::Secrets(args) => command::hosting::secrets(args, global),
        Command::Domains(args) => command::hosting::domains(args, global),
        Command::Ingress(args) => command::hosting::ingress(args, global),
        Command::Registries(args) => command::hosting::registries(args, global),
        Command::Builds(args) => command::hosting::builds(args, global),
        Command::Jobs(args) => command::hosting::jobs(args, global),
        Command::Exec(args) => command::hosting::exec(args, global),
        Command::PortForward(args) => command::hosting::port_forward(args, global),
        Command::Volumes(args) => command::hosting::volumes(args, global),
        Command::Images(args) => command::hosting::images(args, global),
        Command::Cluster(args) => command::cluster(args, global),
        Command::Alerts(args) => command::alerts(args, global),
        Command::Sources(args) => command::hosting::sources(args, global),
        Command::Telemetry(args) => command::hosting::telemetry(args, global),
        Command::Webhooks(args) => command::webhooks(args, global),
        Command::Supervisor(args) => command::supervisor(args, global),
        Command::Users(args) => command::users(args, global),
        Command::ApiTokens(args) => command::api_tokens(args, global),
        Command::Passwd(args) => command::passwd(&args, global),
        Command::Audit(args) => command::audit(args, global),
        Command::SignIn(args) => command::sign_in(args, global),
        Command::Admin(args) => command::admin(args),
        Command::Backup(args) => command::backup(&args),
        Command::Restore(args) => command::restore(&args),
        Command::Doctor(args) => command::doctor(&args, global),
        Command::Bench(args) => {
            bench::run(args).map_err(|error| Failure::new(Kind::Failed, format!("{error:#}")))
        }
        Command::Agent(args) => command::agent(args, global.debug),
        Command::Completion(args) => command::completion(&args),
        Command::Version => command::version(),
    }
}
