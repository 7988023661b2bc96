//! Reads a database server's options from its container's command, which may be a script for `sh -c`.

use std::path::Path;

use model::shell::quote;

use crate::ContainerSpec;

pub(super) fn arguments(container: &ContainerSpec) -> impl Iterator<Item = &str> {
    container.entrypoint.iter().chain(&container.command).flatten().map(String::as_str)
}

pub(super) fn words(container: &ContainerSpec) -> impl Iterator<Item = &str> {
    arguments(container).flat_map(|argument| argument.split([' ', '\n', '=']))
}

/// Shell assignments of the options that the engines' scripts need to connect.
pub(super) fn script_variables(container: &ContainerSpec) -> String {
    let port = shell_value(container, "--port").unwrap_or_default();
    let password = shell_value(container, "--requirepass").unwrap_or_default();
    let is_config = |word: &&str| Path::new(word).extension().is_some_and(|extension| extension == "conf");
    let config = words(container).find(is_config).map(quote).unwrap_or_default();
    format!("port={port}\npassword={password}\nconfig={config}\n")
}

/// The value of an option, as a shell word.
fn shell_value(container: &ContainerSpec, option: &str) -> Option<String> {
    let mut arguments = arguments(container);
    while let Some(argument) = arguments.next() {
        if argument == option {
            return arguments.next().map(quote);
        }
        let Some((before, after)) = argument.split_once(option) else { continue };
        let Some(value) = after.strip_prefix([' ', '=']) else { continue };
        if before.is_empty() {
            return Some(quote(value.trim_matches(['"', '\''])));
        }
        // In a script for `sh -c`, the word is already shell code, such as `"$(cat /run/secrets/redis)"`.
        if let Some(word) = shell_word(value.trim_start()) {
            return Some(word.to_owned());
        }
    }
    None
}

/// The first word of a script, unless a quote or a parenthesis stays open.
fn shell_word(text: &str) -> Option<&str> {
    let mut open = Vec::new();
    let mut characters = text.char_indices();
    while let Some((index, character)) = characters.next() {
        match (open.last(), character) {
            (Some('\''), '\'') | (Some('"'), '"') | (Some('`'), '`') | (Some('('), ')') => {
                open.pop();
            }
            (Some('\''), _) => {}
            (_, '\\') => {
                characters.next()?;
            }
            (Some('"'), '(') if text[..index].ends_with('$') => open.push('('),
            (Some('"'), _) => {}
            (_, '\'' | '"' | '`' | '(') => open.push(character),
            (None, ' ' | '\t' | '\n' | ';' | '&' | '|' | '<' | '>' | ')') => return Some(&text[..index]),
            _ => {}
        }
    }
    open.is_empty().then_some(text)
}
