//! Reads from a Dockerfile what a generated Compose file needs: the port that its last stage serves, its volumes, and
//! whether it has a health check. Base images are not read, and invalid instructions are left to the builder to report.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::interpolate::Interpolator;
use super::{Fallback, Lookup, shell};

/// Limits on what is remembered, because each stage can start as a copy of another.
const MAX_STAGES: usize = 256;
const MAX_ENTRIES: usize = 256;
const MAX_VALUE_BYTES: usize = 1024;
/// Among several ports, these are preferred, in this order.
const HTTP_PORTS: [u16; 7] = [80, 8080, 3000, 8000, 5000, 4000, 8888];
/// SSH, mail, DNS, TLS, databases, brokers and debuggers, which must not be published by accident.
const OTHER_PORTS: &[u16] = &[
    21, 22, 25, 53, 110, 143, 389, 443, 465, 587, 636, 993, 995, 1025, 1110, 1883, 2019, 2222, 2345, 2525,
    3306, 4222, 5005, 5432, 5672, 5678, 5858, 6379, 6881, 8443, 8883, 9092, 9229, 9443, 11211, 27017, 50051,
];

/// What a Dockerfile says about its image.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Dockerfile {
    /// The TCP port that most likely serves HTTP.
    pub port: Option<u16>,
    /// Every TCP port that it exposes.
    pub exposed: BTreeSet<u16>,
    /// The mount points of its `VOLUME` instructions.
    pub volumes: BTreeSet<String>,
    /// Whether it has a `HEALTHCHECK`, which may be `NONE`.
    pub has_health_check: bool,
    /// The argument of its last `USER`.
    pub user: Option<String>,
}

#[derive(Clone, Default)]
struct Stage {
    image: String,
    args: BTreeMap<String, String>,
    env: BTreeMap<String, String>,
    volumes: BTreeSet<String>,
    ports: Vec<u16>,
    /// The ports that its command listens on, and that its health check connects to.
    command_port: Option<u16>,
    health_port: Option<u16>,
    has_health_check: bool,
    user: Option<String>,
}

impl Dockerfile {
    pub fn parse(text: &str) -> Self {
        let (mut stage, mut name) = (Stage::default(), None);
        let (mut global_args, mut named) = (None, BTreeMap::new());
        let mut stages = 0;
        for instruction in instructions(text) {
            let (keyword, rest) = instruction.split_once(char::is_whitespace).unwrap_or((&instruction, ""));
            match keyword.to_ascii_uppercase().as_str() {
                "FROM" if stages == MAX_STAGES => return Self::default(),
                "FROM" => {
                    stages += 1;
                    let args = &*global_args.get_or_insert_with(|| stage.args.clone());
                    named.extend(name.map(|name| (name, std::mem::take(&mut stage))));
                    let mut words = rest.split_whitespace().filter(|word| !word.starts_with("--"));
                    let image = expand(words.next().unwrap_or_default(), args).to_ascii_lowercase();
                    name = words.nth(1).map(str::to_ascii_lowercase);
                    stage = named.get(&image).cloned().unwrap_or_else(|| Stage { image, ..Stage::default() });
                }
                "ARG" => stage.declare_args(rest, global_args.as_ref()),
                "ENV" => stage.set_env(rest),
                "EXPOSE" => stage.expose(rest),
                "USER" => stage.user = stage.words(rest).into_iter().next(),
                "VOLUME" => stage.declare_volumes(rest),
                "HEALTHCHECK" => {
                    stage.has_health_check = true;
                    stage.health_port = stage.port_after(&["localhost:", "127.0.0.1:"], rest);
                }
                "CMD" | "ENTRYPOINT" => {
                    let port = stage.port_after(&["0.0.0.0:", "[::]:", "--bind :", "--port "], rest);
                    stage.command_port = port.or(stage.command_port);
                }
                _ => {}
            }
        }
        Self {
            port: stage.port(),
            exposed: stage.ports.into_iter().collect(),
            volumes: stage.volumes,
            has_health_check: stage.has_health_check,
            user: stage.user,
        }
    }
}

impl Stage {
    /// The words of an instruction, with their variables expanded.
    fn words(&self, text: &str) -> Vec<String> {
        let words = shell::words(text).map(|(words, _)| words).unwrap_or_default();
        words.iter().take(MAX_ENTRIES).map(|word| expand(word, &Fallback(&self.env, &self.args))).collect()
    }

    fn declare_args(&mut self, text: &str, global: Option<&BTreeMap<String, String>>) {
        for word in self.words(text) {
            let inherited = || Some((word.as_str(), global?.get(&word)?.as_str()));
            if let Some((name, value)) = word.split_once('=').or_else(inherited) {
                remember(&mut self.args, name, value);
            }
        }
    }

    fn set_env(&mut self, text: &str) {
        match self.words(text).as_slice() {
            [name, value @ ..] if !name.contains('=') => remember(&mut self.env, name, &value.join(" ")),
            pairs => {
                for (name, value) in pairs.iter().filter_map(|pair| pair.split_once('=')) {
                    remember(&mut self.env, name, value);
                }
            }
        }
    }

    fn declare_volumes(&mut self, text: &str) {
        let paths = match serde_json::from_str::<Vec<String>>(text) {
            Ok(paths) => paths
                .iter()
                .take(MAX_ENTRIES)
                .map(|path| expand(path, &Fallback(&self.env, &self.args)))
                .collect(),
            Err(_) => self.words(text),
        };
        let valid = paths
            .iter()
            .map(|path| path.trim_end_matches('/'))
            .filter(|path| path.starts_with('/') && !path.contains(':'));
        self.volumes.extend(valid.take(MAX_ENTRIES.saturating_sub(self.volumes.len())).map(str::to_owned));
    }

    fn expose(&mut self, text: &str) {
        let words = self.words(text).join(" ").to_ascii_lowercase();
        // A word is PORT, FIRST-LAST or the obsolete HOST:PORT, with an optional protocol.
        let ports = words.split_whitespace().filter_map(|word| {
            let (ports, protocol) = word.split_once('/').unwrap_or((word, "tcp"));
            let port: u16 = ports.rsplit(':').next()?.split('-').next()?.parse().ok()?;
            (protocol == "tcp" && port != 0).then_some(port)
        });
        self.ports.extend(ports);
        self.ports.truncate(MAX_ENTRIES);
    }

    /// The port that follows one of `markers` in a command of either form.
    fn port_after(&self, markers: &[&str], command: &str) -> Option<u16> {
        let command = self.words(&command.replace(['"', '\'', ',', '='], " ")).join(" ");
        let tails = markers.iter().flat_map(|marker| command.split(*marker).skip(1));
        let digits = tails.filter_map(|tail| tail.split(|letter: char| !letter.is_ascii_digit()).next());
        digits.filter_map(|text| text.parse().ok()).find(|port| *port != 0 && !OTHER_PORTS.contains(port))
    }

    fn port(&self) -> Option<u16> {
        let configured =
            self.env.get("PORT").and_then(|text| text.parse::<u16>().ok()).filter(|port| *port != 0);
        let exposed: Vec<u16> =
            self.ports.iter().copied().filter(|port| !OTHER_PORTS.contains(port)).collect();
        [self.command_port, configured, self.health_port]
            .into_iter()
            .flatten()
            .find(|port| exposed.is_empty() || exposed.contains(port))
            .or_else(|| HTTP_PORTS.into_iter().find(|port| exposed.contains(port)))
            .or_else(|| exposed.iter().copied().find(|port| (8000..=9000).contains(port)))
            .or_else(|| exposed.first().copied())
            .or_else(|| port_of_web_server(&self.image))
    }
}

/// The names that `ARG` declares, in any stage or before the first.
pub fn declared_arguments(text: &str) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for instruction in instructions(text) {
        let Some((keyword, rest)) = instruction.split_once(char::is_whitespace) else { continue };
        if !keyword.eq_ignore_ascii_case("ARG") {
            continue;
        }
        for word in shell::words(rest).map(|(words, _)| words).unwrap_or_default() {
            names.extend(word.split('=').next().map(str::to_owned));
        }
    }
    names
}

/// The port of a stock web server. A Dockerfile that only adds files to one rarely repeats its `EXPOSE`.
pub fn port_of_web_server(image: &str) -> Option<u16> {
    let name = image.split('@').next()?.rsplit('/').next()?;
    match name.split_once(':').unwrap_or((name, "")) {
        ("nginx" | "httpd" | "caddy", _) => Some(80),
        ("php", tag) if tag.contains("apache") => Some(80),
        ("nginx-unprivileged" | "tomcat" | "jetty", _) => Some(8080),
        _ => None,
    }
}

fn remember(values: &mut BTreeMap<String, String>, name: &str, value: &str) {
    if values.len() < MAX_ENTRIES || values.contains_key(name) {
        values.insert(name.to_owned(), value.to_owned());
    }
}

/// Dockerfiles write variables as Compose does. A word that is invalid or too long is empty.
fn expand(word: &str, env: &dyn Lookup) -> String {
    Interpolator { env, unset: BTreeSet::new(), budget: MAX_VALUE_BYTES }.expand(word).unwrap_or_default()
}

/// The instructions, each on one line, without comments and the bodies of here-documents.
fn instructions(text: &str) -> Vec<String> {
    // BuildKit skips a byte order mark, and a request may have one.
    let text = text.trim_start_matches('\u{feff}');
    let directives = text.lines().map_while(|line| line.trim().strip_prefix('#')?.split_once('='));
    let mut escapes = directives.filter(|(name, _)| name.trim().eq_ignore_ascii_case("escape"));
    let escape = if escapes.any(|(_, value)| value.trim() == "`") { '`' } else { '\\' };
    let (mut all, mut current, mut delimiters) = (Vec::new(), String::new(), VecDeque::<String>::new());
    for line in text.lines().map(str::trim_end) {
        if let Some(delimiter) = delimiters.front() {
            if line.trim_start_matches('\t') == delimiter {
                delimiters.pop_front();
            }
        } else if !line.is_empty() && !line.trim_start().starts_with('#') {
            current.push_str(line.strip_suffix(escape).unwrap_or(line));
            if !line.ends_with(escape) {
                delimiters = here_documents(&current);
                all.push(std::mem::take(&mut current).trim().to_owned());
            }
        }
    }
    all.push(current.trim().to_owned());
    all
}

/// The delimiters of the here-documents that an instruction opens.
fn here_documents(instruction: &str) -> VecDeque<String> {
    let mut words = instruction.split_whitespace();
    let keyword = words.next().unwrap_or_default().to_ascii_uppercase();
    let (mut delimiters, mut quote) = (VecDeque::new(), None);
    for word in words.filter(|_| matches!(keyword.as_str(), "RUN" | "COPY" | "ADD")) {
        let name = word.trim_start_matches(|character: char| character.is_ascii_digit()).strip_prefix("<<");
        let name = name.map(|name| name.trim_start_matches('-').trim_matches(['"', '\'']));
        let name = name.filter(|name| {
            quote.is_none() && name.starts_with(|first: char| first.is_alphabetic() || first == '_')
        });
        delimiters.extend(name.map(str::to_owned));
        for mark in word.chars().filter(|character| matches!(character, '"' | '\'')) {
            quote = if quote == Some(mark) { None } else { quote.or(Some(mark)) };
        }
    }
    delimiters
}
