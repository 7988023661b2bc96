//! The steps of an uninstallation. The list that the user confirms is the list that runs.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use cli_base::confirmation::confirm_changes;
use cli_base::failure::{Failure, Kind};
use cli_base::output;

use crate::cli::uninstall::UninstallArgs;
use crate::installed::Unit;

pub(super) enum Step {
    /// Stops and disables a service.
    Stop(&'static str),
    Remove(PathBuf),
    /// Moves a file to a path that does not exist.
    Move(PathBuf, PathBuf),
    RemoveIfEmpty(PathBuf),
    DeleteData(PathBuf),
    RemoveUser(&'static str),
    /// Removes a binary and the files that come with it, unless a process still runs it.
    RemoveProgram(PathBuf, Vec<PathBuf>),
}

pub(super) struct Plan {
    role: &'static str,
    args: UninstallArgs,
    data_dir: PathBuf,
    /// Why the data stays; `None` if it is deleted.
    keeps_data: Option<&'static str>,
    /// Tells the files of this run from those of an earlier one.
    suffix: String,
    steps: Vec<Step>,
    removed: Vec<String>,
    kept: Vec<String>,
}

impl Plan {
    /// Only `default_dir` is ever deleted: a directory that the user chose may hold anything.
    pub(super) fn new(role: &'static str, data_dir: &Path, default_dir: &str, args: UninstallArgs) -> Self {
        let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
        let keeps_data = if !args.delete_data {
            Some("--delete-data deletes it")
        } else if data_dir != Path::new(default_dir) || data_dir.is_symlink() {
            Some("it is not in its default place, so delete it yourself")
        } else {
            mounts.contains(&format!(" {default_dir}/")).then_some("a file system is mounted in it")
        };
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let (steps, removed, kept) = Default::default();
        let (data_dir, suffix) = (data_dir.to_owned(), format!("uninstalled-{now}"));
        Self { role, args, data_dir, keeps_data, suffix, steps, removed, kept }
    }

    /// Lists something that the caller removes.
    pub(super) fn announce(&mut self, what: &str) {
        self.removed.push(what.to_owned());
    }

    pub(super) fn keep(&mut self, what: &str) {
        self.kept.push(what.to_owned());
    }

    pub(super) fn push(&mut self, step: Step) {
        let name = |path: &PathBuf| path.display().to_string();
        self.removed.extend(match &step {
            Step::Stop(unit) => vec![format!("the running service {unit}")],
            Step::Remove(path) => vec![name(path)],
            Step::Move(from, to) => vec![format!("{} (saved as {})", name(from), name(to))],
            Step::RemoveIfEmpty(_) => Vec::new(),
            Step::DeleteData(path) => vec![format!("{} and ALL DATA in it", name(path))],
            Step::RemoveUser(user) => vec![format!("the user {user}")],
            Step::RemoveProgram(program, files) => [program].into_iter().chain(files).map(name).collect(),
        });
        self.steps.push(step);
    }

    /// Settings may hold the only copy of a credential, so they stay with the data.
    pub(super) fn remove_settings(&mut self, files: impl IntoIterator<Item = PathBuf>) {
        for file in files.into_iter().filter(|file| file.is_file()) {
            if is_packaged(&file) {
                self.keep(&format!("{}, which belongs to a package", file.display()));
            } else if self.keeps_data.is_some() {
                let saved = self.data_dir.join(&self.suffix).join(file.file_name().unwrap_or_default());
                self.push(Step::Move(file, saved));
            } else {
                self.push(Step::Remove(file));
            }
        }
    }

    /// Removes the unit file and the drop-ins that are this unit's alone.
    pub(super) fn remove_unit(&mut self, name: &str, unit: &Unit) {
        let own = format!("/{name}.service");
        self.remove_settings(unit.files().into_iter().filter(|file| file.to_string_lossy().contains(&own)));
        self.push(Step::RemoveIfEmpty(format!("/etc/systemd/system{own}.d").into()));
    }

    /// Keeps or deletes the data directory. Backups cannot be opened without `keys`, so those are moved out of it.
    pub(super) fn finish_data(&mut self, keys: &[PathBuf]) {
        let data_dir = self.data_dir.clone();
        if let Some(reason) = self.keeps_data {
            return self.keep(&format!("{}, the data ({reason})", data_dir.display()));
        }
        let keys: std::collections::BTreeSet<_> = keys.iter().filter(|key| key.is_file()).collect();
        for key in keys {
            let mut saved = key.clone();
            if key.starts_with(&data_dir) {
                saved = data_dir.with_extension(&self.suffix).join(key.file_name().unwrap_or_default());
                self.steps.push(Step::Move(key.clone(), saved.clone()));
            }
            self.keep(&format!("{}, the key that your backups need", saved.display()));
        }
        if data_dir.exists() {
            self.push(Step::DeleteData(data_dir));
        }
    }

    /// The user stays while it owns data, so that no later account inherits its UID and the files.
    pub(super) fn remove_user(&mut self, name: &'static str, unit: &Unit) {
        let passwd = fs::read_to_string("/etc/passwd").unwrap_or_default();
        let home = format!(":{}:", self.data_dir.display());
        if !passwd.lines().any(|line| line.starts_with(&format!("{name}:")) && line.contains(&home)) {
            return;
        }
        if self.keeps_data.is_some() || unit.files().first().is_some_and(|file| is_packaged(file)) {
            self.keep(&format!("the user {name}"));
        } else {
            self.push(Step::RemoveUser(name));
        }
    }

    pub(super) fn remove_program(&mut self, program: &Path, files: &[&str]) {
        if program.exists() && !is_packaged(program) {
            let files = files.iter().map(PathBuf::from).filter(|file| file.exists()).collect();
            self.push(Step::RemoveProgram(program.to_owned(), files));
        }
    }

    /// Shows the plan and asks. Returns `None` for a dry run.
    pub(super) fn confirm(self) -> Result<Option<Self>, Failure> {
        let (removed, kept) = (self.removed.join("\n  "), self.kept.join("\n  "));
        let text = format!("Uninstalling the {} removes:\n  {removed}\nIt keeps:\n  {kept}", self.role);
        if !confirm_changes(self.args.confirmation, &text)? {
            return Ok(None);
        }
        if self.args.confirmation.yes {
            output::line(&text)?;
        }
        Ok(Some(self))
    }

    pub(super) fn run(self) -> Result<(), Failure> {
        for step in &self.steps {
            step.run().map_err(|failure| failure.hint("The steps after this one were not carried out."))?;
        }
        if Path::new("/run/systemd/system").exists() {
            execute("systemctl", &["daemon-reload"])?;
        }
        output::line(&format!("The {} is uninstalled.", self.role))
    }
}

impl Step {
    fn run(&self) -> Result<(), Failure> {
        let at = |path: &Path, result: io::Result<()>| match result {
            Err(error) => Err(Failure::of(&error).at(&path.display().to_string())),
            Ok(()) => Ok(()),
        };
        match self {
            Self::Stop(unit) => {
                execute("systemctl", &["disable", "--quiet", "--now", &format!("{unit}.service")])
            }
            Self::Remove(path) => at(path, fs::remove_file(path)),
            Self::Move(from, to) => at(to, move_file(from, to)),
            Self::RemoveIfEmpty(path) => {
                let _ = fs::remove_dir(path);
                Ok(())
            }
            Self::DeleteData(path) => match fs::remove_dir_all(path) {
                // A mount point can only be emptied.
                Err(_) if children(path).is_empty() => Ok(()),
                result => at(path, result),
            },
            Self::RemoveUser(user) => execute("userdel", &[user]),
            Self::RemoveProgram(program, files) => match other_process(program) {
                Some(pid) => output::line(&format!("Kept {}, which process {pid} runs.", program.display())),
                None => files.iter().chain([program]).try_for_each(|path| at(path, fs::remove_file(path))),
            },
        }
    }
}

/// Copies, because the data directory may be on another file system.
fn move_file(from: &Path, to: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(to.parent().unwrap_or(to))?;
    let mut copy = fs::File::create_new(to)?;
    let mut original = fs::File::open(from)?;
    copy.set_permissions(original.metadata()?.permissions())?;
    io::copy(&mut original, &mut copy)?;
    copy.sync_all()?;
    fs::remove_file(from)
}

fn other_process(program: &Path) -> Option<u32> {
    children(Path::new("/proc")).into_iter().find_map(|process| {
        let pid =
            process.file_name()?.to_str()?.parse::<u32>().ok().filter(|pid| *pid != std::process::id())?;
        (fs::read_link(process.join("exe")).ok()? == program).then_some(pid)
    })
}

pub(super) fn children(directory: &Path) -> Vec<PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

/// Whether a package manager owns the file.
pub(super) fn is_packaged(path: &Path) -> bool {
    // rpm would create a database where it has none.
    let has_rpm =
        ["/var/lib/rpm", "/usr/lib/sysimage/rpm"].iter().any(|it| !children(Path::new(it)).is_empty());
    let owns = |program: &str, flag: &str| {
        Command::new(program).arg(flag).arg(path).output().is_ok_and(|output| output.status.success())
    };
    let is_system = path.starts_with("/lib") || (path.starts_with("/usr") && !path.starts_with("/usr/local"));
    is_system || owns("dpkg-query", "--search") || (has_rpm && owns("rpm", "-qf"))
}

fn execute(program: &str, arguments: &[&str]) -> Result<(), Failure> {
    let path =
        format!("{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap_or_else(|_| "/usr/bin:/bin".to_owned()));
    let reason = match Command::new(program).args(arguments).env("PATH", path).output() {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(error) => error.to_string(),
    };
    Err(Failure::new(Kind::Failed, format!("`{program} {}` failed: {reason}", arguments.join(" "))))
}
