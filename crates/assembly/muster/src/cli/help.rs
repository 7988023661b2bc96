//! The top-level help: commands in groups, and examples. clap has no headings for subcommands.

use clap::Command;

/// A heading and its commands. The short help describes only the first group.
const GROUPS: [(&str, &str); 6] = [
    ("Everyday commands", "login status agents configs assignments deploy diff ps logs exec services hosts"),
    ("Fleet", "packages connections labels views tokens certificates supervisor"),
    (
        "Hosts",
        "init adopt port-forward projects sources deployments rehearsals builds jobs volumes trash domains \
         ingress telemetry secrets images registries mesh agent",
    ),
    ("Access", "logout whoami context passwd users api-tokens sso totp ci-rules audit"),
    ("Server", "server dev cluster backup restore doctor alerts holds webhooks admin uninstall bench"),
    ("Other", "completion version"),
];

const EXAMPLES: [(&str, &str); 5] = [
    ("muster dev", "Try Muster locally"),
    ("muster login https://muster.example.org:5050", "Connect to a server"),
    ("muster agents list -l env=prod", "List agents by selector"),
    ("muster hosts add web-1", "Print a join command"),
    ("muster deploy -f compose.yaml", "Deploy a project"),
];

/// Installs the grouped help template. Without `lists_all`, most commands are only named.
pub(super) fn grouped(command: Command, lists_all: bool) -> Command {
    let (header, literal) = (command.get_styles().get_header(), command.get_styles().get_literal());
    let mut template = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    let (described, named) = GROUPS.split_at(if lists_all { GROUPS.len() } else { 1 });
    for (group, names) in described {
        template += &format!("\n{header}{group}:{header:#}\n");
        for name in names.split(' ') {
            let about =
                command.find_subcommand(name).and_then(Command::get_about).cloned().unwrap_or_default();
            template += &format!("  {literal}{name:12}{literal:#} {about}\n");
        }
    }
    if !lists_all {
        template += &format!("\n{header}More commands, described by muster --help:{header:#}\n");
    }
    for (group, names) in named {
        let lines: Vec<_> = Vec::from_iter(names.split(' ')).chunks(8).map(|line| line.join(", ")).collect();
        template += &format!("  {group:12} {}\n", lines.join(&format!(",\n{:15}", "")));
    }
    template += &format!("\n{header}Options:{header:#}\n{{options}}\n\n{header}Examples:{header:#}\n");
    template.extend(EXAMPLES.map(|(line, purpose)| format!("  {line:45} # {purpose}\n")));
    command.help_template(template)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;

    #[test]
    fn every_command_is_in_one_group_and_every_example_parses() {
        let command = Cli::full_command();
        let mut all: Vec<&str> = command.get_subcommands().map(Command::get_name).collect();
        let mut listed: Vec<_> = GROUPS.iter().flat_map(|(_, names)| names.split(' ')).collect();
        all.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, all);
        for (line, _) in EXAMPLES {
            command.clone().try_get_matches_from(line.split(' ')).unwrap();
        }
    }
}
