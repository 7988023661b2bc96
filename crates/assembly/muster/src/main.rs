//! The `muster` binary: `muster server`, `muster dev`, and the operator commands, which call a server's API. Start with
//! `cli` (all commands and flags) and `cli_base::failure` (exit codes). The operator commands are implemented in
//! `cli-base`, `fleet-cli` and `hosting-cli`.

mod across_products;
mod cli;
mod command;
mod completion;
mod dev;
mod huge_pages;
mod installed;
mod logging;
mod ready_file;
mod server;

use std::process::ExitCode;

use cli::{Cli, Command, ServicesArgs};
use cli_base::failure::{Failure, Kind};

/// Uses less memory than the system allocator for many small sessions, and is no slower.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    // Several dependencies could supply a crypto provider, so choose one explicitly.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    completion::handle_request();
    let cli = cli::supervisor::parse_supervisor_only().unwrap_or_else(Cli::read);
    match run(cli) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

fn run(cli: Cli) -> Result<(), Failure> {
    installed::use_server_settings(&cli.command)?;
    let global = &cli.global;
    match cli.command {
        Command::Server(args) => server::run(*args, global.debug),
        Command::Dev(args) => dev::run(args, global),
        Command::Login(args) => cli_base::command::login(args, global),
        Command::Whoami(args) => cli_base::command::whoami(&args, global),
        Command::Logout(args) => cli_base::command::logout(&args, global),
        Command::Context(args) => cli_base::command::contexts(args, global),
        Command::Agents(args) => fleet_cli::command::agents(args, global),
        Command::Configs(args) => fleet_cli::command::configs(args, global),
        Command::Packages(verb) => fleet_cli::command::packages(verb, global),
        Command::Connections(verb) => fleet_cli::command::connections(verb, global),
        Command::Assignments(args) => fleet_cli::command::assignments(args, global),
        Command::Labels(args) => fleet_cli::command::labels(args, global),
        Command::Usage(args) => fleet_cli::command::usage(args, global),
        Command::Views(args) => fleet_cli::command::views(args, global),
        Command::Tokens(args) => fleet_cli::command::tokens(args, global),
        Command::Certificates(args) => fleet_cli::command::certificates(args, global),
        Command::Attestation(args) => fleet_cli::command::attestation(args, global),
        Command::Hosts(args) => hosting_cli::command::hosts(args, global),
        Command::Mesh(args) => hosting_cli::command::mesh(args, global),
        Command::Deploy(args) => hosting_cli::command::deploy(args, global),
        Command::Adopt(args) => hosting_cli::command::adopt(args, global),
        Command::Init(args) => hosting_cli::command::init(args, global),
        Command::Diff(args) => hosting_cli::command::diff(args, global),
        Command::Deployments(args) => hosting_cli::command::deployments(args, global),
        Command::Previews(args) => hosting_cli::command::previews(args, global),
        Command::Rehearsals(args) => hosting_cli::command::rehearsals(args, global),
        Command::Projects(args) => hosting_cli::command::projects(args, global),
        Command::Services(args) => hosting_cli::command::services(args, global),
        Command::Ps(args) => hosting_cli::command::ps(&args, global),
        Command::Logs(args) => hosting_cli::command::logs(&args, global),
        Command::Restart(args) => hosting_cli::command::services(ServicesArgs::restart(args), global),
        Command::Scale(args) => hosting_cli::command::services(ServicesArgs::scale(args), global),
        Command::Rollback(args) => across_products::rollback(args, global),
        Command::Approve(args) => across_products::approve(&args, global),
        Command::Env(args) => hosting_cli::command::env(args, global),
        Command::Open(args) => hosting_cli::command::open(&args, global),
        Command::Backups(args) => hosting_cli::command::backups(args, global),
        Command::Secrets(args) => hosting_cli::command::secrets(args, global),
        Command::Domains(args) => hosting_cli::command::domains(args, global),
        Command::Ingress(args) => hosting_cli::command::ingress(args, global),
        Command::Registries(args) => hosting_cli::command::registries(args, global),
        Command::Builds(args) => hosting_cli::command::builds(args, global),
        Command::Jobs(args) => hosting_cli::command::jobs(args, global),
        Command::Exec(args) => hosting_cli::command::exec(args, global),
        Command::PortForward(args) => hosting_cli::command::port_forward(args, global),
        Command::Volumes(args) => hosting_cli::command::volumes(args, global),
        Command::Trash(args) => hosting_cli::command::trash(args, global),
        Command::Images(args) => hosting_cli::command::images(args, global),
        Command::Cluster(args) => cli_base::command::cluster(args, global),
        Command::Status(args) => cli_base::command::status(&args, global),
        Command::Alerts(args) => cli_base::command::alerts(args, global),
        Command::Holds(args) => cli_base::command::holds(args, global),
        Command::Sources(args) => hosting_cli::command::sources(args, global),
        Command::Telemetry(args) => hosting_cli::command::telemetry(args, global),
        Command::Webhooks(args) => cli_base::command::webhooks(args, global),
        Command::Supervisor(args) => command::supervisor(args, global),
        Command::Users(args) => cli_base::command::users(args, global),
        Command::ApiTokens(args) => cli_base::command::api_tokens(args, global),
        Command::Passwd(args) => cli_base::command::passwd(&args, global),
        Command::Audit(args) => cli_base::command::audit(args, global),
        Command::SignIn(args) => cli_base::command::sign_in(args, global),
        Command::Admin(args) => command::admin(args),
        Command::Backup(args) => command::backup(&args),
        Command::Restore(args) => command::restore(&args),
        Command::Recover(args) => command::recover::run(&args),
        Command::Doctor(args) => command::doctor(&args, global),
        Command::Bench(args) => {
            bench::run(args).map_err(|error| Failure::new(Kind::Failed, format!("{error:#}")))
        }
        Command::Agent(args) => command::agent(args, global.debug),
        Command::Uninstall(role) => command::uninstall(role),
        Command::Completion(args) => command::completion(&args),
        Command::Version(output) => command::version(output.format),
    }
}
