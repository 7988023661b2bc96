//! The examples in the help of the everyday commands.

use clap::Command;

/// A command line without `muster`, and its purpose.
const EXAMPLES: &[(&str, &str)] = &[
    ("dev", "Try Muster on this machine"),
    ("dev bad-rollout", "Watch a bad revision roll back"),
    ("login https://muster.example.org:5050 -u ann", "With a password"),
    ("login https://muster.example.org:5050 --sso", "With single sign-on"),
    ("status", "Everything that needs attention"),
    ("status --fail-on critical", "For a monitoring script"),
    ("approve", "List what waits"),
    ("approve project:shop", "Review one item, and confirm it"),
    ("approve rollout:3 --reject", "Refuse it"),
    ("rollback shop", "The last deployment; data stays"),
    ("rollback shop --data", "With the database, after a migration"),
    ("rollback shop/web --to 3", "One service"),
    ("rollback edge", "The agents' configuration \"edge\""),
    ("open shop", "The app's domain"),
    ("open --console", "The console"),
    ("deploy", "The Compose file or Dockerfile here"),
    ("deploy -f compose.prod.yaml --dry-run", "Only show the plan"),
    ("ps", "All replicas"),
    ("ps shop --watch", "Follow one project"),
    ("logs -f", "Follow this directory's project"),
    ("logs shop/web --since 1h", "One service"),
    ("exec shop/web", "A shell"),
    ("exec db -- psql -U postgres", "In this directory's project"),
    ("restart shop/web", "One service"),
    ("restart", "This directory's project"),
    ("scale shop/web=3", "One service"),
    ("scale web=3 worker=2", "In this directory's project"),
    ("env list shop --show-values", "Names and values"),
    ("env set shop LOG_LEVEL=debug", "Set and deploy"),
    ("env set -f prod.env", "A file, for this directory's project"),
    ("env unset shop LOG_LEVEL", "Remove and deploy"),
    ("domains add shop.example.com shop/web", "With HTTPS"),
    ("domains rules set shop.example.com --basic-auth ann", "Require a password"),
    ("backups list shop", "One project's backups"),
    ("backups create shop/db", "Back up a service's volume now"),
    ("backups schedule shop/data daily", "Every day"),
    ("backups restore shop/data", "From the latest backup"),
    ("backups restore shop", "All of a project's data"),
    ("backups undo shop", "Take the last restore back"),
    ("hosts add web-1", "Print a join command"),
    ("hosts drain web-1", "Move its replicas away"),
    ("agents list -l env=prod", "By selector"),
    ("agents list --condition any", "Those with a problem"),
    ("agents show web-1", "Health and delivery, by host name"),
    ("agents logs web-1", "The Collector's output"),
    ("configs rollout edge -f collector.yaml", "Save a revision and roll it out"),
    ("configs apply edge -f collector.yaml", "Only save it"),
    ("configs preview edge --agent web-1", "Its effect on sampled data"),
    ("rollouts create edge -l env=prod", "Assign a configuration"),
    ("rollouts set-revision edge 4", "Roll out another revision"),
    ("rollouts show edge", "Progress and gates"),
    ("usage -l env=prod --since 7d", "The largest sources, and what changed"),
    ("usage --source checkout --by severity", "What one source sends"),
    ("packages upload otelcol 1.4.2 otelcol.tar.gz", "With its .minisig file"),
    ("packages rollout otelcol -l env=prod", "Upgrade in stages"),
    ("server --public-url https://muster.example.org:5050", "Data in ./muster-data"),
    ("users invite ann --role operator --project shop", "Print an invite link"),
    ("users set ann --new-password", "Print another link"),
    ("alerts", "What is firing"),
    ("alerts silence --project shop", "During maintenance"),
];

/// Gives each subcommand the examples that start with it. `path` leads to `command`, with a space after each word.
pub(super) fn add(command: Command, path: &str) -> Command {
    command.mut_subcommands(|inner| {
        let path = format!("{path}{} ", inner.get_name());
        let own: Vec<_> = EXAMPLES.iter().filter(|(line, _)| format!("{line} ").starts_with(&path)).collect();
        let Some(width) = own.iter().map(|(line, _)| line.len()).max() else { return inner };
        let header = inner.get_styles().get_header();
        let mut text = format!("{header}Examples:{header:#}");
        text.extend(own.iter().map(|(line, purpose)| format!("\n  muster {line:width$}  # {purpose}")));
        add(inner.after_help(text), &path)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;

    #[test]
    fn every_example_parses() {
        let mut command = Cli::full_command();
        for (line, _) in EXAMPLES {
            let parsed = command.try_get_matches_from_mut(["muster"].into_iter().chain(line.split(' ')));
            assert!(parsed.is_ok(), "{line}: {}", parsed.unwrap_err());
        }
    }
}
