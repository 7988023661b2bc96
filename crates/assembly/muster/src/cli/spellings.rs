//! Other spellings of commands and flags, added to the whole command tree by rule.

use clap::error::{ContextKind, ContextValue};
use clap::{Arg, ArgAction, Command};

/// A subcommand's name, the spellings that help shows, and those that it does not.
const SYNONYMS: [(&str, &[&str], &[&str]); 19] = [
    ("list", &["ls"], &[]),
    ("show", &[], &["get", "inspect", "describe", "info", "view"]),
    ("rm", &[], &["remove", "delete"]),
    ("create", &[], &["add"]),
    ("add", &["create"], &[]),
    ("add-rule", &[], &["create-rule"]),
    ("rollouts", &["assignments"], &["assignment"]),
    ("registries", &[], &["registry"]),
    ("deploy", &[], &["up"]),
    ("ps", &[], &["ls"]),
    ("projects", &[], &["apps", "app"]),
    ("agents", &[], &["collectors", "collector"]),
    ("env", &[], &["variables", "vars"]),
    ("exec", &[], &["shell", "ssh"]),
    ("diff", &[], &["plan"]),
    ("rollback", &[], &["undo"]),
    ("approve", &[], &["approvals"]),
    ("certificates", &[], &["certs"]),
    ("hosts", &[], &["nodes", "node", "machines"]),
];

/// A group, a command that other tools have there, and what to use instead.
const GUESSES: [(&str, &str, &str); 5] = [
    ("muster", "top", "'muster ps' shows what runs, and 'muster hosts list' the hosts"),
    ("muster", "describe", "use 'show' after the kind of object, as in 'muster services show shop/web'"),
    ("muster", "cp", "pipe files through exec: muster exec shop/web -- tar -cC /data . > files.tar"),
    ("alerts", "add", ADD_ALERT),
    ("alerts", "create", ADD_ALERT),
];
const ADD_ALERT: &str = "rules are built in; 'muster alerts channels create' says where their alerts go";

/// Adds the synonyms, the singular of each list's name, and `--json`. A real name always wins.
pub(super) fn with_synonyms(command: Command) -> Command {
    let names = |it: &Command| -> Vec<String> {
        it.get_all_aliases().chain([it.get_name()]).map(str::to_owned).collect()
    };
    let taken: Vec<_> = command.get_subcommands().flat_map(names).collect();
    let is_free = |name: &&str| !taken.iter().any(|it| it == name);
    let keeps_revisions = matches!(command.get_name(), "configs" | "packages");
    with_json(command).mut_subcommands(|inner| {
        let name = inner.get_name().to_owned();
        let (shown, hidden): (&[&str], &[&str]) = match SYNONYMS.iter().find(|it| it.0 == name) {
            Some((_, shown, hidden)) => (shown, hidden),
            None if keeps_revisions && matches!(&*name, "apply" | "upload") => (&["create"], &["add"]),
            None => (&[], &[]),
        };
        let is_list = inner.find_subcommand("list").is_some() && !name.ends_with("ies");
        let singular = name.strip_suffix('s').filter(|it| is_list && is_free(it));
        // clap takes only static names.
        let singular = singular.map(|it| &*it.to_owned().leak());
        let inner = inner.visible_aliases(shown.iter().copied().filter(is_free));
        with_synonyms(inner.aliases(hidden.iter().copied().filter(is_free)).aliases(singular))
    })
}

fn with_json(command: Command) -> Command {
    let is_format = |it: &Arg| it.get_id() == "format" && it.get_long() == Some("output");
    if !command.get_arguments().any(is_format) {
        return command;
    }
    let json = Arg::new("json").long("json").action(ArgAction::SetTrue).conflicts_with("format");
    command
        .mut_args(|it| if is_format(&it) { it.default_value_if("json", "true", "json") } else { it })
        .arg(json.help("Short for --output json").help_heading(None::<&str>))
}

/// Names the right verb when `create` is typed where the only verb also replaces, as with secrets. It is no synonym
/// there, because `create` must not overwrite.
pub(super) fn explain(mut error: clap::Error, root: &Command, words: &[String]) -> clap::Error {
    let Some(ContextValue::String(typed)) = error.get(ContextKind::InvalidSubcommand) else { return error };
    let group = words.iter().fold(root, |group, word| group.find_subcommand(word).unwrap_or(group));
    if let Some((.., tip)) =
        GUESSES.iter().find(|(name, guess, _)| *name == group.get_name() && guess == typed)
    {
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![(*tip).into()]));
        return error;
    }
    let verb = ["set", "upload"].into_iter().find(|verb| group.find_subcommand(verb).is_some());
    if let Some(verb) = verb.filter(|_| matches!(typed.as_str(), "create" | "add")) {
        let tip = format!("use '{verb}', which also replaces one of the same name");
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

#[cfg(test)]
mod tests {
    use cli_base::args::Format;

    use super::*;
    use crate::cli::Cli;

    /// The real names of the commands in a line, and its output format.
    fn read(line: &str) -> (String, Option<Format>) {
        let root = Cli::full_command().try_get_matches_from(line.split(' ')).unwrap();
        let (mut matches, mut names) = (&root, Vec::new());
        while let Some((name, inner)) = matches.subcommand() {
            names.push(name);
            matches = inner;
        }
        (names.join(" "), matches.try_get_one("format").ok().flatten().copied())
    }

    #[test]
    fn accepts_what_people_type() {
        for (line, command, format) in [
            ("muster agents ls", "agents list", Format::Table),
            ("muster agents ls --json", "agents list", Format::Json),
            ("muster agents list -o yaml", "agents list", Format::Yaml),
            ("muster rollouts ls --json", "rollouts list", Format::Json),
            ("muster assignments list", "rollouts list", Format::Table),
            ("muster assignment ls", "rollouts list", Format::Table),
            ("muster rollout ls", "rollouts list", Format::Table),
            ("muster holds show project:shop", "holds show", Format::Table),
            ("muster host create web-1 --json", "hosts add", Format::Json),
            ("muster registry ls", "registries list", Format::Table),
            ("muster backups targets ls", "backups targets list", Format::Table),
            ("muster ls --json", "ps", Format::Json),
            ("muster status --json", "status", Format::Json),
        ] {
            assert_eq!(read(line), (command.to_owned(), Some(format)), "{line}");
        }
        assert_eq!(read("muster configs create -f base.yaml").0, "configs apply");
        assert_eq!(read("muster agent status").0, "agent status", "the host agent keeps its name");
        assert!(Cli::full_command().try_get_matches_from(["muster", "ps", "--json", "-o", "yaml"]).is_err());
    }

    #[test]
    fn a_command_of_another_tool_gets_a_tip() {
        for (group, guess, tip) in GUESSES {
            let mut words = ["muster", group, guess].map(String::from).to_vec();
            words.dedup();
            let root = Cli::full_command();
            let error = root.clone().try_get_matches_from(&words).unwrap_err();
            assert!(explain(error, &root, &words).to_string().contains(tip), "{guess}");
        }
    }

    #[test]
    fn create_never_stands_for_a_verb_that_overwrites() {
        let (root, words) = (Cli::full_command(), ["muster", "secrets", "create", "KEY"].map(String::from));
        let error = root.clone().try_get_matches_from(&words).unwrap_err();
        let text = explain(error, &root, &words).to_string();
        assert!(text.contains("use 'set', which also replaces"), "{text}");
    }
}
