//! `muster logs`: prints or follows the logs of replicas.

mod follow;
mod line;
mod past;

use std::collections::BTreeSet;

use api_base::ClientError;
use cli_base::args::Global;
use cli_base::command::audit::parse_period;
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::sanitize;
use cli_base::runtime::runtime;
use hosting_api::Client;
use hosting_api::client::hosting::LogQuery;
use hosting_api::services::Service;

use self::line::Printer;
use super::target::{self, Target};
use crate::args::services::LogsArgs;
use crate::client;

/// The highest `limit` of a request for a service's last lines.
const MAX_QUERY_LINES: u32 = 500;

/// The requested logs: a project, and optionally one of its services.
struct LogTarget<'a> {
    project: &'a str,
    service: Option<&'a str>,
    query: LogQuery,
}

impl LogTarget<'_> {
    /// Fetches the current services.
    async fn services(&self, client: &Client) -> Result<Vec<Service>, ClientError> {
        match self.service {
            Some(name) => Ok(vec![client.service(self.project, name).await?]),
            None => Ok(client.services(Some(self.project)).await?.items),
        }
    }
}

pub fn logs(args: &LogsArgs, global: &Global) -> Result<(), Failure> {
    runtime()?.block_on(async {
        let client = client(&args.connection, global)?;
        let target = parse_target(args, target::resolve(&client, args.what.as_deref()).await?)?;
        let mut printer = Printer::new(args.output.format, args.timestamps);
        if args.follow && args.tail > Some(MAX_QUERY_LINES) {
            output::warning(&format!("--follow starts with at most {MAX_QUERY_LINES} lines of each replica"));
        }
        match line_count(args) {
            count if args.follow => follow::follow(&client, target, count, &mut printer).await,
            Some(count) => past::print_tail(&client, &target, count, &mut printer).await,
            None => past::print_all(&client, &target, &mut printer).await,
        }
    })
}

/// The number of last lines to show of each service, or `None` for all.
fn line_count(args: &LogsArgs) -> Option<u32> {
    args.tail.or(args.since.is_none().then_some(100))
}

fn parse_target<'a>(
    args: &LogsArgs,
    Target { project, service }: Target<'a>,
) -> Result<LogTarget<'a>, Failure> {
    let now = std::time::SystemTime::now();
    let (since, until) = parse_period(args.since.as_deref(), args.until.as_deref(), now)?;
    let limit = Some(line_count(args).unwrap_or(MAX_QUERY_LINES).clamp(1, MAX_QUERY_LINES));
    Ok(LogTarget {
        project,
        service,
        query: LogQuery {
            replica: args.replica,
            limit,
            since,
            until,
            contains: args.contains.clone(),
            release: args.release,
            deployment: args.deployment.map(|it| it.to_string()),
        },
    })
}

/// Fails if the requested replica does not exist, and lists those that do.
fn ensure_replica_exists(target: &LogTarget<'_>, services: &[Service]) -> Result<(), Failure> {
    let Some(number) = target.query.replica else { return Ok(()) };
    let existing: BTreeSet<u32> = services.iter().flat_map(|it| &it.replicas).map(|it| it.number).collect();
    if existing.contains(&number) {
        return Ok(());
    }
    let subject = match target.service {
        Some(name) => format!("{}/{}", sanitize(target.project), sanitize(name)),
        None => sanitize(target.project),
    };
    let failure = Failure::new(Kind::NotFound, format!("{subject} has no replica {number}"));
    let numbers: Vec<String> = existing.iter().map(u32::to_string).collect();
    Err(match numbers.is_empty() {
        true => failure.hint("It has no replicas."),
        false => failure.hint(format!("Available: {}", numbers.join(", "))),
    })
}

fn no_services(target: &LogTarget<'_>) -> Failure {
    Failure::new(Kind::NotFound, format!("project {} has no services", sanitize(target.project)))
}
