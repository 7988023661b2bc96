//! `muster uninstall`: what each role installed. `plan` lists and removes it.

mod plan;

use std::path::{Path, PathBuf};

use cli_base::failure::{Failure, Kind};
use cli_base::output::{self, pluralize};
use host_agent::units::UNITS;
use host_agent::{Identity, Options};

use self::plan::{Plan, Step, children, is_packaged};
use crate::cli::uninstall::{Role, UninstallAgentArgs, UninstallArgs};
use crate::installed::{self, SERVER, Unit};

const SUPERVISOR: &str = "muster-supervisor";
const SERVER_DATA: &str = "/var/lib/muster";
/// Where the install and join scripts put the binary.
const PROGRAM: &str = "/usr/local/bin/muster";
/// What comes and goes with the binary.
const PROGRAM_FILES: [&str; 10] = [
    "/usr/local/bin/muster.previous",
    "/usr/local/lib/muster/link-agents",
    "/usr/local/lib/muster/muster-aarch64",
    "/usr/local/lib/muster/muster-x86_64",
    "/usr/local/share/bash-completion/completions/muster",
    "/usr/local/share/fish/vendor_completions.d/muster.fish",
    "/usr/local/share/man/man1/muster.1.gz",
    "/usr/local/share/muster/default",
    "/usr/local/share/muster/muster.service",
    "/usr/local/share/zsh/site-functions/_muster",
];

/// `muster uninstall`.
pub(crate) fn uninstall(role: Role) -> Result<(), Failure> {
    if !nix::unistd::geteuid().is_root() {
        return Err(Failure::new(Kind::Refused, "uninstalling needs root").hint("Run the command with sudo."));
    }
    match role {
        Role::Server(args) => server(args),
        Role::Supervisor(args) => supervisor(args),
        Role::Agent(args) => agent(*args),
    }
}

fn not_installed(role: &str) -> Failure {
    Failure::new(Kind::NotFound, format!("the {role} is not installed on this machine"))
}

fn server(args: UninstallArgs) -> Result<(), Failure> {
    let unit = Unit::find(SERVER).ok_or_else(|| not_installed("server's unit, muster.service,"))?;
    let settings = unit.settings();
    let data_dir = Path::new(settings.get("MUSTER_DATA_DIR").map_or(SERVER_DATA, String::as_str));
    let mut plan = Plan::new("server", data_dir, SERVER_DATA, args);
    plan.push(Step::Stop(SERVER));
    plan.remove_settings(["/etc/default/muster".into(), "/etc/muster/acme-ca.pem".into()]);
    plan.remove_unit(SERVER, &unit);
    plan.push(Step::RemoveIfEmpty("/etc/muster".into()));
    let key_file = settings.get("MUSTER_KEY_FILE").map(PathBuf::from);
    plan.finish_data(
        &[Some(data_dir.join("master.key")), key_file].into_iter().flatten().collect::<Vec<_>>(),
    );
    plan.remove_user(SERVER, &unit);
    for (variable, what) in
        [("MUSTER_DATABASE_URL", "the PostgreSQL database"), ("MUSTER_BLOB_STORE", "the blob store")]
    {
        if settings.contains_key(variable) {
            plan.keep(what);
        }
    }
    plan.keep("hosts and agents, which go on with what they run");
    remove_program(&mut plan, unit.program(), &[SERVER]);
    plan.confirm()?.map_or(Ok(()), Plan::run)
}

fn supervisor(args: UninstallArgs) -> Result<(), Failure> {
    const DATA: &str = "/var/lib/muster-supervisor";
    let unit = Unit::find(SUPERVISOR).ok_or_else(|| not_installed("supervisor"))?;
    let settings = Path::new("/etc/muster-supervisor");
    let mut plan = Plan::new("supervisor", Path::new(DATA), DATA, args);
    plan.push(Step::Stop(SUPERVISOR));
    // The join script links to a Collector that it downloaded.
    let link = settings.join("downloaded-collector");
    if let Ok(collector) = std::fs::read_link(&link) {
        plan.remove_program(&collector, &[]);
        plan.push(Step::Remove(link));
    }
    plan.remove_settings(["supervisor.yaml", "ca.pem", "environment"].map(|name| settings.join(name)));
    plan.push(Step::RemoveIfEmpty(settings.to_owned()));
    plan.remove_unit(SUPERVISOR, &unit);
    plan.finish_data(&[]);
    plan.remove_user(SUPERVISOR, &unit);
    remove_program(&mut plan, unit.program(), &[SUPERVISOR]);
    plan.confirm()?.map_or(Ok(()), Plan::run)
}

fn agent(args: UninstallAgentArgs) -> Result<(), Failure> {
    let unit = UNITS.into_iter().find_map(Unit::find);
    if let Some(unit) = unit.as_ref().filter(|_| !installed::is_given("--identity", "MUSTER_AGENT_IDENTITY"))
    {
        unit.adopt_settings("Using the settings of the agent's units.")?;
    }
    let options = super::agent::options(args.paths)?;
    if unit.is_none() && !options.identity.exists() && !options.data_dir.exists() {
        return Err(not_installed("host agent"));
    }
    let runtime = cli_base::runtime::runtime()?;
    let host = Identity::read_joined(&options.identity).ok().map(|(_, joined)| joined.name);
    let mut plan = Plan::new("host agent", &options.data_dir, "/var/lib/5050", args.common);
    match runtime.block_on(host_agent::leave::count_containers(&options)) {
        Some(0) => {}
        Some(count) if args.remove_containers => plan.announce(&pluralize(count, "container", "containers")),
        Some(count) => {
            let count = pluralize(count, "container", "containers");
            let message = format!("this host has {count}, whose DNS and published ports need the agent");
            return Err(Failure::new(Kind::Conflict, message)
                .hint("Move them with `muster hosts drain`, or add --remove-containers. Volumes are kept."));
        }
        None if args.remove_containers && host.is_some() => {
            return Err(Failure::new(Kind::Failed, "cannot list the containers").hint("Start Docker."));
        }
        None => plan.keep("any containers, which cannot be listed; they lose their DNS and published ports"),
    }
    if unit.is_some() {
        plan.announce(&format!("the units {}", UNITS.join(", ")));
    }
    plan.announce("Muster's networks, firewall rules and mesh interface");
    remove_agent_files(&mut plan, &options);
    remove_program(&mut plan, unit.and_then(|it| it.program()), &UNITS);
    let Some(plan) = plan.confirm()? else { return Ok(()) };
    let left = runtime.block_on(host_agent::leave::uninstall(&options, args.remove_containers));
    left.map_err(|error| Failure::of(&error))?;
    plan.run()?;
    host.map_or(Ok(()), |name| {
        output::line(&format!(
            "To remove it from the control plane: muster hosts rm {}",
            output::sanitize(&name)
        ))
    })
}

fn remove_agent_files(plan: &mut Plan, options: &Options) {
    for directory in children(Path::new("/etc/docker/certs.d")) {
        let authority = directory.join("muster-ca.crt");
        if authority.exists() {
            plan.push(Step::Remove(authority));
            plan.push(Step::RemoveIfEmpty(directory));
        }
    }
    plan.remove_settings([options.host_access_file(), options.upgrade_keys_file(), options.identity.clone()]);
    plan.push(Step::RemoveIfEmpty("/etc/5050".into()));
    plan.finish_data(&[]);
    plan.keep("all Docker volumes and images");
}

/// Removes the binary, unless a role other than the one with `units` needs it.
fn remove_program(plan: &mut Plan, program: Option<PathBuf>, units: &[&str]) {
    let Some(program) = program.or_else(|| std::env::current_exe().ok()) else { return };
    let real = |path: &Path| path.canonicalize().ok();
    let runs_it = |name: &&str| {
        Unit::find(name).and_then(|it| it.program()).is_some_and(|it| real(&it) == real(&program))
    };
    let mut others = [SERVER, SUPERVISOR].into_iter().chain(UNITS).filter(|name| !units.contains(name));
    let is_host = units != UNITS && Options::default().identity.exists();
    let path = program.display();
    if is_packaged(&program) {
        plan.keep(&format!("{path}, which belongs to a package; remove that with your package manager"));
    } else if let Some(other) = others.find(runs_it).or(is_host.then_some("the host agent")) {
        plan.keep(&format!("{path}, which {other} uses"));
    } else if program != Path::new(PROGRAM) {
        plan.keep(&format!("{path}, which is not where Muster's scripts install it"));
    } else {
        plan.remove_program(&program, &PROGRAM_FILES);
        for directory in ["/usr/local/lib/muster", "/usr/local/share/muster"] {
            plan.push(Step::RemoveIfEmpty(directory.into()));
        }
    }
}
