//! Hints from JavaScript and TypeScript sources: variables, ports, paths and imports. They are searched as text.

use std::collections::BTreeMap;

use crate::env_example::Use;
use crate::hints::written;
use crate::repo::{Repo, join, split};

const MAX_FILES: usize = 400;
const MAX_PATHS: usize = 10;
const MAX_DEPTH: usize = 6;
/// Longer lines are generated code.
const MAX_LINE: usize = 400;
const EXTENSIONS: &[&str] = &["js", "mjs", "cjs", "ts", "mts", "cts", "jsx", "tsx"];
const NOT_SOURCES: &[&str] =
    &["dist", "build", "out", "public", "static", "assets", "scripts", "cypress", "__mocks__"];
/// The tools whose `*.config.*` file is read while the app or its migration runs.
const RUN_TIME_CONFIGS: &[&str] = &["drizzle", "prisma", "next", "mikro-orm"];
const ENVALID: &[&str] = &["str(", "num(", "bool(", "port(", "url(", "host(", "email(", "json("];

/// The paths and texts of files, without their comment lines.
pub(super) struct Sources(Vec<(String, String)>);

pub(super) fn is_source(name: &str) -> bool {
    name.rsplit_once('.').is_some_and(|(_, extension)| EXTENSIONS.contains(&extension))
}

fn is_run(path: &str) -> bool {
    let (directory, name) = split(path);
    if [".test.", ".spec.", ".d.ts", ".min.", ".stories.", ".setup."].iter().any(|part| name.contains(part)) {
        return false;
    }
    if let Some((tool, _)) = name.split_once(".config.").filter(|_| directory.is_empty()) {
        return RUN_TIME_CONFIGS.contains(&tool);
    }
    !name.starts_with(['.'])
        && !name.starts_with("test.")
        && !NOT_SOURCES.contains(&path.split('/').next().unwrap_or_default())
}

/// The string literals of a line.
pub(super) fn literals(line: &str) -> Vec<&str> {
    let mut found = Vec::new();
    let mut rest = line;
    while let Some(start) = rest.find(['\'', '"', '`']) {
        let Some((literal, after)) = rest[start + 1..].split_once(&rest[start..=start]) else { break };
        found.push(literal);
        rest = after;
    }
    found
}

/// Splits the name or the number off the start of a text.
pub(super) fn identifier(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len()))
}

fn is_upper_case(name: &str) -> bool {
    name.len() > 1 && name.starts_with(|c: char| c.is_ascii_uppercase()) && name == name.to_ascii_uppercase()
}

/// How a schema of Zod, Joi or envalid treats a variable. `rule` follows the variable's name and colon.
fn schema_use(rule: &str) -> Option<Use> {
    let has = |words: &[&str]| words.iter().any(|word| rule.contains(word));
    let is_required = if rule.starts_with("z.") || rule.starts_with("z\n") {
        !has(&["optional", "nullish", ".catch("])
    } else if rule.starts_with("Joi") || rule.starts_with("joi") {
        has(&[".required("]) && !has(&[".when("])
    } else {
        ENVALID.iter().any(|validator| rule.starts_with(validator)).then_some(true)?
    };
    Some(match (has(&[".default(", "default:"]), is_required) {
        (true, _) => Use::WithDefault,
        (false, true) => Use::Required,
        (false, false) => Use::Plain,
    })
}

/// The variables of a file's schema.
fn schema(text: &str) -> Vec<(&str, Use)> {
    let lines: Vec<&str> = text.lines().collect();
    let indent = |line: &str| line.len() - line.trim_start().len();
    let mut found = Vec::new();
    for (index, line) in lines.iter().enumerate() {
        let (name, rest) = identifier(line.trim_start());
        let Some(rule) = rest.strip_prefix(':').filter(|_| is_upper_case(name)) else { continue };
        let continues = |next: &&&str| {
            indent(next) > indent(line)
                || (indent(next) == indent(line) && next.trim_start().starts_with('}'))
        };
        let following = lines[index + 1..].iter().take(20).take_while(continues).copied();
        let rule = [rule.trim()].into_iter().chain(following).collect::<Vec<_>>().join("\n");
        found.extend(schema_use(&rule).map(|usage| (name, usage)));
    }
    found
}

/// The variables that a file reads one by one.
fn reads(text: &str) -> Vec<(&str, Use)> {
    let mut found = Vec::new();
    for marker in ["process.env.", "process.env[", "Bun.env.", ".get(", ".get<string>(", ".getOrThrow("] {
        for (index, _) in text.match_indices(marker) {
            let (name, rest) = identifier(text[index + marker.len()..].trim_start_matches(['\'', '"']));
            let before = text[..index].rsplit('\n').next().unwrap_or_default();
            if !is_upper_case(name) || (marker.starts_with('.') && !before.to_lowercase().contains("config"))
            {
                continue;
            }
            let rest = rest.trim_start_matches(['\'', '"', ']', ' ']);
            // Only a check outside any function is sure to run at the start.
            let ends_app =
                || rest.lines().take(3).any(|line| line.contains("throw ") || line.contains("process.exit"));
            let usage = if rest.starts_with("||") || rest.starts_with("??") {
                Use::WithDefault
            } else if before == "if (!" && rest.starts_with(')') && ends_app() {
                Use::Required
            } else {
                Use::Plain
            };
            found.push((name, usage));
        }
    }
    // As in `const { PORT, DB_HOST } = process.env`.
    for (index, _) in text.match_indices("} = process.env") {
        for item in text[..index].rsplit('{').next().unwrap_or_default().split(',') {
            let (name, rest) = identifier(item.trim());
            let usage = if rest.contains('=') { Use::WithDefault } else { Use::Plain };
            found.extend(is_upper_case(name).then_some((name, usage)));
        }
    }
    found
}

/// Where a server takes its port from.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Port {
    Fixed(u16),
    Variable(String),
}

/// Evaluates an expression as far as the constants of its file allow.
fn port_of(expression: &str, text: &str, depth: u8) -> Option<Port> {
    if let Some((_, rest)) = expression.split_once("env.") {
        return Some(Port::Variable(identifier(rest).0.to_owned()));
    }
    let (name, rest) = identifier(expression.trim_start_matches([' ', '\'', '"']));
    if let Ok(port) = name.parse::<std::num::NonZeroU16>() {
        return Some(Port::Fixed(port.get()));
    }
    if name.is_empty() || rest.starts_with(['.', '(']) {
        return None;
    }
    let value = text.lines().find_map(|line| {
        let (keyword, definition) = line.trim_start().trim_start_matches("export ").split_once(' ')?;
        let (defined, rest) = identifier(definition);
        (["const", "let", "var"].contains(&keyword) && defined == name).then_some(rest.split_once('=')?.1)
    })?;
    port_of(value, text, depth.checked_sub(1)?)
}

fn listen_port(text: &str) -> Option<Port> {
    let calls = [".listen(", "serve("].into_iter().flat_map(|call| text.split(call).skip(1));
    calls.take(20).find_map(|arguments| {
        let arguments = arguments.trim_start();
        let expression = match arguments.strip_prefix('{') {
            Some(fields) => {
                let fields = fields.split('}').next()?.split(',').map(str::trim);
                let field = fields.into_iter().find(|field| identifier(field).0 == "port")?;
                field.strip_prefix("port:").unwrap_or(field)
            }
            None => arguments.split([',', ')', '\n']).next()?,
        };
        port_of(expression, text, 3)
    })
}

impl Sources {
    pub(super) fn read(repo: &Repo<'_>) -> Self {
        let mut paths = repo.find("", MAX_DEPTH, is_source);
        // The script that Express's generator writes.
        paths.insert(0, "bin/www".to_owned());
        let is_code = |line: &&str| {
            line.len() <= MAX_LINE
                && !["//", "/*", "* "].iter().any(|start| line.trim_start().starts_with(start))
        };
        let read = |path: String| {
            let text = repo.source(&path)?.lines().filter(is_code).collect::<Vec<_>>().join("\n");
            Some((path, text))
        };
        Self(paths.into_iter().filter(|path| is_run(path)).take(MAX_FILES).filter_map(read).collect())
    }

    pub(super) fn contain(&self, text: &str) -> bool {
        self.0.iter().any(|(_, source)| source.contains(text))
    }

    /// The data files that the code writes, each with its source file.
    pub(super) fn written(&self) -> BTreeMap<String, &str> {
        let each = self.0.iter().map(|(path, text)| (path.as_str(), written::files(text)));
        each.flat_map(|(source, files)| files.into_iter().map(move |file| (file, source))).collect()
    }

    /// Each line with the path of its file.
    pub(super) fn lines(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().flat_map(|(path, text)| text.lines().map(move |line| (path.as_str(), line)))
    }

    /// The first file that starts a server.
    pub(super) fn listener(&self) -> Option<&str> {
        let listens = |text: &str| {
            [".listen(", "Bun.serve(", " serve(", "\nserve("].iter().any(|call| text.contains(call))
        };
        self.0.iter().find(|(_, text)| listens(text)).map(|(path, _)| path.as_str())
    }

    /// The port and the file that sets it. The file `entry` is asked first.
    pub(super) fn port(&self, entry: &str) -> Option<(Port, &str)> {
        let files = self.0.iter().filter(|(path, _)| path == entry).chain(&self.0);
        files.into_iter().find_map(|(path, text)| Some((listen_port(text)?, path.as_str())))
    }

    /// How each variable is used, and where.
    pub(super) fn variables(&self) -> BTreeMap<&str, (Use, &str)> {
        let mut uses: BTreeMap<&str, (Use, &str)> = BTreeMap::new();
        for (path, text) in &self.0 {
            for (name, usage) in reads(text) {
                let known = uses.entry(name).or_insert((usage, path));
                if usage > known.0 {
                    *known = (usage, path);
                }
            }
        }
        // A schema knows better than a single use.
        let validates = |text: &str| {
            ["process.env", "createEnv", "validationSchema"].iter().any(|sign| text.contains(sign))
        };
        for (path, text) in self.0.iter().filter(|(_, text)| validates(text)) {
            uses.extend(schema(text).into_iter().map(|(name, usage)| (name, (usage, path.as_str()))));
        }
        uses
    }

    /// The paths that the code names and that are `wanted`, from the package's directory, each with its file.
    pub(super) fn paths(&self, wanted: impl Fn(&str) -> bool) -> BTreeMap<String, &str> {
        let mut found = BTreeMap::new();
        for (file, line) in self.lines() {
            if ["import ", "require(", " from "].iter().any(|word| line.contains(word)) {
                continue;
            }
            let anchor = ["__dirname", "import.meta.dirname", "process.cwd()"]
                .into_iter()
                .find(|anchor| line.contains(anchor));
            let candidates = match anchor.and_then(|anchor| line.split_once(anchor)) {
                Some((_, rest)) => {
                    let base = if anchor == Some("process.cwd()") { "" } else { split(file).0 };
                    let names = literals(rest.split(')').next().unwrap_or_default()).join("/");
                    vec![join(base, names.trim_start_matches('/'))]
                }
                None if line.contains("join(") => vec![join("", &literals(line).join("/"))],
                None => literals(line)
                    .into_iter()
                    .map(|path| join("", path.trim_start_matches("file:").trim_start_matches("sqlite:")))
                    .collect(),
            };
            let is_plain =
                |path: &String| path.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
            for path in candidates.into_iter().flatten().filter(is_plain).filter(|path| wanted(path)) {
                if found.len() < MAX_PATHS {
                    found.entry(path).or_insert(file);
                }
            }
        }
        found
    }
}
