//! `muster supervisor install`: a user, a supervisor.yaml and a hardened systemd unit.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use atomic_write_file::AtomicWriteFile;
use atomic_write_file::unix::OpenOptionsExt as _;

use crate::settings::{Settings, Sources};
use crate::storage::{LAST_CONNECTION, SUBDIRECTORY};
use crate::user;

const NAME: &str = "muster-supervisor";
const CONFIG: &str = "/etc/muster-supervisor/supervisor.yaml";
const CA: &str = "/etc/muster-supervisor/ca.pem";
const ENVIRONMENT: &str = "/etc/muster-supervisor/environment";
const UNIT: &str = "/etc/systemd/system/muster-supervisor.service";
const STATE: &str = "/var/lib/muster-supervisor";
/// How long a restarted supervisor may take to try the server, and to succeed after a first failure.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(120);
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

/// Options for installing the supervisor.
pub struct Install {
    /// The OpAMP endpoint.
    pub server: String,
    /// The enrolment token.
    pub token: String,
    /// The server's CA, if the system does not trust it.
    pub ca_pem: Option<String>,
    /// The Collector; by default `otelcol-contrib` or `otelcol` from `PATH`.
    pub executable: Option<PathBuf>,
    /// Lets the server change the configuration and restart the Collector.
    pub accept_remote_config: bool,
    /// Lets operators read samples of the telemetry.
    pub allow_samples: bool,
    /// Paths that a remote configuration may name, besides the defaults.
    pub allow_paths: Vec<String>,
    /// Minisign public keys. With any, signed upgrades are accepted.
    pub package_keys: Vec<String>,
    /// Replaces an existing supervisor.yaml.
    pub force: bool,
    /// Only writes the files, below this directory.
    pub root: Option<PathBuf>,
}

/// Supplies the token and CA that the generated settings refer to, since their files are not written yet.
impl Sources for Install {
    fn env(&self, _: &str) -> Option<String> {
        Some(self.token.clone())
    }

    fn read(&self, _: &Path) -> std::io::Result<Vec<u8>> {
        Ok(self.ca_pem.clone().unwrap_or_default().into_bytes())
    }
}

impl Install {
    /// Installs, enables and starts the unit. Returns one line per step performed. Idempotent.
    pub fn run(&self) -> Result<Vec<String>, String> {
        let collector = self.collector()?;
        let config = self.config(&collector);
        self.check(&config)?;
        check_components(&collector)?;
        let program = std::env::current_exe().map_err(|error| format!("cannot find this binary: {error}"))?;
        let account = if self.root.is_none() { Some(prepare_system()?) } else { None };
        let group = account.as_ref().map(|user| user.gid.as_raw());
        let replaced = self.replaced_settings();
        let mut steps = Vec::new();
        if self.force || !self.path(CONFIG).exists() {
            steps.push(self.write(CONFIG, &config, 0o640, group)?);
        } else {
            steps.push(format!("Kept {CONFIG}; --force replaces it"));
        }
        if let Some(ca) = &self.ca_pem {
            steps.push(self.write(CA, &format!("{}\n", ca.trim_end()), 0o644, None)?);
        }
        let earlier = fs::read_to_string(self.path(ENVIRONMENT)).unwrap_or_default();
        steps.push(self.write(
            ENVIRONMENT,
            &with_other_variables(&self.environment(), &earlier),
            0o600,
            None,
        )?);
        steps.push(self.write(UNIT, &unit(&program), 0o644, None)?);
        if account.is_some() {
            execute("systemctl", &["daemon-reload"])?;
            execute("systemctl", &["enable", "--quiet", NAME])?;
            match replaced {
                Some(previous) => restart_or_revert(&previous)?,
                None => execute("systemctl", &["restart", NAME])?,
            }
            steps.push(format!("Started {NAME}.service; follow it with: journalctl -fu {NAME}"));
            steps.extend(running_collector_note());
        }
        Ok(steps)
    }

    /// The files of an earlier installation that has another token.
    fn replaced_settings(&self) -> Option<Vec<(PathBuf, Vec<u8>)>> {
        let environment = fs::read_to_string(self.path(ENVIRONMENT)).ok()?;
        let read = |name| Some((self.path(name), fs::read(self.path(name)).ok()?));
        (environment.lines().next() != self.environment().lines().next())
            .then(|| [CONFIG, CA, ENVIRONMENT].into_iter().filter_map(read).collect())
    }

    fn check(&self, config: &str) -> Result<(), String> {
        if self.token.is_empty() || !self.token.chars().all(|c| c.is_ascii_graphic()) {
            return Err(
                "OPAMP_TOKEN must be an enrolment token; create one with `muster tokens create`".to_owned()
            );
        }
        opamp_client::Endpoint::parse(&self.server).map_err(|error| format!("--server: {error}"))?;
        if !self.package_keys.is_empty() {
            let packages = opamp_client::Packages::signed_by(STATE, &self.package_keys);
            packages.map_err(|error| format!("--package-key: {error}"))?;
        }
        Settings::parse(config.as_bytes(), self).map(drop)
    }

    fn collector(&self) -> Result<PathBuf, String> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let search =
            |name| std::env::split_paths(&path).map(|directory| directory.join(name)).find(|it| it.is_file());
        match &self.executable {
            Some(given) if !given.is_file() => Err(format!("--executable: {} not found", given.display())),
            Some(given) => std::path::absolute(given).map_err(|error| error.to_string()),
            None => search("otelcol-contrib").or_else(|| search("otelcol")).ok_or_else(|| {
                "no otelcol-contrib or otelcol in PATH; install a Collector, or add --executable PATH"
                    .to_owned()
            }),
        }
    }

    fn config(&self, executable: &Path) -> String {
        let quote = |text: &str| format!("'{}'", text.replace('\'', "''").replace('$', "$$"));
        let list = |items: &[String]| items.iter().map(|item| quote(item)).collect::<Vec<_>>().join(", ");
        let (server, executable) = (quote(&self.server), quote(&executable.to_string_lossy()));
        let tls = self.ca_pem.as_ref().map(|_| format!("  tls:\n    ca_file: {CA}\n")).unwrap_or_default();
        let defaults =
            ["/var/log", "/etc/otelcol", "/etc/otelcol-contrib", "/var/lib/muster-supervisor/data"];
        let paths = list(&[&defaults.map(str::to_owned), &self.allow_paths[..]].concat());
        let samples = self.allow_samples;
        let (remote, packages, keys) =
            (self.accept_remote_config, !self.package_keys.is_empty(), list(&self.package_keys));
        format!(
            "# After a change: systemctl restart {NAME}
server:
  endpoint: {server}
  headers:
    Authorization: Bearer ${{env:OPAMP_TOKEN}}
{tls}capabilities:
  accepts_remote_config: {remote}
  accepts_restart_command: {remote}
  accepts_opamp_connection_settings: {remote}
  accepts_packages: {packages}
  reports_available_components: true
agent:
  executable: {executable}
  passthrough_logs: true
  package:
    public_keys: [{keys}]
# What a remote configuration may read, write and run. The server cannot change this.
allow:
  paths: [{paths}]
  executables: []
  # Whether operators may read samples of the telemetry.
  samples: {samples}
  # Whether rollouts may compare the telemetry here. Only names and counts leave the machine.
  comparison: true
storage:
  directory: {STATE}
"
        )
    }

    fn environment(&self) -> String {
        let proxies = outbound::proxy::VARIABLES.as_flattened().iter();
        let proxies = proxies.filter_map(|name| Some((*name, std::env::var(name).ok()?)));
        let line = |(name, value): (&str, String)| {
            format!("{name}=\"{}\"\n", value.replace('\\', "\\\\").replace('"', "\\\""))
        };
        [("OPAMP_TOKEN", self.token.clone())].into_iter().chain(proxies).map(line).collect()
    }

    fn path(&self, path: &str) -> PathBuf {
        self.root.as_deref().unwrap_or(Path::new("/")).join(path.trim_start_matches('/'))
    }

    fn write(&self, path: &str, text: &str, mode: u32, group: Option<u32>) -> Result<String, String> {
        let path = self.path(path);
        let write = || {
            let directory = path.parent().unwrap_or(&path);
            if !directory.exists() {
                fs::create_dir_all(directory)?;
                fs::set_permissions(directory, fs::Permissions::from_mode(0o755))?;
            }
            let mut file = AtomicWriteFile::options()
                .preserve_mode(false)
                .preserve_owner(false)
                .mode(0o600)
                .open(&path)?;
            file.write_all(text.as_bytes())?;
            fchown(file.as_file(), None, group)?;
            file.set_permissions(fs::Permissions::from_mode(mode))?;
            file.commit()
        };
        write().map_err(|error| format!("cannot write {}: {error}", path.display()))?;
        Ok(format!("Wrote {}", path.display()))
    }
}

/// Appends the lines of the `earlier` environment file that `own` does not set, because configurations refer to them.
fn with_other_variables(own: &str, earlier: &str) -> String {
    fn name(line: &str) -> Option<&str> {
        line.split_once('=').map(|(name, _)| name.trim())
    }
    let set: Vec<&str> = own.lines().filter_map(name).collect();
    let kept = earlier.lines().filter(|line| name(line).is_none_or(|name| !set.contains(&name)));
    own.lines().chain(kept).flat_map(|line| [line, "\n"]).collect()
}

/// The Collector's own unit is not stopped here, because the supervisor has no configuration to run in its place yet.
fn running_collector_note() -> Option<String> {
    let is_running = |unit: &&str| execute("systemctl", &["is-active", "--quiet", *unit]).is_ok();
    let unit = ["otelcol-contrib", "otelcol"].into_iter().find(is_running)?;
    Some(format!(
        "{unit}.service still runs, and holds the ports that the supervisor's Collector needs. Add the variables that its \
         configuration uses to {ENVIRONMENT}. Then, just before the first rollout, run: \
         systemctl restart {NAME} && systemctl disable --now {unit}"
    ))
}

/// An agent is bound to its token, and only the server knows whether it may change to another one.
fn restart_or_revert(previous: &[(PathBuf, Vec<u8>)]) -> Result<(), String> {
    let outcome = Path::new(STATE).join(SUBDIRECTORY).join(LAST_CONNECTION);
    execute("systemctl", &["stop", NAME])?;
    let _ = fs::remove_file(&outcome);
    let connected = execute("systemctl", &["start", NAME]).and_then(|()| wait_for_connection(&outcome));
    let Err(reason) = connected else { return Ok(()) };
    for (path, content) in previous {
        fs::write(path, content).map_err(|error| format!("cannot restore {}: {error}", path.display()))?;
    }
    execute("systemctl", &["restart", NAME])?;
    Err(format!(
        "the supervisor cannot connect with this token ({reason}), so it keeps its previous token and settings. \
         An agent stays bound to its token until that is rotated or revoked; see muster tokens rotate --help"
    ))
}

fn wait_for_connection(outcome: &Path) -> Result<(), String> {
    let mut deadline = Instant::now() + CONNECT_TIMEOUT;
    let mut last = Err(format!("no answer; see journalctl -u {NAME}"));
    while last.is_err() && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(200));
        if let Some(error) = fs::read_to_string(outcome).unwrap_or_default().strip_suffix('\n') {
            last = if error.is_empty() { Ok(()) } else { Err(error.to_owned()) };
            deadline = deadline.min(Instant::now() + RETRY_TIMEOUT);
        }
    }
    last
}

/// Rejects a Collector that lacks the components that the supervisor adds to each configuration. A Collector that lists
/// no components is accepted.
fn check_components(collector: &Path) -> Result<(), String> {
    let path = collector.display();
    let output = Command::new(collector).arg("components").output();
    let output = output.map_err(|error| format!("cannot run {path}: {error}"))?;
    let missing = missing_components(&String::from_utf8_lossy(&output.stdout));
    if missing.is_empty() {
        return Ok(());
    }
    Err(format!(
        "{path} lacks {}; install otelcol-contrib, or name another Collector with --executable PATH",
        missing.join(" and ")
    ))
}

/// Reads the output of `otelcol components`.
fn missing_components(listing: &str) -> Vec<String> {
    let lacks = |(kind, name): &(&str, &str)| {
        let section = listing.lines().skip_while(|line| !line.starts_with(&format!("{kind}s:"))).skip(1);
        let mut entries = section.take_while(|line| line.starts_with([' ', '-']));
        !entries.any(|line| line.trim_start_matches([' ', '-']).trim_start_matches("name: ") == *name)
    };
    let needed = [("extension", "opamp"), ("receiver", "nop"), ("exporter", "nop")].into_iter();
    let missing = needed.filter(|_| listing.contains("buildinfo:")).filter(lacks);
    missing.map(|(kind, name)| format!("the {name} {kind}")).collect()
}

/// Checks for root and systemd, and creates the user.
fn prepare_system() -> Result<user::Account, String> {
    if !nix::unistd::Uid::effective().is_root() {
        return Err("installing the supervisor needs root".to_owned());
    }
    if !Path::new("/run/systemd/system").exists() {
        return Err(
            "systemd is not running; run `muster supervisor --config FILE` from your init system".to_owned()
        );
    }
    if user::find(NAME).is_err() {
        let shell = "--shell=/usr/sbin/nologin";
        execute(
            "useradd",
            &["--system", "--user-group", "--no-create-home", "--home-dir", STATE, shell, NAME],
        )?;
    }
    user::find(NAME)
}

fn execute(program: &str, args: &[&str]) -> Result<(), String> {
    let failed = |reason: &str| format!("`{program} {}` failed: {}", args.join(" "), reason.trim());
    let output = Command::new(program).args(args).output().map_err(|error| failed(&error.to_string()))?;
    if output.status.success() { Ok(()) } else { Err(failed(&String::from_utf8_lossy(&output.stderr))) }
}

fn unit(program: &Path) -> String {
    let program = program.to_string_lossy().replace('\\', "\\\\").replace('"', "\\\"").replace('%', "%%");
    format!(
        "[Unit]
Description=Muster supervisor
After=network.target
StartLimitIntervalSec=0

[Service]
User={NAME}
EnvironmentFile={ENVIRONMENT}
ExecStart=\"{program}\" supervisor --config {CONFIG}
Restart=always
RestartSec=2
# The supervisor stops the agent itself.
KillMode=mixed
# It also restarts an agent that runs out of memory, and reports that.
OOMPolicy=continue
StateDirectory={NAME} {NAME}/data
StateDirectoryMode=0700
NoNewPrivileges=yes
ProtectSystem=strict
ProtectHome=yes
PrivateTmp=yes

[Install]
WantedBy=multi-user.target
"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn installing_again_keeps_the_variables_that_were_added() {
        let earlier = "OPAMP_TOKEN=\"old\"\n# The backend\nBACKEND_KEY=k=1";
        let text = with_other_variables("OPAMP_TOKEN=\"new\"\n", earlier);
        assert_eq!(text, "OPAMP_TOKEN=\"new\"\n# The backend\nBACKEND_KEY=k=1\n");
        assert_eq!(with_other_variables("OPAMP_TOKEN=\"new\"\n", &text), text);
    }

    #[test]
    fn missing_collector_components_are_reported() {
        let core = "buildinfo:\n    command: otelcol\nreceivers:\n    - name: nop\n      module: a\n\
            exporters:\n    - name: debug\n    - name: nop\nextensions:\n    - name: zpages\n";
        assert_eq!(missing_components(core), ["the opamp extension"]);
        assert!(missing_components(&format!("{core}    - name: opamp\n")).is_empty());
        assert_eq!(missing_components(&core.replacen("nop", "otlp", 1))[1], "the nop receiver");
        assert!(missing_components("unknown command").is_empty());
    }
}
