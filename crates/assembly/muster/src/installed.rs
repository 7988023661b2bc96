//! What systemd knows about an installed server, supervisor or host agent. Commands that work on its files take their
//! settings from here, so that they need no flags on a machine where it is installed.

use std::collections::BTreeMap;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};

use cli_base::failure::{Failure, Kind};
use cli_base::output;

use crate::cli::{AdminVerb, Command};

/// The server's unit.
pub(crate) const SERVER: &str = "muster";
/// The default of `--data-dir`.
pub(crate) const DEFAULT_DATA_DIR: &str = "./muster-data";

/// A systemd service that is installed.
#[derive(Debug)]
pub(crate) struct Unit {
    /// The output of `systemctl show`.
    properties: String,
}

impl Unit {
    pub(crate) fn find(name: &str) -> Option<Self> {
        let properties = "LoadState,FragmentPath,DropInPaths,ExecStart,Environment,EnvironmentFiles";
        let mut show = std::process::Command::new("systemctl");
        show.args(["show", "--property", properties, &format!("{name}.service")]);
        let output = Path::new("/run/systemd/system").exists().then(|| show.output())?.ok()?;
        let unit = Self { properties: String::from_utf8_lossy(&output.stdout).into_owned() };
        let is_loaded = unit.property("LoadState").any(|state| state == "loaded");
        is_loaded.then_some(unit)
    }

    fn property(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.properties.lines().filter_map(move |line| line.strip_prefix(name)?.strip_prefix('='))
    }

    /// The unit file, then its drop-ins.
    #[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "only commands for Linux use it"))]
    pub(crate) fn files(&self) -> Vec<PathBuf> {
        let drop_ins = self.property("DropInPaths").flat_map(str::split_whitespace);
        self.property("FragmentPath").chain(drop_ins).map(PathBuf::from).collect()
    }

    fn command_field(&self, name: &str) -> Option<&str> {
        self.property("ExecStart").next()?.split_once(name)?.1.split(" ;").next()
    }

    /// The binary that it runs.
    #[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "only commands for Linux use it"))]
    pub(crate) fn program(&self) -> Option<PathBuf> {
        self.command_field("path=").map(PathBuf::from)
    }

    /// Its settings as variables. Flags override environment files, which override `Environment=`. A file that this user
    /// cannot read is skipped.
    pub(crate) fn settings(&self) -> BTreeMap<String, String> {
        let inline = self.property("Environment").filter_map(shlex::split).flatten();
        let files = self.property("EnvironmentFiles").filter_map(|it| Some(it.rsplit_once(" (")?.0));
        let text = files.filter_map(|path| std::fs::read_to_string(path).ok()).collect::<Vec<_>>().join("\n");
        let assignments = inline.chain(text.lines().map(str::to_owned));
        let mut settings: BTreeMap<_, _> = assignments.filter_map(|line| assignment(&line)).collect();
        let mut words = self.command_field("argv[]=").unwrap_or_default().split(' ').peekable();
        while let Some(word) = words.next() {
            let Some(flag) = word.strip_prefix("--") else { continue };
            let (flag, value) = flag
                .split_once('=')
                .unwrap_or_else(|| (flag, words.next_if(|it| !it.starts_with("--")).unwrap_or("true")));
            let variable = value.strip_prefix('$').and_then(|it| settings.get(it.trim_matches(['{', '}'])));
            let value = variable.map_or(value, String::as_str).to_owned();
            settings.insert(format!("MUSTER_{}", flag.replace('-', "_").to_uppercase()), value);
        }
        settings.retain(|name, _| ["MUSTER_", "AWS_", "PG"].iter().any(|prefix| name.starts_with(prefix)));
        settings
    }

    /// Runs this command line again with the unit's settings, unless the environment already has each of them.
    pub(crate) fn adopt_settings(&self, note: &str) -> Result<(), Failure> {
        let mut settings = self.settings();
        settings.retain(|name, _| std::env::var_os(name).is_none());
        if settings.is_empty() {
            return Ok(());
        }
        output::note(note);
        let program = std::env::current_exe().map_err(|error| Failure::of(&error))?;
        let arguments = std::env::args_os().skip(1);
        Err(Failure::of(&std::process::Command::new(program).args(arguments).envs(settings).exec()))
    }
}

fn assignment(line: &str) -> Option<(String, String)> {
    let (name, value) = line.split_once('=')?;
    let value = value.trim();
    let value =
        if value.starts_with(['"', '\'']) { shlex::split(value)?.join(" ") } else { value.to_owned() };
    Some((name.trim().to_owned(), value))
}

/// Whether the user gave this flag, or set its variable.
pub(crate) fn is_given(flag: &str, variable: &str) -> bool {
    std::env::var_os(variable).is_some()
        || std::env::args_os().any(|word| word.to_string_lossy().split('=').next() == Some(flag))
}

/// Points a command that opens the server's data at the installed server, unless the user chose other data.
pub(crate) fn use_server_settings(command: &Command) -> Result<(), Failure> {
    let opens_data = match command {
        Command::Doctor(_) | Command::Backup(_) => true,
        Command::Admin(args) => !matches!(args.verb, AdminVerb::GenerateKey { .. }),
        _ => false,
    };
    if !opens_data
        || is_given("--data-dir", "MUSTER_DATA_DIR")
        || is_given("--database-url", "MUSTER_DATABASE_URL")
        || Path::new(DEFAULT_DATA_DIR).exists()
    {
        return Ok(());
    }
    let Some(unit) = Unit::find(SERVER) else { return Ok(()) };
    // A package installs the unit also where it serves as the CLI or the host agent.
    let Some(data_dir) = unit.settings().remove("MUSTER_DATA_DIR").filter(|it| Path::new(it).is_dir()) else {
        return Ok(());
    };
    if std::fs::read_dir(&data_dir).is_err() {
        let message = format!("this user cannot read {data_dir}, the data directory of muster.service");
        if matches!(command, Command::Doctor(_)) {
            // Its checks over the API need no privileges.
            output::warning(&format!("{message}; run the command with sudo to check it"));
            return Ok(());
        }
        return Err(Failure::new(Kind::Refused, message).hint("Run the command with sudo."));
    }
    unit.adopt_settings(&format!("Using the settings of muster.service, with its data in {data_dir}."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_override_environment_files_which_override_the_unit() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "#MUSTER_ACME=true\nMUSTER_DATA_DIR=\"/srv/my data\"\nMUSTER_LISTEN=a\nURL=postgres://a:b#c@d/e\n";
        std::fs::write(file.path(), text).unwrap();
        let properties = format!(
            "ExecStart={{ path=/opt/muster ; argv[]=/opt/muster server --public-metrics --listen b --database-url=${{URL}} ; \
             ignore_errors=no }}\nEnvironment=MUSTER_DATA_DIR=/var/lib/muster \"PGAPPNAME=a b\" LD_PRELOAD=x\n\
             EnvironmentFiles={} (ignore_errors=yes)\n",
            file.path().display()
        );
        let unit = Unit { properties };
        let settings: Vec<_> =
            unit.settings().iter().map(|(name, value)| format!("{name}={value}")).collect();
        let expected = [
            "MUSTER_DATABASE_URL=postgres://a:b#c@d/e",
            "MUSTER_DATA_DIR=/srv/my data",
            "MUSTER_LISTEN=b",
            "MUSTER_PUBLIC_METRICS=true",
            "PGAPPNAME=a b",
        ];
        assert_eq!(settings, expected);
        assert_eq!(unit.program(), Some("/opt/muster".into()));
    }
}
