//! `muster agent`: flags, output and signal handling for the host agent, which is implemented in `host-agent`.

mod takeover;

use std::io::Read as _;
use std::path::PathBuf;

use cli_base::failure::{Failure, Kind};
use cli_base::output::pluralize;
use cli_base::runtime::stop_signal;
use cli_base::{confirmation, output};
use control_plane::doctor::{Finding, State};
use host_agent::doctor::Check;
use host_agent::upgrade::keys;
use host_agent::{Admitted, Consent, JoinFailure, JoinOptions, Options, Setting, WireFormat, units};
use host_proto::Secret;
use host_proto::join::TrustAnchor;
use model::shell;

use super::doctor;
use crate::cli::agent::{
    AgentArgs, AgentVerb, HostAccessArgs, HostAgentArgs, JoinArgs, JoinFormat, LeaveArgs, StatusArgs,
    UpgradeKeysArgs,
};
use crate::cli::uninstall::Role;
use crate::logging::{self, LogFormat};

/// Maximum join token length, in bytes.
const MAX_TOKEN_BYTES: u64 = 4096;

/// `muster agent`.
pub(crate) fn agent(args: AgentArgs, debug: bool) -> Result<(), Failure> {
    if matches!(args.verb, AgentVerb::Run(_) | AgentVerb::Netd(_)) {
        crate::huge_pages::reexec_without_thp();
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime = runtime.map_err(|error| Failure::of(&error))?;
    match args.verb {
        AgentVerb::Join(args) => runtime.block_on(join(*args)),
        AgentVerb::Run(agent_args) => {
            logging::start(LogFormat::Text, debug);
            let options =
                Options { program: std::env::current_exe().ok(), ..with_netd(options(agent_args)?) };
            let task =
                async { host_agent::run(options, stop_signal()?).await.map_err(|error| Failure::of(&error)) };
            runtime.block_on(task)
        }
        AgentVerb::Netd(agent_args) => {
            logging::start(LogFormat::Text, debug);
            let options = options(agent_args)?;
            let task = async {
                host_agent::serve_net(&options, stop_signal()?).await.map_err(|error| Failure::of(&error))
            };
            runtime.block_on(task)
        }
        AgentVerb::Boot(agent_args) => {
            logging::start(LogFormat::Text, debug);
            runtime.block_on(boot(with_netd(options(agent_args)?)))
        }
        AgentVerb::HostAccess(args) => host_access(args),
        AgentVerb::UpgradeKeys(args) => upgrade_keys(args),
        AgentVerb::Status(args) => status(args),
        AgentVerb::Doctor(args) => {
            doctor::report(&runtime.block_on(run_checks(&options(args.paths)?))?, args.output.format)
        }
        AgentVerb::Leave(args) => runtime.block_on(leave(args)),
        AgentVerb::Uninstall(args) => super::uninstall(Role::Agent(args)),
    }
}

pub(super) fn options(agent_args: HostAgentArgs) -> Result<Options, Failure> {
    let HostAgentArgs { identity, data_dir, run_dir, docker, network_range, allow_host_path } = agent_args;
    Ok(Options {
        identity,
        data_dir,
        run_dir,
        docker: engine_socket(docker)?,
        network_range,
        allow_host_paths: allow_host_path,
        ..Options::default()
    })
}

/// Resolves the engine socket: the explicit setting, then `DOCKER_HOST`, then the default.
pub(crate) fn engine_socket(explicit: Option<String>) -> Result<PathBuf, Failure> {
    let explicit = explicit.or_else(|| std::env::var("DOCKER_HOST").ok().filter(|host| !host.is_empty()));
    let Some(text) = explicit else { return Ok(Options::default().docker) };
    match (text.strip_prefix("unix://"), text.contains("://")) {
        (Some(path), _) => Ok(PathBuf::from(path)),
        (None, false) => Ok(PathBuf::from(text)),
        (None, true) => Err(Failure::usage(format!(
            "{text}: the agent can only reach the container engine through a local socket"
        ))),
    }
}

/// Sets the command for starting netd on demand, unless running under systemd, which has a unit for it.
pub(crate) fn with_netd(options: Options) -> Options {
    if std::env::var_os("INVOCATION_ID").is_some() {
        return options;
    }
    let Ok(program) = std::env::current_exe() else { return options };
    let mut command = vec![program.display().to_string(), "agent".to_owned(), "netd".to_owned()];
    // Pass default values too: netd inherits the environment, which may override them.
    let settings = options.settings().into_iter().filter(|it| !it.value.is_empty());
    command.extend(settings.map(|it| format!("{}={}", it.flag, it.value)));
    Options { netd_command: Some(command), ..options }
}

/// Builds a `muster agent` command line with the same settings, for pasting into a shell.
fn command_line(verb: &str, options: &Options) -> Result<String, Failure> {
    let program = std::env::current_exe().map_err(|error| Failure::of(&error))?;
    let mut line = format!("{} agent {verb}", shell::quote(&program.display().to_string()));
    for Setting { flag, value, .. } in options.settings().into_iter().filter(|it| !it.is_default) {
        line.push_str(&format!(" {flag} {}", shell::quote(&value)));
    }
    Ok(line)
}

async fn join(args: JoinArgs) -> Result<(), Failure> {
    let agent = options(args.paths.clone())?;
    let options = JoinOptions {
        agent: agent.clone(),
        server: args.server.clone(),
        token: read_join_token(&args)?,
        trust: trust_anchors(&args)?,
        name: args.name.clone(),
        format: match args.format {
            JoinFormat::Auto => None,
            JoinFormat::Native => Some(WireFormat::Native),
            JoinFormat::Published => Some(WireFormat::Published),
        },
    };
    let consent = if args.take_over { Consent::TakeOver } else { Consent::Join };
    let Admitted { joined, takeover: report } =
        host_agent::join_with(&options, consent).await.map_err(|error| {
            let failure = Failure::of(&error);
            match error {
                JoinFailure::Unreachable(_) => failure.hint("It is safe to run the same command again."),
                JoinFailure::RunsProjects { .. } => failure.hint(takeover::HINT),
                JoinFailure::AlreadyJoined { .. } => match command_line("leave", &agent) {
                    Ok(command) => failure.hint(format!("Run: {command}")),
                    Err(_) => failure,
                },
                _ => failure,
            }
        })?;
    change_keys(&agent, &args.upgrade_key, &[])?;
    output::line(&format!("This machine joined as host {} ({}).", joined.name, joined.host_id))?;
    if let Some(report) = &report {
        output::line(&takeover::describe(report))?;
    }
    if joined.format == WireFormat::Published {
        output::line("It uses the published wire format, which has fewer features than Muster's own.")?;
    }
    let mut problems = run_checks(&agent).await.unwrap_or_default();
    problems.retain(|it| it.state != State::Ok);
    if !problems.is_empty() {
        output::note(&format!(
            "{}\nCheck again with: {}",
            doctor::table(&problems),
            command_line("doctor", &agent)?
        ));
    }
    match (args.start, units::has_systemd()) {
        (true, true) => {
            let program = std::env::current_exe().map_err(|error| Failure::of(&error))?;
            let installed = match report {
                Some(_) => units::install_beside_containers(&program, &agent).await,
                None => units::install(&program, &agent).await,
            };
            installed.map_err(|error| Failure::of(&error))?;
            output::line("The agent is running and starts at boot: systemctl status muster-agent.")
        }
        (true, false) => output::line(&format!(
            "systemd is not running, so nothing was started. Start the agent now and at each boot, and \
             keep it running:\n\x20   {}\nAt boot only, run this first, before the container engine \
             starts:\n\x20   {}",
            command_line("run", &agent)?,
            command_line("boot", &agent)?,
        )),
        (false, _) => output::line(&format!("Start the agent with:\n    {}", command_line("run", &agent)?)),
    }
}

async fn run_checks(options: &Options) -> Result<Vec<Finding>, Failure> {
    let checks = host_agent::doctor::diagnose(options).await.map_err(|error| Failure::of(&error))?;
    let finding = |Check { name, result }| match result {
        Ok(detail) => Finding::ok(name, detail),
        Err(problem) if problem.is_fatal => Finding::failed(name, problem.text, problem.fix),
        Err(problem) => Finding::warning(name, problem.text, problem.fix),
    };
    Ok(checks.into_iter().map(finding).collect())
}

fn read_join_token(args: &JoinArgs) -> Result<Secret, Failure> {
    let description = "the join token";
    let read =
        |source: &mut dyn std::io::Read| cli_base::input::text(source.take(MAX_TOKEN_BYTES), description);
    let text = match &args.token_file {
        Some(file) => std::fs::File::open(file)
            .map_err(|error| cli_base::input::read_failure(description, &error))
            .and_then(|mut it| read(&mut it)),
        None => read(&mut std::io::stdin()),
    };
    let text = text.map_err(|it| Failure::usage(it.to_string()))?;
    if text.trim().is_empty() {
        return Err(Failure::usage("no join token provided"));
    }
    Ok(Secret::new(model::text::trim(&text)))
}

/// Returns the configured trust anchors, or the system CAs if there are none.
fn trust_anchors(args: &JoinArgs) -> Result<Vec<TrustAnchor>, Failure> {
    let mut anchors = Vec::new();
    if let Some(file) = &args.ca_file {
        let bytes = std::fs::read(file)
            .map_err(|error| Failure::new(Kind::Usage, format!("{}: {error}", file.display())))?;
        anchors.push(TrustAnchor::Ca { pem: model::text::decode_pem(&bytes) });
    }
    if let Some(pem) = std::env::var("MUSTER_CA_PEM").ok().filter(|pem| !pem.trim().is_empty()) {
        anchors.push(TrustAnchor::Ca { pem: model::text::pem(&pem) });
    }
    if let Some(sha256) = args.pin.clone() {
        anchors.push(TrustAnchor::Spki { sha256 });
    }
    if anchors.is_empty() {
        anchors.push(TrustAnchor::System);
    }
    Ok(anchors)
}

/// Restores networking at boot. Failed steps must not block the machine's boot: they are logged, and the agent repairs
/// them later.
async fn boot(options: Options) -> Result<(), Failure> {
    let booted = host_agent::boot(&options).await.map_err(|error| Failure::of(&error))?;
    for failed in &booted.failed {
        tracing::warn!("{failed}");
    }
    tracing::info!("restored: {}", booted.done.join(", "));
    Ok(())
}

fn host_access(args: HostAccessArgs) -> Result<(), Failure> {
    let options = options(args.paths)?;
    let name = host_agent::status(&options).map_err(|error| Failure::of(&error))?.name;
    let file = options.host_access_file();
    let changed = match args.setting.as_deref() {
        Some("allow") => std::fs::write(&file, ""),
        Some(_) if file.exists() => std::fs::remove_file(&file),
        _ => Ok(()),
    };
    changed.map_err(|error| Failure::of(&error).at(&file.display().to_string()))?;
    output::line(&match file.exists() {
        true => format!("Host access is allowed on {name}, for deployments with --allow-host-access."),
        false => format!("Host access is denied on {name}. Existing containers keep the access they have."),
    })
}

fn upgrade_keys(args: UpgradeKeysArgs) -> Result<(), Failure> {
    let keys = change_keys(&options(args.paths)?, &args.add, &args.remove)?;
    if keys.is_empty() {
        output::note("This host accepts no upgrades. Trust a key with: muster agent upgrade-keys --add KEY");
    }
    keys.iter().try_for_each(|key| output::line(key))
}

/// Adds and removes upgrade keys, and returns the resulting trusted keys.
fn change_keys(options: &Options, add: &[String], remove: &[String]) -> Result<Vec<String>, Failure> {
    let keys = keys::change(options, add, remove).and_then(|()| keys::list(options));
    keys.map_err(|error| Failure::of(&error).at(&options.upgrade_keys_file().display().to_string()))
}

fn status(args: StatusArgs) -> Result<(), Failure> {
    let status = host_agent::status(&options(args.paths)?).map_err(|error| Failure::of(&error))?;
    let mut lines = vec![
        format!("host       {} ({})", status.name, status.host_id),
        format!("server     {}", status.server),
    ];
    match &status.running {
        None => lines.push("agent      not running".to_owned()),
        Some(running) => {
            lines.push(format!("agent      running, pid {} (version {})", running.pid, running.version));
            let since = &running.since;
            lines.push(match (running.online, &running.reason) {
                (true, _) => format!("connected  since {since}"),
                (false, None) => format!("connected  no, connecting since {since}"),
                (false, Some(reason)) => format!("connected  no, disconnected since {since}: {reason}"),
            });
            let replicas = pluralize(running.replicas, "replica", "replicas");
            lines.push(format!("state      {} with {replicas}", running.generation));
            lines.extend(running.items.iter().map(|item| format!("trouble    {item}")));
        }
    }
    output::line(&lines.join("\n"))
}

async fn leave(args: LeaveArgs) -> Result<(), Failure> {
    let options = options(args.paths)?;
    let status = host_agent::status(&options).map_err(|error| Failure::of(&error))?;
    let plan = if args.remove_containers {
        format!(
            "Remove host {} from this machine: the agent stops, containers and networks are removed, \
             volumes are kept.",
            status.name
        )
    } else {
        format!(
            "Remove host {} from this machine: the agent stops, containers keep running. DNS and \
             published ports keep working until the next boot.",
            status.name
        )
    };
    if !args.yes {
        confirmation::confirm(&plan)?;
    }
    let outcome =
        host_agent::leave(&options, args.remove_containers).await.map_err(|error| Failure::of(&error))?;
    output::line(&format!("{} is no longer a host.", status.name))?;
    if args.remove_containers {
        output::line(&format!(
            "Removed: {}, {}.",
            pluralize(outcome.containers, "container", "containers"),
            pluralize(outcome.networks, "network", "networks")
        ))?;
    }
    if !outcome.volumes.is_empty() {
        output::line(&format!("Remaining volumes: {}.", outcome.volumes.join(", ")))?;
    }
    match status.running.is_some_and(|running| running.removed) {
        true => output::line("It was already removed from the control plane."),
        false => output::line(&format!(
            "To remove it from the control plane: muster hosts rm {}",
            output::sanitize(&status.name)
        )),
    }
}
