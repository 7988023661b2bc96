//! Builds and runs the commands of both modes: the agent, validation, reload, health checks and the Collector probe.

use std::path::Path;
use std::time::Duration;

use nix::sys::signal::Signal;
use opamp_proto::wire;
use tokio::process::Command;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::collector::link::{Components, Link, Report};
use crate::collector::{self, CONFIG_FILE, DIRECTORY_VARIABLE, METRICS_TOKEN_VARIABLE, TOKEN_VARIABLE};
use crate::generic;
use crate::plan::LaunchPlan;
use crate::process::{Event, Events, Process};
use crate::settings::{HealthCheck, Mode, Settings};
use crate::storage::Storage;
use crate::user::Account;

/// The subdirectory that the running agent reads.
pub(super) const CONFIG: &str = "config";

/// A Collector's self-reported description and components.
#[derive(Default)]
pub(super) struct Identity {
    pub(super) description: wire::AgentDescription,
    pub(super) components: Components,
}

pub(super) struct Launcher {
    pub(super) settings: Settings,
    pub(super) storage: Storage,
    /// `None` in generic mode.
    pub(super) link: Option<Link>,
    pub(super) account: Option<Account>,
    pub(super) recent: crate::output::RecentOutput,
}

impl Launcher {
    pub(super) fn port(&self) -> u16 {
        self.link.as_ref().map_or(0, |link| link.port)
    }

    /// The command line that starts the agent, with placeholders. A Collector reads its file from `directory`.
    pub(super) fn agent_command(&self, subcommand: Option<&str>, directory: &str) -> Vec<String> {
        let mut argv: Vec<_> = ["{executable}"].into_iter().chain(subcommand).map(str::to_owned).collect();
        if self.link.is_some() {
            argv.extend(["--config".to_owned(), format!("{directory}/{CONFIG_FILE}")]);
        }
        [argv, self.settings.agent.args.clone()].concat()
    }

    pub(super) fn spawn(
        &self,
        argv: &[String],
        executable: &Path,
        directory: &Path,
        events: Events,
        sink: impl FnMut(&str) + Send + 'static,
    ) -> Result<Process, String> {
        let fill = |word: &String| {
            word.replace("{executable}", &executable.to_string_lossy())
                .replace("{config_dir}", &directory.to_string_lossy())
                .replace("{state_dir}", &self.storage.directory.to_string_lossy())
        };
        let program = argv.first().map(fill).unwrap_or_default();
        let mut command = Command::new(&program);
        command.args(argv.iter().skip(1).map(fill));
        if let Some(user) = &self.account {
            command.env("HOME", &user.home).env("USER", &user.name).env("LOGNAME", &user.name);
        }
        command.envs(self.settings.agent.env.iter().map(|(name, value)| (name, fill(value))));
        if let Some(link) = &self.link {
            command.env(TOKEN_VARIABLE, link.register(events.clone())?).env(DIRECTORY_VARIABLE, directory);
            command.env(METRICS_TOKEN_VARIABLE, &link.metrics_token);
        }
        Process::spawn(command, &self.storage.lock, events, sink)
            .map_err(|error| format!("cannot run {program} as user {}: {error}", crate::user::current_name()))
    }

    /// Runs a command to completion. `label` names it in errors.
    pub(super) async fn run(
        &self,
        label: &str,
        argv: &[String],
        executable: &Path,
        directory: &Path,
        limit: Duration,
    ) -> Result<(), String> {
        let (events, mut events_rx) = mpsc::unbounded_channel();
        let process = self.spawn(argv, executable, directory, events, |_| {})?;
        let result = match timeout(limit, wait_for_exit(&mut events_rx)).await {
            Ok(result) => result,
            Err(_) => Err(format!("did not finish within {limit:?}")),
        };
        result.map_err(|reason| process.tail.explain(&format!("{label} {reason}")))
    }

    /// Checks a candidate with the executable, arguments and environment that would run it. A different Collector
    /// executable is probed first.
    pub(super) async fn validate(
        &self,
        plan: &LaunchPlan,
        upgrade: bool,
        components: &Components,
    ) -> Result<Option<Identity>, String> {
        let identity = if upgrade { self.probe(&plan.desired.executable).await? } else { None };
        let counted =
            self.enable_counts(plan, identity.as_ref().map_or(components, |it| &it.components)).await;
        if counted != Ok(true) {
            self.validate_in("candidate", plan).await?;
        }
        if let Err(reason) = counted {
            tracing::warn!("counting only by receiver: {reason}");
        }
        Ok(identity)
    }

    /// Runs the validation command on a plan's files, written to this subdirectory.
    pub(super) async fn validate_in(&self, subdirectory: &str, plan: &LaunchPlan) -> Result<(), String> {
        let executable = &plan.desired.executable;
        let argv = match &self.settings.mode {
            Mode::Collector(mode) if mode.validate => self.agent_command(Some("validate"), "{config_dir}"),
            Mode::Collector(_) => Vec::new(),
            Mode::Generic(mode) => mode.validate.clone(),
        };
        if let Some(files) = &plan.files {
            // Written even without a command, so that a full disk fails before the agent is stopped.
            let directory = self.storage.write(subdirectory, files)?;
            if !argv.is_empty() {
                self.run("validation", &argv, executable, &directory, self.settings.agent.timing.startup)
                    .await?;
            }
        }
        Ok(())
    }

    /// Checks a tap or the counts even if validation is off, so that they cannot fail a configuration.
    pub(super) async fn validate_addition(&self, plan: &LaunchPlan) -> Result<(), String> {
        let directory = self.storage.write("candidate", plan.files.as_ref().ok_or("nothing runs")?)?;
        let argv = self.agent_command(Some("validate"), "{config_dir}");
        self.run(
            "validation",
            &argv,
            &plan.desired.executable,
            &directory,
            self.settings.agent.timing.startup,
        )
        .await
    }

    /// Starts a Collector without real pipelines to learn its description and components. `None` in generic mode.
    pub(super) async fn probe(&self, executable: &Path) -> Result<Option<Identity>, String> {
        let Mode::Collector(mode) = &self.settings.mode else { return Ok(None) };
        let directory = self.storage.write("probe", &collector::bootstrap(mode, self.port())?)?;
        let (events, mut events_rx) = mpsc::unbounded_channel();
        let process =
            self.spawn(&self.agent_command(None, "{config_dir}"), executable, &directory, events, |_| {})?;
        let reason = match timeout(mode.bootstrap_timeout, identify(&mut events_rx)).await {
            Ok(Ok(identity)) => {
                process.signal(Signal::SIGKILL);
                let _ = wait_for_exit(&mut events_rx).await;
                return Ok(Some(identity));
            }
            Ok(Err(reason)) => reason,
            Err(_) => format!("was still running after {:?}", mode.bootstrap_timeout),
        };
        Err(process.tail.explain(&format!(
            "the Collector {reason} without reporting to the supervisor on 127.0.0.1:{}; it must include the opamp \
             extension and the nop receiver and exporter",
            self.port()
        )))
    }

    /// Without a configured check, a running process is healthy.
    pub(super) async fn check_health(&self, executable: &Path) -> Result<(), String> {
        let Mode::Generic(mode) = &self.settings.mode else { return Ok(()) };
        let limit = mode.health_timeout;
        let result = match &mode.health {
            None => return Ok(()),
            Some(HealthCheck::Command(argv)) => {
                let directory = self.storage.directory.join(CONFIG);
                return self.run("the health check", argv, executable, &directory, limit).await;
            }
            Some(HealthCheck::Http(url)) => timeout(limit, generic::check_http(url)).await,
            Some(HealthCheck::Tcp(address)) => {
                timeout(limit, async { generic::check_tcp(address).await.map(drop) }).await
            }
        };
        result.unwrap_or_else(|_| Err(format!("the health check did not finish within {limit:?}")))
    }
}

async fn wait_for_exit(events: &mut mpsc::UnboundedReceiver<Event>) -> Result<(), String> {
    while let Some(event) = events.recv().await {
        if let Event::Exited(result) = event {
            return result.map_err(|error| error.to_string());
        }
    }
    Err("was lost".to_owned())
}

async fn identify(events: &mut mpsc::UnboundedReceiver<Event>) -> Result<Identity, String> {
    let mut description = wire::AgentDescription::default();
    loop {
        match events.recv().await {
            Some(Event::Report(report)) => match *report {
                Report::Description(reported) => description = reported,
                Report::Components(components) => return Ok(Identity { description, components }),
                _ => {}
            },
            Some(Event::Exited(Err(error))) => return Err(error.to_string()),
            _ => return Err("exited with code 0".to_owned()),
        }
    }
}
