//! Reads settings from a JavaScript or TypeScript configuration file without running it. It understands object literals,
//! constants, and conditions on the environment of a production build. Anything else is [`Setting::Computed`].

mod tokens;

use tokens::{Token, tokenize};

use crate::repo::Repo;

const EXTENSIONS: &[&str] = &["js", "mjs", "ts", "mts", "cjs", "cts"];
/// Settings in deeper brackets are not read.
const MAX_NESTING: usize = 16;
/// How many constants and operators are followed for one setting.
const MAX_STEPS: usize = 8;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Setting {
    Unset,
    Text(String),
    Flag(bool),
    Computed,
}

impl Setting {
    pub(crate) fn text(self) -> Option<String> {
        if let Self::Text(text) = self { Some(text) } else { None }
    }

    pub(crate) fn is(&self, wanted: &str) -> bool {
        matches!(self, Self::Text(text) if text == wanted)
    }

    fn is_truthy(&self) -> Option<bool> {
        match self {
            Self::Unset => Some(false),
            Self::Text(text) => Some(!text.is_empty()),
            Self::Flag(flag) => Some(*flag),
            Self::Computed => None,
        }
    }
}

pub(crate) struct Config {
    /// The first file's path from the tree's root, or the usual one if there is none.
    pub(crate) file: String,
    tokens: Vec<Token>,
    /// Text with the name of every variable that the build may have.
    variables: String,
}

impl Config {
    /// Reads files such as `vite.config`, with any extension, as one.
    pub(crate) fn read(repo: &Repo<'_>, stems: &[&str]) -> Self {
        let existing = |stem: &&str| {
            EXTENSIONS.iter().map(|extension| format!("{stem}.{extension}")).find(|file| repo.has(file))
        };
        let files: Vec<String> = stems.iter().filter_map(existing).collect();
        let usual = format!("{}.js", stems.first().unwrap_or(&"config"));
        let sources = files.iter().filter_map(|file| repo.source(file));

        let manifest = repo.json("package.json").ok().flatten().unwrap_or_default();
        let build = repo.options.build_command.as_deref().or(manifest["scripts"]["build"].as_str());
        let names = repo.options.variables.iter().map(String::as_str);
        Self {
            file: repo.path(files.first().unwrap_or(&usual)),
            tokens: sources.flat_map(|source| tokenize(&source)).collect(),
            variables: names.chain(build).collect::<Vec<_>>().join(" "),
        }
    }

    /// Whether the file names a package, or one of its modules.
    pub(crate) fn imports(&self, package: &str) -> bool {
        let prefix = format!("{package}/");
        self.tokens
            .iter()
            .any(|token| matches!(token, Token::Text(text) if text == package || text.starts_with(&prefix)))
    }

    /// The first value that is set at a path of keys, such as `build.outDir`. A leading `*` stands for any outer keys.
    pub(crate) fn get(&self, path: &str) -> Setting {
        let (is_anywhere, path) = path.strip_prefix("*.").map_or((false, path), |rest| (true, rest));
        let wanted: Vec<&str> = path.split('.').collect();
        // Each open bracket, with the key whose value is being read in it.
        let mut open: Vec<(&Token, Option<&str>)> = Vec::new();
        for (index, token) in self.tokens.iter().enumerate() {
            match token.nesting() {
                1 => open.push((token, None)),
                -1 => drop(open.pop()),
                _ => {}
            }
            let Some((bracket, key)) = open.last_mut() else { continue };
            if token.is(",") {
                *key = None;
            }
            let Some((name, value)) = self.property(index).filter(|_| bracket.is("{")) else { continue };
            *key = Some(name);
            if open.len() > MAX_NESTING {
                continue;
            }
            let keys: Vec<&str> = open.iter().filter_map(|(_, key)| *key).collect();
            if keys == wanted || (is_anywhere && keys.ends_with(&wanted)) {
                match self.evaluate(expression(value), MAX_STEPS) {
                    Setting::Unset => {}
                    setting => return setting,
                }
            }
        }
        Setting::Unset
    }

    /// The key at this index, and the tokens from its value on.
    fn property(&self, index: usize) -> Option<(&str, &[Token])> {
        let [before, Token::Word(key) | Token::Text(key), after, rest @ ..] =
            self.tokens.get(index.checked_sub(1)?..)?
        else {
            return None;
        };
        if !before.is("{") && !before.is(",") {
            return None;
        }
        if after.is(":") {
            return Some((key, rest));
        }
        // The shorthand for `key: key`.
        (after.is(",") || after.is("}")).then(|| (key.as_str(), &self.tokens[index..=index]))
    }

    fn evaluate(&self, tokens: &[Token], steps: usize) -> Setting {
        let Some(steps) = steps.checked_sub(1) else { return Setting::Computed };
        let evaluate = |tokens: &[Token]| self.evaluate(tokens, steps);
        if let Some((condition, branches)) = split(tokens, &["?"]) {
            return match (evaluate(condition).is_truthy(), split(branches, &[":"])) {
                (Some(true), Some((then, _))) => evaluate(then),
                (Some(false), Some((_, otherwise))) => evaluate(otherwise),
                _ => Setting::Computed,
            };
        }
        if let Some((first, second)) = split(tokens, &["||", "??"]) {
            let first = evaluate(first);
            return if first.is_truthy() == Some(false) { evaluate(second) } else { first };
        }
        for (operators, if_equal) in [(["===", "=="], true), (["!==", "!="], false)] {
            let Some((left, right)) = split(tokens, &operators) else { continue };
            return match (evaluate(left), evaluate(right)) {
                (Setting::Computed, _) | (_, Setting::Computed) => Setting::Computed,
                (left, right) => Setting::Flag((left == right) == if_equal),
            };
        }
        match tokens {
            [Token::Text(text)] => Setting::Text(text.clone()),
            [Token::Word(name)] => self.variable(name, steps),
            [not, rest @ ..] if not.is("!") => {
                evaluate(rest).is_truthy().map_or(Setting::Computed, |flag| Setting::Flag(!flag))
            }
            [Token::Word(function), open, arguments @ .., _] if open.is("(") => {
                joined_path(function, arguments).map_or(Setting::Computed, Setting::Text)
            }
            _ => Setting::Computed,
        }
    }

    fn variable(&self, name: &str, steps: usize) -> Setting {
        let declaration = [Token::Word("const".into()), Token::Word(name.into()), Token::Symbol("=".into())];
        if let Some(index) = self.tokens.windows(3).position(|tokens| tokens == declaration) {
            return self.evaluate(expression(&self.tokens[index + 3..]), steps);
        }
        match (name, name.strip_prefix("process.env.")) {
            ("true" | "false", _) => Setting::Flag(name == "true"),
            ("undefined" | "null", _) => Setting::Unset,
            // Vite passes `mode` and `command` to a configuration that is a function.
            ("mode", _) | (_, Some("NODE_ENV")) => Setting::Text("production".into()),
            ("command", _) => Setting::Text("build".into()),
            (_, Some(variable)) if !self.variables.split([' ', '=']).any(|known| known == variable) => {
                Setting::Unset
            }
            _ => Setting::Computed,
        }
    }
}

/// The expression at the start of `tokens`, without a type assertion.
fn expression(tokens: &[Token]) -> &[Token] {
    let mut depth = 0;
    let mut follows_operand = false;
    for (index, token) in tokens.iter().enumerate() {
        // Two operands in a row are two statements without a semicolon, or `as` and its type.
        let is_next_statement = follows_operand && matches!(token, Token::Word(_));
        if depth == 0 && (token.is(",") || token.is(";") || token.nesting() < 0 || is_next_statement) {
            return &tokens[..index];
        }
        depth += token.nesting();
        follows_operand = !matches!(token, Token::Symbol(_)) || token.nesting() < 0;
    }
    tokens
}

/// Splits at the first of these operators outside brackets.
fn split<'t>(tokens: &'t [Token], operators: &[&str]) -> Option<(&'t [Token], &'t [Token])> {
    let mut depth = 0;
    let index = tokens.iter().position(|token| {
        depth += token.nesting();
        depth == 0 && operators.iter().any(|operator| token.is(operator))
    })?;
    Some((&tokens[..index], &tokens[index + 1..]))
}

/// The relative path of a call such as `path.resolve(__dirname, 'client')`.
fn joined_path(function: &str, arguments: &[Token]) -> Option<String> {
    if !matches!(function.trim_start_matches("path."), "resolve" | "join") {
        return None;
    }
    let mut parts = Vec::new();
    for argument in arguments.iter().filter(|token| !token.is(",")) {
        match argument {
            Token::Text(part) => parts.push(part.as_str()),
            Token::Word(name) if name.ends_with("dirname") => {}
            _ => return None,
        }
    }
    Some(parts.join("/"))
}

#[cfg(test)]
mod tests;
