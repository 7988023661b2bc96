//! `muster hosts add`: prints the join command and shows a checklist while the host joins.

use std::io::{self, IsTerminal};
use std::time::Duration;

use api_base::ClientError;
use cli_base::args::{Format, Global};
use cli_base::failure::{Failure, Kind};
use cli_base::input::{self, duration, read_failure};
use cli_base::output;
use cli_base::output::sanitize;
use cli_base::progress::ProgressDisplay;
use hosting_api::Client;
use hosting_api::hosts::{CreatedJoinToken, Host, JoinToken, NewJoinToken};
use hosting_api::volumes::KeyFile;
use tokio::time::Instant;

use super::or_dash;
use crate::args::hosts::HostsAdd;
use crate::client;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) async fn add(args: HostsAdd, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let expires = duration("expires", &args.expires)?;
    // The file goes to the server alone: on a host, it would open the master key in the server's backups.
    if let Some(path) = &args.recovery_file {
        let name = path.display().to_string();
        let file = std::fs::File::open(path).map_err(|error| read_failure(&name, &error))?;
        client.import_backup_key(&KeyFile { text: input::text(file, &name)? }).await?;
    }
    let takes_over = args.take_over || args.recovery_file.is_some();
    let new = NewJoinToken {
        host_name: args.name.or(args.name_flag),
        expires_in_seconds: Some(expires.as_secs()),
        for_host: args.replace,
        take_over: takes_over,
    };
    let mut created = client.create_join_token(&new).await?;
    // Appended by the client, because the server must not choose the keys. They are base64, so single quotes are safe.
    created.command.extend(args.upgrade_key.iter().map(|key| format!(" --upgrade-key '{key}'")));
    let format = args.output.format;
    output::value(format, &created, || instructions(&created), || vec![created.command.clone()])?;
    if ["//127.", "//localhost", "//[::1]"].iter().any(|loopback| created.command.contains(loopback)) {
        output::warning(
            "this command only works on the server's own machine. Start the server with a --public-url \
             https://NAME-OR-ADDRESS:5050 that hosts can reach, and add the host again",
        );
    }
    let is_interactive = format == Format::Table && io::stdout().is_terminal();
    if args.no_wait || !(args.wait || is_interactive) {
        return Ok(());
    }
    let host = wait_for_host(&client, &created.item.id, Instant::now() + expires).await?;
    if format == Format::Table {
        let next = match takes_over {
            true => "is connected. Next: muster status",
            false => "is ready. Next: muster deploy --file compose.yaml",
        };
        output::line(&format!("host/{} {next}", sanitize(&host.name)))?;
    }
    Ok(())
}

fn instructions(created: &CreatedJoinToken) -> String {
    format!(
        "Run this on the machine, as root. It is single-use, expires at {} and is shown only once.\n\n  {}\n",
        created.item.expires_at, created.command
    )
}

/// Progress of a joining machine.
enum JoinProgress {
    Waiting,
    Joined(Box<Host>),
}

/// Waits until the host has joined and its container engine responds.
async fn wait_for_host(client: &Client, id: &str, deadline: Instant) -> Result<Host, Failure> {
    let mut display = ProgressDisplay::default();
    loop {
        match poll_join(client, id).await {
            Ok(JoinProgress::Joined(host)) => {
                display.show_all(&checklist(Some(&host)));
                if host.state == "online" && host.engine.is_some() {
                    return Ok(*host);
                }
            }
            Ok(JoinProgress::Waiting) => display.show_all(&checklist(None)),
            Err(PollError::Unreachable(error)) => display.show_outage(&error),
            Err(PollError::Fatal(failure)) => return Err(failure),
        }
        if Instant::now() >= deadline {
            let text = "the host has not joined with a working container engine yet";
            return Err(
                Failure::new(Kind::TimedOut, text).hint("Check its progress with `muster hosts list`.")
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

enum PollError {
    /// The server is temporarily unreachable.
    Unreachable(String),
    /// The join cannot succeed.
    Fatal(Failure),
}

impl From<ClientError> for PollError {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Unreachable { .. } => Self::Unreachable(error.to_string()),
            _ => Self::Fatal(error.into()),
        }
    }
}

async fn poll_join(client: &Client, id: &str) -> Result<JoinProgress, PollError> {
    let tokens = client.join_tokens().await?;
    let token = tokens.items.into_iter().find(|token| token.id == id);
    let fatal = |kind, text: String| {
        PollError::Fatal(Failure::new(kind, text).hint("Create another: muster hosts add"))
    };
    match token {
        None => Err(fatal(Kind::NotFound, format!("join token {id} no longer exists"))),
        Some(JoinToken { used_by: Some(host), .. }) => {
            let host = client.host(&host).await?.value;
            Ok(JoinProgress::Joined(Box::new(host)))
        }
        Some(token) => match token.state.as_str() {
            "revoked" => Err(fatal(Kind::Failed, format!("join token {id} was revoked"))),
            "expired" => Err(fatal(Kind::TimedOut, format!("no machine joined with token {id} in time"))),
            _ => Ok(JoinProgress::Waiting),
        },
    }
}

fn checklist(host: Option<&Host>) -> Vec<String> {
    let step = |is_done: bool, done: String, pending: &str| match is_done {
        true => format!("[x] {done}"),
        false => format!("[ ] {pending}"),
    };
    let Some(host) = host else {
        return vec![
            step(false, String::new(), "waiting for the machine to join"),
            step(false, String::new(), "waiting for the agent to connect"),
            step(false, String::new(), "waiting for the container engine"),
        ];
    };
    let is_online = host.state == "online";
    let from = or_dash(host.address.as_deref());
    let engine = host.engine.as_deref();
    let missing = match (is_online, engine) {
        (true, None) => "waiting for the container engine; install or start Docker",
        _ => "waiting for the container engine",
    };
    vec![
        step(true, format!("joined as {}", sanitize(&host.name)), ""),
        step(
            is_online,
            format!("connected from {from}, agent {}", sanitize(&host.agent_version)),
            "waiting for the agent to connect; without systemd, run the command printed by the join script",
        ),
        step(is_online && engine.is_some(), format!("engine {} is running", or_dash(engine)), missing),
    ]
}
