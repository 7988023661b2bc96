//! `muster status`: what is wrong across both products, each with its cause and a command.

use api_base::status::{Condition, SetupChange, Status, StatusItem};
use model::condition::Health;

use crate::args::Global;
use crate::args::status::{FailOn, StatusArgs};
use crate::conditions;
use crate::context::client;
use crate::failure::{Failure, Kind};
use crate::output::{self, sanitize};
use crate::runtime::runtime;

/// Prints the conditions that are not true, and fails if any needs attention.
pub fn status(args: &StatusArgs, global: &Global) -> Result<(), Failure> {
    let status = runtime()?.block_on(async {
        let client = client(&args.connection, global)?;
        for (names, dismissed) in [(&args.dismiss, true), (&args.undismiss, false)] {
            for name in names {
                client.change_setup_item(name, SetupChange { dismissed }).await?;
            }
        }
        Ok::<_, Failure>(client.status().await?)
    })?;
    let names =
        || status.items.iter().map(|item| sanitize(&format!("{}/{}", item.kind, item.subject))).collect();
    output::value(args.output.format, &status, || describe(&status), names)?;
    outcome(&status, args.fail_on)
}

/// A health that this version does not know counts as unknown.
fn health(item: &StatusItem) -> Health {
    Health::of(&item.condition.health).unwrap_or(Health::Unknown)
}

fn describe(status: &Status) -> String {
    let mut lines = Vec::new();
    for item in &status.items {
        lines.extend(conditions::describe(&item.condition));
        lines.extend(item.silenced_until.iter().map(|until| format!("  Silenced until {}", sanitize(until))));
    }
    if !status.items.iter().any(|item| health(item).needs_attention()) {
        lines.push("Nothing needs attention.".to_owned());
    }
    for notice in &status.notices {
        let condition = Condition { health: "notice".to_owned(), since: None, ..notice.condition.clone() };
        lines.extend(conditions::describe(&condition));
    }
    lines.join("\n")
}

fn outcome(status: &Status, fail_on: FailOn) -> Result<(), Failure> {
    let threshold = match fail_on {
        FailOn::Unknown => Health::Unknown,
        FailOn::Warning => Health::Warning,
        FailOn::Critical => Health::Critical,
    };
    let Some(worst) = status.items.iter().map(health).max().filter(|worst| *worst >= threshold) else {
        return Ok(());
    };
    let counts = [Health::Critical, Health::Warning, Health::Unknown].into_iter().filter_map(|level| {
        let count = status.items.iter().filter(|item| health(item) == level).count();
        let plural = if level == Health::Warning && count > 1 { "s" } else { "" };
        (count > 0).then(|| format!("{count} {}{plural}", level.as_str()))
    });
    let kind = if worst == Health::Unknown { Kind::Unknown } else { Kind::Unhealthy };
    Err(Failure::new(kind, counts.collect::<Vec<_>>().join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exit_code_follows_the_worst_condition() {
        let item = |health: &&str| StatusItem {
            kind: "host".to_owned(),
            subject: "h1".to_owned(),
            count: 1,
            path: "/hosts/h1".to_owned(),
            condition: Condition { health: (*health).to_owned(), ..Condition::default() },
            silenced_until: None,
        };
        let cases: [(&[&str], _, _); 8] = [
            (&["warning", "warning"], FailOn::Warning, Err(Failure::new(Kind::Unhealthy, "2 warnings"))),
            (&[], FailOn::Unknown, Ok(())),
            (&["progressing"], FailOn::Unknown, Ok(())),
            (&["unknown", "newer"], FailOn::Unknown, Err(Failure::new(Kind::Unknown, "2 unknown"))),
            (&["unknown"], FailOn::Warning, Ok(())),
            (
                &["warning", "unknown"],
                FailOn::Unknown,
                Err(Failure::new(Kind::Unhealthy, "1 warning, 1 unknown")),
            ),
            (&["warning"], FailOn::Critical, Ok(())),
            (&["critical"], FailOn::Critical, Err(Failure::new(Kind::Unhealthy, "1 critical"))),
        ];
        for (healths, fail_on, expected) in cases {
            let status = Status {
                health: String::new(),
                items: healths.iter().map(item).collect(),
                notices: Vec::new(),
            };
            assert_eq!(outcome(&status, fail_on), expected, "{healths:?}");
        }
    }
}
