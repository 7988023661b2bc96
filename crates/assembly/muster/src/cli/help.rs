//! The top-level help: one screen of everyday commands, and `muster help all`. clap has no headings for subcommands.

use clap::Command;

/// A heading, its everyday commands, and the others.
const GROUPS: [(&str, &str, &str); 4] = [
    (
        "Start here",
        "dev login status approve rollback open",
        "logout whoami context passwd completion version",
    ),
    (
        "Apps",
        "deploy ps logs exec restart scale env domains backups hosts",
        "init diff adopt projects services deployments sources previews rehearsals builds jobs port-forward secrets \
         volumes trash ingress telemetry images registries mesh agent",
    ),
    (
        "Collectors",
        "agents configs rollouts usage",
        "packages connections labels views tokens certificates attestation supervisor",
    ),
    (
        "Server",
        "server users alerts",
        "api-tokens sso totp ci-rules audit holds webhooks cluster backup restore recover doctor admin uninstall bench",
    ),
];

/// Installs the help that lists the everyday commands.
pub(super) fn everyday(command: Command) -> Command {
    let header = command.get_styles().get_header();
    let mut template = "{usage-heading} {usage}\n".to_owned();
    for (group, names, _) in GROUPS {
        template += &format!("{header}{group}:{header:#}\n");
        template.extend(names.split(' ').map(|name| line(&command, name, 8) + "\n"));
    }
    command.help_template(
        template + "\nExamples: muster COMMAND --help. All commands and options: muster help all",
    )
}

/// Installs the help that lists every command under its own name.
pub(super) fn all(command: Command) -> Command {
    let header = command.get_styles().get_header();
    let mut template = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (group, everyday, others) in GROUPS {
        template += &format!("\n{header}{group}:{header:#}\n");
        let listed =
            everyday.split(' ').chain(others.split(' ')).filter_map(|name| command.find_subcommand(name));
        for inner in listed {
            template += &line(&command, inner.get_name(), 12);
            template.extend(inner.get_visible_aliases().map(|alias| format!(" [alias: {alias}]")));
            template.push('\n');
        }
    }
    template += &format!("\n{header}Options:{header:#}\n{{options}}");
    command.help_template(template)
}

fn line(root: &Command, name: &str, width: usize) -> String {
    let literal = root.get_styles().get_literal();
    let Some(command) = root.find_subcommand(name) else { return String::new() };
    let about = command.get_about().cloned().unwrap_or_default();
    format!("  {literal}{name:width$}{literal:#} {about}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;

    #[test]
    fn help_all_lists_every_command_once() {
        let text = all(Cli::full_command()).render_help().to_string();
        for name in Cli::full_command().get_subcommands().map(Command::get_name) {
            assert_eq!(text.matches(&format!("\n  {name} ")).count(), 1, "{name}");
        }
    }

    #[test]
    fn help_fits_one_screen_and_its_commands_have_examples() {
        let mut root = Cli::full_command();
        let text = root.render_long_help().to_string();
        assert!(text.lines().count() <= 30 && text.lines().all(|line| line.len() <= 80), "{text}");
        let names: Vec<_> = GROUPS.iter().flat_map(|(_, names, _)| names.split(' ')).collect();
        assert!(names.len() <= 25);
        for name in names {
            assert!(root.find_subcommand(name).unwrap().get_after_help().is_some(), "{name}");
        }
    }
}
