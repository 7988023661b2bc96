//! Shared by `muster builds` and `muster jobs`: listing tasks, following their logs, and cancelling them.

use std::time::{Duration, Instant};

use cli_base::args::Global;
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::sanitize;
use hosting_api::Client;
use hosting_api::tasks::{Task, TaskQuery};

use super::deployments::poll_interval;
use super::{key_value_lines, or_dash};
use crate::args::jobs::{TaskCancel, TaskList, TaskLogs, TaskShow};
use crate::client;

/// The longest that a new line of a log waits to be printed.
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Lists tasks of the given kinds, or prints `empty` if there are none.
pub(super) async fn list(kinds: &str, empty: &str, args: &TaskList, global: &Global) -> Result<(), Failure> {
    let mut query = TaskQuery::default();
    let mut names = args.filter.iter().flat_map(|it| it.splitn(3, '/')).map(str::to_owned);
    query.project = names.next();
    query.service = names.next();
    query.name = names.next();
    query.kind = Some(kinds.to_owned());
    query.limit = Some(args.limit);

    let list = client(&args.connection, global)?.tasks(&query).await?;
    let row = |it: &Task| {
        let result = it.error.as_deref().or(it.image.as_deref()).and_then(|it| it.lines().next());
        vec![
            it.id.clone(),
            title(it),
            it.kind.clone(),
            it.state.clone(),
            or_dash(it.host.as_deref()),
            it.created_at.clone(),
            or_dash(result),
        ]
    };
    let table = || match list.items.is_empty() {
        true => empty.to_owned(),
        false => output::table(
            &["id", "name", "kind", "state", "host", "created", "result"],
            list.items.iter().map(row),
        ),
    };
    output::value(args.output.format, &list, table, || list.items.iter().map(|it| it.id.clone()).collect())
}

fn title(task: &Task) -> String {
    let name = task.name.as_ref().map(|it| format!("/{it}")).unwrap_or_default();
    sanitize(&format!("{}/{}{name}", task.project, task.service))
}

pub(super) async fn show(args: &TaskShow, global: &Global) -> Result<(), Failure> {
    let task = client(&args.connection, global)?.task(&args.id).await?;
    let optional = [
        ("host", task.host.clone()),
        ("command", task.command.as_ref().map(|it| it.join(" "))),
        ("exit code", task.exit_code.map(|it| it.to_string())),
        ("error", task.error.clone()),
        ("image", task.image.clone()),
        ("by", Some(task.created_by.clone())),
        ("created", Some(task.created_at.clone())),
        ("started", task.started_at.clone()),
        ("finished", task.finished_at.clone()),
    ];
    let mut lines = vec![
        ("id", task.id.clone()),
        ("name", title(&task)),
        ("kind", task.kind.clone()),
        ("state", task.state.clone()),
    ];
    lines.extend(optional.into_iter().filter_map(|(name, value)| Some((name, sanitize(&value?)))));
    output::value(args.output.format, &task, || key_value_lines(&lines), || vec![task.id.clone()])
}

pub(super) async fn logs(args: &TaskLogs, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    if args.follow {
        // A server that never answered is an error, not an outage to wait for.
        client.task(&args.id).await?;
    }
    let task = read_log(&client, &args.id, args.follow, output::line).await?;
    if args.follow { require_success(&task) } else { Ok(()) }
}

pub(super) async fn cancel(args: &TaskCancel, global: &Global) -> Result<(), Failure> {
    let task = client(&args.connection, global)?.cancel_task(&args.id).await?;
    output::line(&format!("{} is {}", task.id, if task.cancelling { "being cancelled" } else { &task.state }))
}

/// Copies a task's log to standard error until the task ends.
pub(super) async fn follow(client: &Client, id: &str) -> Result<Task, Failure> {
    follow_with_prefix(client, id, "").await
}

/// Like `follow`, with a prefix on every line.
pub(super) async fn follow_with_prefix(client: &Client, id: &str, prefix: &str) -> Result<Task, Failure> {
    let print = |line: &str| {
        output::note(&format!("{prefix}{line}"));
        Ok(())
    };
    read_log(client, id, true, print).await
}

/// Prints a task's log line by line, without terminal control characters. When following, retries during a server
/// outage, because the task goes on.
pub(super) async fn read_log(
    client: &Client,
    id: &str,
    follow: bool,
    mut print: impl FnMut(&str) -> Result<(), Failure>,
) -> Result<Task, Failure> {
    let (mut offset, mut pending, mut unreachable) = (0, String::new(), false);
    let started = Instant::now();
    loop {
        let log = match client.task_log(id, offset).await {
            Err(error) if error.is_outage() && follow => {
                if !std::mem::replace(&mut unreachable, true) {
                    output::warning(&format!("{error}; retrying"));
                }
                tokio::time::sleep(MAX_POLL_INTERVAL).await;
                continue;
            }
            response => response?,
        };
        offset = log.next_offset;
        unreachable = false;
        pending += &log.text;
        let done = log.complete || (!follow && log.text.is_empty());
        let complete_len = if done { pending.len() } else { pending.rfind('\n').map_or(0, |it| it + 1) };
        pending.drain(..complete_len).as_str().lines().try_for_each(|line| print(&printable(line)))?;
        if done {
            return Ok(log.task);
        }
        if log.text.is_empty() {
            tokio::time::sleep(poll_interval(started.elapsed()).min(MAX_POLL_INTERVAL)).await;
        }
    }
}

/// Returns a line as a terminal would display it, without colours or other escape sequences.
fn printable(line: &str) -> String {
    let mut parts = line.rsplit('\r').find(|it| !it.is_empty()).unwrap_or_default().split("\u{1b}[");
    let first = parts.next().unwrap_or_default();
    let rest = parts.map(|it| it.split_once(|c: char| c.is_ascii_alphabetic()).map_or("", |(_, text)| text));
    std::iter::once(first)
        .chain(rest)
        .collect::<String>()
        .split('\t')
        .map(sanitize)
        .collect::<Vec<_>>()
        .join("\t")
}

/// Fails with the cause unless a task has succeeded.
pub(super) fn require_success(task: &Task) -> Result<(), Failure> {
    if task.state == "succeeded" {
        return Ok(());
    }
    let noun = if task.kind == "build" { "build" } else { "run" };
    let reason = task.error.as_deref().unwrap_or(&task.state);
    Err(Failure::new(
        Kind::Failed,
        sanitize(&format!("{noun} {} of {} did not succeed: {reason}", task.id, title(task))),
    ))
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;

    #[test]
    fn following_outlasts_an_outage_before_the_first_line() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            for (status, detail) in [(503, "during the outage"), (404, "after the outage")] {
                let (mut stream, _) = listener.accept().unwrap();
                BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
                let body = serde_json::json!({"type": "about:blank", "title": "", "status": status, "detail": detail});
                write!(stream, "HTTP/1.1 {status} Error\r\nconnection: close\r\n\r\n{body}").unwrap();
            }
        });
        let trust = api_base::Trust::Pinned([0; 32]);
        let client = super::Client::from(api_base::Client::new(&url, &trust, None).unwrap());
        let read = super::read_log(&client, "run", true, |_| Ok(()));
        let failure = cli_base::runtime::runtime().unwrap().block_on(read).unwrap_err();
        assert!(failure.to_string().contains("after the outage"), "{failure}");
    }

    #[test]
    fn colours_and_progress_bars_become_plain_text() {
        assert_eq!(super::printable("\u{1b}[1;31mred\u{1b}[0m\tx"), "red\tx");
        assert_eq!(super::printable("10%\r100%\r"), "100%");
        assert_eq!(super::printable("\u{1b}]0;title\u{7}"), "\u{fffd}]0;title\u{fffd}");
    }
}
