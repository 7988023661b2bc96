//! Reads command lines in the habits of other tools. Only a line that does not parse is rewritten, so no guess can change
//! the meaning of a real command.

use std::path::Path;

use clap::error::ErrorKind;
use clap::{ArgMatches, Command};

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
    ("start", "services start"),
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
    ("backups *", "backups list *"),
    ("assignments history", "configs history"),
    ("assignments start", "assignments create"),
    ("* status", "* list"),
    ("* status", "* show"),
];

/// Parses the first guess that fits, or returns the error of the line as it was typed.
pub(super) fn retry(error: clap::Error, words: &[String]) -> Result<ArgMatches, clap::Error> {
    if !error.use_stderr() {
        return Err(error);
    }
    let mut root = Cli::full_command();
    let mut start = 1;
    while let Some(flag) = words.get(start).filter(|word| word.starts_with('-')) {
        start += if flag == "--context" { 2 } else { 1 };
    }
    let (global, line) = words.split_at(start.min(words.len()));
    for guess in guesses(&root, line) {
        match root.try_get_matches_from_mut(global.iter().chain(&guess)) {
            Err(error) if error.kind() != ErrorKind::DisplayHelp => {}
            result => return result,
        }
    }
    Err(spellings::explain(error, &root, words))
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
            ("rollout status", "assignments list"),
            ("rollout status edge", "assignments show"),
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
    fn a_mistake_keeps_its_own_error() {
        for (line, text) in [
            ("restore server.tar", "--data-dir"),
            ("backup", "--to"),
            ("backups restore", "<BACKUP>"),
            ("env set", "<VARIABLE>"),
            ("agents lsit", "lsit"),
            ("hosts rm", "<HOST>"),
        ] {
            assert!(read(line).is_err_and(|error| error.contains(text)), "{line}");
        }
    }
}
