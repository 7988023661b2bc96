//! The testbed: a server with this machine as its host, plus an agent and a netd whose files are in a temporary
//! directory. Everything stops on drop.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::api::{Api, Connection};
use crate::process::{Process, kill_with_parent};
use crate::server::Server;

/// The project that is deployed.
pub(super) const PROJECT: &str = "bench";
const ONLINE_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A server with this machine as its only host.
pub(super) struct Testbed {
    agent: Child,
    netd: Child,
    api: Api,
    paths: AgentPaths,
    _server: Server,
}

/// The paths that are passed to the agent as flags.
struct AgentPaths {
    folder: PathBuf,
    docker: PathBuf,
}

impl AgentPaths {
    fn flags(&self) -> Vec<String> {
        let at = |flag: &str, path: &Path| format!("--{flag}={}", path.display());
        vec![
            at("identity", &self.folder.join("agent.json")),
            at("data-dir", &self.folder.join("data")),
            at("run-dir", &self.folder.join("run")),
            at("docker", &self.docker),
        ]
    }

    fn command(&self, verb: &str) -> anyhow::Result<Command> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["agent", verb]).args(self.flags()).stdin(Stdio::null());
        Ok(command)
    }

    fn start(&self, verb: &str) -> anyhow::Result<Child> {
        let log = File::create(self.folder.join(format!("{verb}.log")))?;
        let mut command = kill_with_parent(&self.command(verb)?)?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        command.spawn().context("cannot start the agent")
    }
}

impl Testbed {
    /// Joins this machine to `server` and starts the agent and netd. `docker` is the engine socket for the agent.
    pub(super) async fn start(server: Server, docker: PathBuf) -> anyhow::Result<Self> {
        let (console, password) = server.api.as_ref().context("the server has no API")?;
        let api = Api::log_in(console, password, server.ca.as_deref()).await?;
        let mut connection = Connection::open(api.target().clone()).await?;
        let created = connection.call("POST", "/api/v1/join-tokens", json!({ "host_name": "bench" })).await?;
        let token = created["token"].as_str().context("the join token response has no secret")?;
        let paths = AgentPaths { folder: server.folder().join("agent"), docker };
        std::fs::create_dir(&paths.folder)?;
        join(&paths, console, server.ca.as_deref(), token)?;
        let (netd, agent) = (paths.start("netd")?, paths.start("run")?);
        let testbed = Self { agent, netd, api, paths, _server: server };
        testbed.until_online().await?;
        Ok(testbed)
    }

    pub(super) async fn connect(&self) -> anyhow::Result<Connection> {
        Connection::open(self.api.target().clone()).await
    }

    /// The agent and netd processes.
    pub(super) fn processes(&self) -> anyhow::Result<[Process; 2]> {
        Ok([Process::new(self.agent.id())?, Process::new(self.netd.id())?])
    }

    /// The directory that the agent and netd write to.
    pub(super) fn folder(&self) -> &Path {
        &self.paths.folder
    }

    /// Deploys a Compose file and returns the deployment's ID.
    pub(super) async fn deploy(&self, connection: &mut Connection, compose: &str) -> anyhow::Result<String> {
        connection.deploy(PROJECT, compose).await
    }

    /// Waits until a deployment has succeeded.
    pub(super) async fn until_done(
        &self,
        connection: &mut Connection,
        id: &str,
        timeout: Duration,
    ) -> anyhow::Result<()> {
        connection.until_done(id, timeout).await.with_context(|| format!("agent output: {}", self.log_tail()))
    }

    /// Removes the containers, networks and firewall rules from this machine. Async, so that the engine socket proxy
    /// keeps running.
    pub(super) async fn leave(mut self) -> anyhow::Result<()> {
        self.stop();
        let mut command = tokio::process::Command::from(self.paths.command("leave")?);
        let output = command.args(["--remove-containers", "--yes"]).output().await?;
        ensure!(output.status.success(), "agent leave: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    async fn until_online(&self) -> anyhow::Result<()> {
        let mut connection = self.connect().await?;
        let end = Instant::now() + ONLINE_TIMEOUT;
        loop {
            let hosts = connection.call("GET", "/api/v1/hosts", Value::Null).await?;
            let host = &hosts["items"][0];
            if host["state"] == "online" && host["engine"].is_string() {
                return Ok(());
            }
            ensure!(Instant::now() < end, "the agent did not connect: {host}; {}", self.log_tail());
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The last lines of the agent's log.
    fn log_tail(&self) -> String {
        let log = std::fs::read_to_string(self.paths.folder.join("run.log")).unwrap_or_default();
        let lines: Vec<&str> = log.lines().rev().take(5).collect();
        lines.into_iter().rev().collect::<Vec<_>>().join("\n")
    }

    fn stop(&mut self) {
        for child in [&mut self.agent, &mut self.netd] {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

impl Drop for Testbed {
    fn drop(&mut self) {
        self.stop();
    }
}

fn join(paths: &AgentPaths, console: &str, ca: Option<&Path>, token: &str) -> anyhow::Result<()> {
    let mut command = paths.command("join")?;
    command.args(["--server", console, "--token-stdin"]);
    if let Some(ca) = ca {
        command.arg("--ca-file").arg(ca);
    }
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
    if let Some(mut input) = child.stdin.take() {
        input.write_all(token.as_bytes())?;
    }
    let output = child.wait_with_output()?;
    ensure!(output.status.success(), "agent join: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
