//! Reads command lines in the habits of other tools. Only a line that does not parse is rewritten, so no guess can change
//! the meaning of a real command.

use std::path::Path;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgMatches, Command};

use super::{Cli, spellings};

/// How a line starts, and what that may mean. `*` stands for one word, and `*/` for one that has a slash.
const GUESSES: &[(&str, &str)] = &[
    ("agent", "agents"),
    ("backup", "backups"),
    ("backup *", "backups create *"),
    ("restore", "backups restore"),
    ("status */", "services show *"),
    ("status *", "projects show *"),
    ("stop", "services stop"),
    // Like Compose's `down`, it keeps all that is needed to start again.
    ("down", "services stop"),
    ("start", "services start"),
    ("inspect */", "services show *"),
    ("inspect *", "projects show *"),
    ("health", "status"),
    ("events", "audit"),
    ("tail", "logs --follow"),
    ("log", "logs"),
    ("tunnel", "port-forward"),
    ("run", "jobs run"),
    ("redeploy", "projects redeploy"),
    ("deploy .", "deploy"),
    ("invite", "users create"),
    ("drain", "hosts drain"),
    ("console", "open --console"),
    ("reject", "approve --reject"),
    ("history", "deployments list"),
    ("history *", "deployments list -p *"),
    ("releases", "deployments list"),
    ("releases */", "services releases *"),
    ("releases *", "deployments list -p *"),
    ("deployments * *", "deployments * -p *"),
    ("rollback * *", "rollback * --to *"),
    ("hosts logs", "hosts log"),
    ("env import *", "env set -f *"),
    ("env import * *", "env set * -f *"),
    ("env *", "env list *"),
    ("backups status", "volumes list"),
    ("backups show", "backups list"),
    ("backups verify", "backups test"),
    ("backups *", "backups list *"),
    // Users' scripts rely on these, up to `projects variables`.
    ("volumes backup", "backups create"),
    ("volumes backups", "backups list"),
    ("volumes restore", "backups restore"),
    ("volumes test-restore", "backups test"),
    ("volumes restore-tests", "backups tests"),
    ("volumes schedule", "backups schedule"),
    ("volumes unschedule", "backups unschedule"),
    ("volumes targets", "backups targets"),
    ("volumes recovery-file", "backups recovery-file"),
    ("volumes import-key", "backups import-key"),
    ("volumes export-key", "backups export-key"),
    ("projects variables", "env list"),
    ("projects variables", "env set --no-deploy"),
    ("agents config", "configs render"),
    ("agents events", "agents timeline"),
    ("agents history", "agents timeline"),
    ("agents health", "agents show"),
    ("agents pin", "agents override"),
    ("agents unpin", "agents unset"),
    ("agents rm", "agents forget"),
    ("agents remove", "agents forget"),
    ("agents delete", "agents forget"),
    ("agents approve", "certificates approve"),
    ("configs validate", "configs check"),
    ("configs revisions", "configs history"),
    ("configs save", "configs apply"),
    ("configs update", "configs apply"),
    ("configs push", "configs apply"),
    ("configs deploy", "configs rollout"),
    ("configs assign", "rollouts create"),
    ("configs rollback", "rollouts rollback"),
    ("rollouts history", "configs history"),
    ("rollouts start", "rollouts create"),
    ("rollouts start", "configs rollout"),
    ("rollouts stop", "rollouts pause"),
    ("rollouts continue", "rollouts resume"),
    ("rollouts watch", "rollouts list --watch"),
    ("services logs", "logs"),
    ("services exec", "exec"),
    ("projects logs", "logs"),
    ("projects restart", "restart"),
    ("projects rollback", "rollback"),
    ("projects stop", "services stop"),
    ("projects start", "services start"),
    ("* promote", "* approve"),
    ("* cancel", "* abort"),
    ("* abort", "* cancel"),
    ("* status", "* list"),
    ("* status", "* show"),
];

/// A command or `*`, a flag that it lacks, and what that may mean: another flag, or nothing if it is the default.
/// No guess skips a confirmation.
const FLAG_GUESSES: &[(&str, &str, Option<&str>)] = &[
    ("agents", "--unhealthy", Some("--condition=any")),
    ("agents", "--failing", Some("--condition=any")),
    ("agents", "--healthy", Some("--health=healthy")),
    ("agents", "--offline", Some("--state=disconnected")),
    ("agents", "--disconnected", Some("--state=disconnected")),
    ("agents", "--online", Some("--state=connected")),
    ("agents", "--connected", Some("--state=connected")),
    ("agents", "--failed", Some("--config-state=failed")),
    ("agents", "--drifted", Some("--config-state=drifted")),
    ("rollouts", "--failed", Some("--state=failed")),
    ("rollouts", "--paused", Some("--state=paused")),
    ("deploy", "-d", None),
    ("deploy", "--detach", None),
    ("ps", "-a", None),
    ("ps", "--all", None),
    ("*", "--label", Some("--selector")),
    ("*", "--filter", Some("--selector")),
    ("*", "--search", Some("--query")),
    ("*", "--app", Some("--project")),
    ("*", "--format", Some("--output")),
    ("*", "--follow", Some("--watch")),
];

/// Parses the first guess that fits, or returns the error of the line as it was typed.
pub(super) fn retry(error: clap::Error, words: &[String]) -> Result<ArgMatches, clap::Error> {
    if !error.use_stderr() {
        return Err(error);
    }
    let mut root = Cli::full_command();
    let (global, line) = split_global_flags(words);
    let commands = [vec![line.clone()], guesses(&root, &line)].concat();
    let lines: Vec<_> = commands.into_iter().flat_map(|command| with_flag_guesses(&root, command)).collect();
    let mut closer_error = None;
    for guess in lines.iter().filter(|guess| **guess != line) {
        match root.try_get_matches_from_mut(global.iter().chain(guess)) {
            Err(other) if other.kind() == ErrorKind::InvalidSubcommand => {}
            Err(other) if other.kind() != ErrorKind::DisplayHelp => {
                // The command was understood, so what is wrong is its arguments.
                if replaces_unknown_command(guess, &error) {
                    closer_error = Some(other);
                }
            }
            result => return result,
        }
    }
    Err(closer_error.unwrap_or_else(|| spellings::explain(error, &root, words)))
}

/// Separates the program and the global flags, which may stand before or between a command's two words, from the rest.
fn split_global_flags(words: &[String]) -> (Vec<String>, Vec<String>) {
    let mut rest = words.iter().cloned();
    let mut global = Vec::from_iter(rest.next());
    let mut line = Vec::new();
    while line.len() < 2
        && let Some(word) = rest.next()
    {
        if word == "--context" {
            global.push(word);
            global.extend(rest.next());
        } else if word == "--debug" || word.starts_with("--context=") {
            global.push(word);
        } else {
            line.push(word);
        }
    }
    line.extend(rest);
    (global, line)
}

fn replaces_unknown_command(guess: &[String], error: &clap::Error) -> bool {
    if error.kind() != ErrorKind::InvalidSubcommand {
        return false;
    }
    matches!(error.get(ContextKind::InvalidSubcommand), Some(ContextValue::String(typed)) if !guess.contains(typed))
}

/// The line, and then the line with its unknown flags replaced.
fn with_flag_guesses(root: &Command, line: Vec<String>) -> [Vec<String>; 2] {
    let path: Vec<_> = line
        .iter()
        .scan(root, |command, word| {
            *command = command.find_subcommand(word)?;
            Some(*command)
        })
        .collect();
    let group = path.first().map_or("", |command| command.get_name());
    let known: Vec<_> =
        path.iter().flat_map(|command| command.get_arguments()).filter_map(Arg::get_long).collect();
    let replace = |word: &String| {
        let (flag, value) = word.split_at(word.find('=').unwrap_or(word.len()));
        let rule =
            FLAG_GUESSES.iter().find(|(command, from, _)| *from == flag && ["*", group].contains(command));
        match rule {
            Some((_, _, to)) if !known.contains(&flag.trim_start_matches('-')) => {
                to.map(|to| format!("{to}{value}"))
            }
            _ => Some(word.clone()),
        }
    };
    // What follows `--` belongs to another program.
    let (own, others) = line.split_at(line.iter().position(|word| word == "--").unwrap_or(line.len()));
    let replaced = own.iter().filter_map(replace).chain(others.iter().cloned()).collect();
    [line, replaced]
}

fn guesses(root: &Command, line: &[String]) -> Vec<Vec<String>> {
    let mut line = line.to_vec();
    let Some(first) = line.first_mut() else { return Vec::new() };
    let group = root.find_subcommand(first.as_str());
    if let Some(group) = group {
        group.get_name().clone_into(first);
    }
    let is_verb = |group: Option<&Command>| {
        group.zip(line.get(1)).is_some_and(|(it, word)| it.find_subcommand(word).is_some())
    };
    // These lines are right but incomplete, and their own error says what is missing.
    let is_meant = match line[0].as_str() {
        "env" | "backups" | "agent" => is_verb(group),
        "restore" => line.get(1).is_some_and(|file| file.contains('.') || Path::new(file).is_file()),
        _ => false,
    };
    if is_meant {
        return Vec::new();
    }
    let mut all: Vec<_> = GUESSES.iter().filter_map(|(from, to)| rewrite(&line, from, to)).collect();
    // The verb as a flag: `configs apply edge -f FILE --rollout`.
    if let Some(at) =
        line.iter().position(|word| matches!(word.as_str(), "--rollout" | "--roll-out" | "--deploy"))
    {
        all.extend(rewrite(&[&line[..at], &line[at + 1..]].concat(), "configs apply", "configs rollout"));
    }
    let names = line.iter().take_while(|word| !word.starts_with('-')).count();
    // A noun alone: `agents`.
    if is_group(root, &line[..names]) {
        all.push([&line[..names], &["list".to_owned()], &line[names..]].concat());
    }
    // The verb before the noun: `restart agent web-1`, `get hosts`.
    if let [verb, noun, rest @ ..] = &line[..] {
        let noun = if noun == "agent" { "agents" } else { noun };
        let verb = if verb == "get" && names == 2 { "list" } else { verb };
        if root.find_subcommand(noun).is_some_and(|group| group.find_subcommand(verb).is_some()) {
            all.push([&[noun.to_owned(), verb.to_owned()], rest].concat());
        }
    }
    all
}

fn is_group(root: &Command, path: &[String]) -> bool {
    path.iter()
        .try_fold(root, |group, word| group.find_subcommand(word))
        .is_some_and(Command::has_subcommands)
}

fn rewrite(line: &[String], from: &str, to: &str) -> Option<Vec<String>> {
    let mut rest = line.iter();
    let mut captured = Vec::new();
    for pattern in from.split(' ') {
        let word = rest.next().filter(|word| !word.starts_with('-'))?;
        match pattern.strip_prefix('*') {
            Some(part) if word.contains(part) => captured.push(word.clone()),
            _ if word == pattern => {}
            _ => return None,
        }
    }
    let mut captured = captured.into_iter();
    let start =
        to.split(' ').filter_map(|word| if word == "*" { captured.next() } else { Some(word.to_owned()) });
    Some(start.chain(rest.cloned()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The command that a line runs.
    fn read(line: &str) -> Result<String, String> {
        let words: Vec<_> = format!("muster {line}").split(' ').map(str::to_owned).collect();
        let parsed = Cli::full_command().try_get_matches_from(&words).or_else(|error| retry(error, &words));
        let root = parsed.map_err(|error| error.to_string())?;
        let path = std::iter::successors(root.subcommand(), |(_, inner)| inner.subcommand());
        Ok(path.map(|(name, _)| name).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn first_guesses_work() {
        for (line, command) in [
            ("--context prod agent ls", "agents list"),
            ("agent status", "agent status"),
            ("hosts --json", "hosts list"),
            ("get hosts", "hosts list"),
            ("restart agent web-1", "agents restart"),
            ("rollout status", "rollouts list"),
            ("rollout status edge", "rollouts show"),
            ("rollouts status", "rollouts list"),
            ("assignments status 1", "rollouts show"),
            ("assignments start edge --all", "rollouts create"),
            ("rollouts start edge", "configs rollout"),
            ("rollouts cancel edge", "rollouts abort"),
            ("configs apply edge -f edge.yaml --rollout", "configs rollout"),
            ("agents config web-1", "configs render"),
            ("agents list --unhealthy", "agents list"),
            ("agents --offline --label env=prod --format=json", "agents list"),
            ("down", "services stop"),
            ("up -d --build", "deploy"),
            ("backups status", "volumes list"),
            ("restore shop/data --yes", "backups restore"),
            ("restore copy --data-dir new", "restore"),
            ("backup shop/data", "backups create"),
            ("backup ls", "backups list"),
            ("status shop/web", "services show"),
            ("deployments ls shop", "deployments list"),
            ("env", "env list"),
            ("env import shop prod.env", "env set"),
            ("version --json", "version"),
        ] {
            assert_eq!(read(line).as_deref(), Ok(command), "{line}");
        }
    }

    #[test]
    fn spellings_of_released_manuals_still_run() {
        for (line, command) in [
            ("volumes backup shop/data --mode dump -o json", "backups create"),
            ("--context prod volume backups shop", "backups list"),
            ("volumes restore shop/data shop/files --at yesterday --yes", "backups restore"),
            ("volumes test-restore bak_1 --check true", "backups test"),
            ("volumes --debug backup shop/data", "backups create"),
            ("--debug volumes --context prod backups", "backups list"),
            ("projects --context=prod variables shop", "env list"),
            ("volumes restore-tests", "backups tests"),
            ("volumes schedule shop/data daily --keep-last 3", "backups schedule"),
            ("volumes unschedule shop/data", "backups unschedule"),
            ("volumes targets ls", "backups targets list"),
            ("volumes targets set offsite s3://b --access-key-id a", "backups targets set"),
            ("volumes targets scan offsite", "backups targets scan"),
            ("volumes targets rm offsite --yes", "backups targets rm"),
            ("volumes recovery-file", "backups recovery-file"),
            ("volumes import-key key.txt", "backups import-key"),
            ("volumes export-key", "backups export-key"),
            ("projects variables shop --show-values -o json", "env list"),
            ("projects variables shop --set A=1 --set B --unset C", "env set"),
            ("projects variables --unset C shop", "env set"),
            ("projects variables shop --env-file prod.env --show-values", "env set"),
        ] {
            assert_eq!(read(line).as_deref(), Ok(command), "{line}");
        }
    }

    #[test]
    fn every_guess_leads_to_a_command() {
        let root = Cli::full_command();
        for (_, to) in GUESSES {
            let mut names = to.split(' ').take_while(|word| !word.starts_with(['*', '-']));
            assert!(names.try_fold(&root, |group, name| group.find_subcommand(name)).is_some(), "{to}");
        }
    }

    #[test]
    fn a_mistake_keeps_its_own_error() {
        for (line, text) in [
            ("restore server.tar", "--data-dir"),
            ("backup", "--to"),
            ("backups restore", "<BACKUP>"),
            ("env set", "<VARIABLE>"),
            ("agents lsit", "lsit"),
            ("hosts rm", "<HOST>"),
            ("agents config", "<AGENT>"),
            ("down --volumes", "'--volumes'"),
            ("backups crate shop/data", "'create'"),
            ("agents restart --unhealthy", "'--unhealthy'"),
        ] {
            assert!(read(line).is_err_and(|error| error.contains(text)), "{line}");
        }
    }
}
