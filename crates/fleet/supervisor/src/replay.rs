//! Runs a replay: starts a second Collector, sends it the input, stops it, and collects what its exporters sent.

use std::path::Path;
use std::time::Duration;

use agent_config::records::Telemetry;
use agent_config::replay::{Feed, Input, Replay, Replayed};
use agent_config::sampling::wire::MAX_OUTPUT_BYTES;
use model::document::tree::Node;
use nix::sys::signal::Signal;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::sidecar::{Export, Listener, Program, Sidecar, SidecarError, exporter_type};

const TIME_LIMIT: Duration = Duration::from_secs(15);
/// The least time between "ready" and SIGTERM, at first and after an attempt in which it came too early.
const STOP_DELAYS: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(2)];
const MAX_ATTEMPTS: usize = 4;
/// Each takes a port.
const MAX_FEEDS: usize = 100;

/// Replays inputs through a configuration with a Collector on this machine. Its references to variables and files are
/// resolved.
///
/// # Errors
/// The Collector does not start, or exceeds a limit.
pub async fn with_collector(executable: &Path, config: &Node, inputs: &[Input]) -> Result<Replayed, String> {
    let listing = tokio::process::Command::new(executable).arg("components").kill_on_drop(true).output();
    let listing = timeout(TIME_LIMIT, listing).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
    let listing = listing.map_err(|error| format!("cannot run {}: {error}", executable.display()))?;
    let failed = |error| format!("cannot create a temporary file: {error}");
    let directory = tempfile::tempdir().map_err(failed)?;
    let program = Program {
        executable: executable.to_owned(),
        args: Vec::new(),
        env: Vec::new(),
        directory: directory.path().join("replay"),
        lock: tempfile::tempfile().map_err(failed)?,
        exporter_type: exporter_type(|name| String::from_utf8_lossy(&listing.stdout).contains(name)),
    };
    run(&program, Replay::new(config, None, inputs)).await
}

/// Has a Collector look for misspelt keys in the components that a replay leaves out. Its other complaints do not count,
/// because this machine may lack their variables and files.
///
/// # Errors
/// What the Collector says about the first component with such a key.
pub async fn check_keys(executable: &Path, config: &Node) -> Result<(), String> {
    agent_config::replay::misspelt_exporter_key(config).map_or(Ok(()), Err)?;
    let failed = |error| format!("cannot write a temporary file: {error}");
    let file = tempfile::NamedTempFile::new().map_err(failed)?;
    for component in agent_config::replay::omitted_components(config) {
        std::fs::write(file.path(), crate::yaml::print(&component)?).map_err(failed)?;
        let mut command = tokio::process::Command::new(executable);
        command.args(["validate", "--config"]).arg(file.path()).kill_on_drop(true);
        // The replay reports a Collector that does not run.
        let Ok(Ok(output)) = timeout(TIME_LIMIT, command.output()).await else { break };
        let said = String::from_utf8_lossy(&output.stderr);
        if said.contains("has invalid keys") {
            return Err(redact::redact_message(&Vec::from_iter(said.split_whitespace()).join(" ")));
        }
    }
    Ok(())
}

pub(crate) async fn run(program: &Program, replay: Replay<'_>) -> Result<Replayed, String> {
    if replay.feeds.is_empty() {
        return Ok(replay.result);
    }
    if replay.feeds.len() > MAX_FEEDS {
        return Err(format!("a replay takes the samples of at most {MAX_FEEDS} receivers"));
    }
    let mut stop_delay = STOP_DELAYS[0];
    for _ in 1..MAX_ATTEMPTS {
        match attempt(program, &replay, stop_delay).await {
            // A Collector handles the signal only a moment after it says that it is ready. Until then it dies unflushed.
            Err(error) if error.killed_by == Some(Signal::SIGTERM) && stop_delay < STOP_DELAYS[1] => {
                stop_delay = STOP_DELAYS[1];
            }
            // Only the Collector's output shows that another process has taken one of its ports.
            Err(error) if error.message.contains("address already in use") => {}
            outcome => return outcome.map_err(|error| error.message),
        }
    }
    attempt(program, &replay, stop_delay).await.map_err(|error| error.message)
}

async fn attempt(
    program: &Program,
    replay: &Replay<'_>,
    stop_delay: Duration,
) -> Result<Replayed, SidecarError> {
    let listener = Listener::bind(program.exporter_type)?;
    let mut exports = listener.subscribe();
    let ports =
        free_ports(replay.feeds.len() + 1).map_err(|error| format!("cannot find a free port: {error}"))?;
    let config = replay.config(&ports, &listener.sink);
    let work = async {
        let mut sidecar =
            Sidecar::start(program, &config).await.map_err(|reason| match replay.unresolved.first() {
                Some(cause) => format!(
                    "the replay lacks a value, so the configuration itself may be right: {cause}; {reason}"
                ),
                None => reason,
            })?;
        let refusals = tokio::select! {
            refusals = feed_all(replay, &ports, stop_delay) => refusals?,
            reason = sidecar.failure() => return Err(SidecarError::from(reason)),
        };
        let errors = sidecar.errors.clone();
        sidecar.stop().await.map(|()| [refusals, errors.summary()].concat())
    };
    let mut work = Box::pin(timeout(TIME_LIMIT, work));
    let (mut result, mut size) = (replay.result.clone(), 0);
    loop {
        tokio::select! {
            // An export is queued before it is acknowledged, so none is left once the process has exited.
            biased;
            Some(export) = exports.recv() => collect(&mut result, &mut size, export)?,
            outcome = &mut work => {
                let hung = |_| format!("the Collector did not finish within {TIME_LIMIT:?} and was stopped");
                result.limits.extend(outcome.map_err(hung)??);
                while let Ok(export) = exports.try_recv() {
                    collect(&mut result, &mut size, export)?;
                }
                return Ok(result);
            }
        }
    }
}

fn collect(result: &mut Replayed, size: &mut usize, (stream, body): Export) -> Result<(), String> {
    let too_large =
        || format!("the exporters get more than {} MiB; use a smaller sample", MAX_OUTPUT_BYTES >> 20);
    let body = body.filter(|body| *size + body.len() <= MAX_OUTPUT_BYTES).ok_or_else(too_large)?;
    *size += body.len();
    let exported = Telemetry::from_export(stream.signal, &body)
        .map_err(|error| format!("{} gets invalid OTLP: {error}", stream.component))?;
    result.exporters.entry(stream.component).or_default().append(exported);
    Ok(())
}

/// Another process may take a port before the Collector does. Nothing is sent then, and the next attempt has new ports.
fn free_ports(count: usize) -> std::io::Result<Vec<u16>> {
    let sockets: std::io::Result<Vec<_>> =
        (0..count).map(|_| std::net::TcpListener::bind(("127.0.0.1", 0))).collect();
    sockets?.iter().map(|socket| Ok(socket.local_addr()?.port())).collect()
}

/// Sends every feed and waits for the timers. Describes the feeds that were refused.
async fn feed_all(replay: &Replay<'_>, ports: &[u16], stop_delay: Duration) -> Result<Vec<String>, String> {
    let mut refusals = Vec::new();
    for (feed, port) in replay.feeds.iter().zip(ports) {
        let status = post(feed, *port).await.map_err(|error| format!("cannot send the input: {error}"))?;
        if status != "200" {
            refusals.push(format!(
                "{} refused the input with HTTP {status}, as it does when a processor fails on one record; see error_mode",
                feed.pipelines.join(" or ")
            ));
        }
    }
    sleep(replay.min_runtime().max(stop_delay)).await;
    Ok(refusals)
}

/// Returns the HTTP status.
async fn post(feed: &Feed<'_>, port: u16) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
    let head = format!(
        "POST /v1/{} HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\nContent-Type: application/x-protobuf\r\n\
         Content-Length: {}\r\nConnection: close\r\n\r\n",
        feed.signal.as_str(),
        feed.body.len()
    );
    stream.write_all(&[head.as_bytes(), &feed.body].concat()).await?;
    let mut line = String::new();
    BufReader::new(stream.take(1024)).read_line(&mut line).await?;
    let status = line.split_whitespace().nth(1).map(str::to_owned);
    status.ok_or_else(|| std::io::Error::other("the Collector closed the connection"))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    /// Replays with a Collector that loses a port in its first starts. Returns the error and the number of starts.
    async fn replay_with_lost_ports(losses: usize) -> (String, usize) {
        let directory = tempfile::tempdir().unwrap();
        let collector = directory.path().join("otelcol");
        let script = format!(
            r#"#!/bin/sh
            [ "$1" = components ] && exit
            echo >>"$0.starts"
            [ $(wc -l <"$0.starts") -gt {losses} ] && echo "Error: unknown processor" && exit 1
            echo "Error: listen tcp 127.0.0.1:42845: bind: address already in use"
            exit 1"#
        );
        std::fs::write(&collector, script).unwrap();
        std::fs::set_permissions(&collector, std::fs::Permissions::from_mode(0o700)).unwrap();
        let config = b"service: {pipelines: {logs: {receivers: [otlp], exporters: [debug]}}}";
        let config = crate::yaml::parse(config).unwrap().unwrap();
        let telemetry =
            Telemetry::from_json(r#"{"resourceLogs": [{"scopeLogs": [{"logRecords": [{}]}]}]}"#).unwrap();
        let inputs = [Input { telemetry, ..Input::default() }];
        let error = with_collector(&collector, &config, &inputs).await.unwrap_err();
        (error, std::fs::read(collector.with_extension("starts")).unwrap().len())
    }

    #[tokio::test]
    async fn only_a_lost_port_is_retried_and_not_for_ever() {
        for (losses, starts, cause) in [(0, 1, "processor"), (2, 3, "processor"), (9, MAX_ATTEMPTS, "in use")]
        {
            let (error, counted) = replay_with_lost_ports(losses).await;
            assert!(error.ends_with(cause) && counted == starts, "{losses}: {counted} starts, {error}");
        }
    }
}
