//! Writes a Dockerfile in the syntax that Docker 20.10 has built in. Every method quotes its arguments, so text from a
//! repository can neither add an instruction nor expand a variable.

use serde_json::json;

use crate::Command;
use crate::proposal::is_variable_name;

/// The user and group that an image runs as.
pub const USER: &str = "1000:1000";
/// The id of an optional build secret with the project's variables, as lines of `NAME='value'` for a shell.
pub const VARIABLES_SECRET: &str = "variables";
/// Where the app's files are.
pub(crate) const APP: &str = "/app";
/// Variables with these prefixes are compiled into what browsers download.
const PUBLIC_PREFIXES: &[&str] = &[
    "NEXT_PUBLIC_",
    "VITE_",
    "PUBLIC_",
    "REACT_APP_",
    "NUXT_PUBLIC_",
    "GATSBY_",
    "VUE_APP_",
    "NG_APP_",
    "EXPO_PUBLIC_",
];

#[derive(Debug, Clone, Default)]
pub(crate) struct Dockerfile {
    text: String,
    pub(crate) arguments: Vec<String>,
    pub(crate) reads_variables: bool,
}

pub(crate) fn is_public(variable: &str) -> bool {
    PUBLIC_PREFIXES.iter().any(|prefix| variable.starts_with(prefix))
}

impl Dockerfile {
    fn line(&mut self, line: &str) -> &mut Self {
        self.text.push_str(line);
        self.text.push('\n');
        self
    }

    /// Starts a stage, from an image or an earlier stage.
    pub(crate) fn stage(&mut self, image: &str, name: &'static str) -> &mut Self {
        if !self.text.is_empty() {
            self.line("");
        }
        self.line(&format!("FROM {} AS {name}", token(image)))
    }

    pub(crate) fn comment(&mut self, text: &'static str) -> &mut Self {
        self.line(&format!("# {text}"))
    }

    pub(crate) fn workdir(&mut self, path: &str) -> &mut Self {
        self.line(&format!("WORKDIR {}", word(path)))
    }

    pub(crate) fn env(&mut self, name: &str, value: &str) -> &mut Self {
        if is_variable_name(name) { self.line(&format!("ENV {name}={}", word(value))) } else { self }
    }

    pub(crate) fn prepend_path(&mut self, directory: &str) -> &mut Self {
        self.line(&format!("ENV PATH={}:$PATH", word(directory)))
    }

    /// Declares a build argument, which the later `RUN`s of this stage have in their environment.
    pub(crate) fn arg(&mut self, name: &str) -> &mut Self {
        if !is_variable_name(name) {
            return self;
        }
        if !self.arguments.iter().any(|known| known == name) {
            self.arguments.push(name.to_owned());
        }
        self.line(&format!("ARG {name}"))
    }

    /// Copies from the context, for [`USER`] to own. `*` in a source is a wildcard.
    pub(crate) fn copy<S: AsRef<str>>(&mut self, sources: &[S], destination: &str) -> &mut Self {
        self.line(&format!("COPY --chown={USER} {}", paths(sources, destination)))
    }

    /// Copies from a stage, for [`USER`] to own.
    pub(crate) fn copy_from(&mut self, stage: &'static str, source: &str, destination: &str) -> &mut Self {
        self.line(&format!("COPY --from={stage} --chown={USER} {}", paths(&[source], destination)))
    }

    pub(crate) fn run(&mut self, command: &Command) -> &mut Self {
        self.run_cached(&[], command)
    }

    /// Runs a command with directories that outlast the build, and are not part of the image.
    pub(crate) fn run_cached(&mut self, caches: &[&str], command: &Command) -> &mut Self {
        self.line(&format!("RUN {}{}", cache_mounts(caches), exec_form(&command.0)))
    }

    /// Like [`Self::run_cached`], with the project's variables in the environment. They stay out of the image, and a
    /// change to them does not repeat the step.
    pub(crate) fn run_with_variables(&mut self, caches: &[&str], command: &Command) -> &mut Self {
        self.reads_variables = true;
        let file = format!("/run/secrets/{VARIABLES_SECRET}");
        let script = format!("set -a; [ ! -s {file} ] || . {file}; exec \"$@\"");
        let mut words = Command::new(["sh", "-c", &script, "sh"]).0;
        words.extend(command.0.iter().cloned());
        let mounts = cache_mounts(caches);
        self.line(&format!("RUN --mount=type=secret,id={VARIABLES_SECRET} {mounts}{}", exec_form(&words)))
    }

    /// Installs Debian packages, if there are any.
    pub(crate) fn apt_install(&mut self, packages: &[&'static str]) -> &mut Self {
        if packages.is_empty() {
            return self;
        }
        let install = format!("apt-get install -y --no-install-recommends {}", packages.join(" "));
        self.line(&format!("RUN apt-get update && {install} && rm -rf /var/lib/apt/lists/*"))
    }

    /// Writes a small file into an existing directory. Each of its lines is a line of the Dockerfile, for people to read.
    pub(crate) fn write_file(&mut self, path: &str, text: &str) -> &mut Self {
        let lines: String = text.lines().map(|line| format!(", \\\n  {}", json!(line))).collect();
        let script = json!("printf '%s\\n' \"$@\" > \"$0\"");
        self.line(&format!("RUN [\"sh\", \"-c\", {script}, {}{lines}]", json!(path)))
    }

    pub(crate) fn entrypoint(&mut self, command: &Command) -> &mut Self {
        self.line(&format!("ENTRYPOINT {}", exec_form(&command.0)))
    }

    pub(crate) fn stop_signal(&mut self, signal: &'static str) -> &mut Self {
        self.line(&format!("STOPSIGNAL {signal}"))
    }

    /// Ends the last stage. Docker gives a new volume the owner of its directory in the image.
    pub(crate) fn finish(mut self, directories: &[&str], port: Option<u16>, command: &Command) -> String {
        if !directories.is_empty() {
            let script = format!("mkdir -p \"$@\" && chown {USER} \"$@\"");
            self.run(&Command::new(["sh", "-c", &script, "sh"].iter().chain(directories).copied()));
        }
        if let Some(port) = port {
            self.line(&format!("ENV PORT={port}")).line(&format!("EXPOSE {port}"));
        }
        self.line(&format!("USER {USER}")).line(&format!("CMD {}", exec_form(&command.0)));
        self.text
    }
}

fn is_plain(character: char) -> bool {
    character.is_ascii_alphanumeric() || "/._-:@+".contains(character)
}

/// For places where Docker has no quoting.
fn token(text: &str) -> String {
    text.replace(|character| !is_plain(character), "_")
}

/// One word of an instruction that expands variables. No such word can hold a control character.
fn word(text: &str) -> String {
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    format!("\"{}\"", escape(text, &['"', '\\', '$']))
}

fn escape(text: &str, special: &[char]) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        if special.contains(&character) {
            escaped.push('\\');
        }
        escaped.push(if character.is_control() { ' ' } else { character });
    }
    escaped
}

/// The arguments of `COPY`, which removes quotes and expands variables in its JSON form too.
fn paths<S: AsRef<str>>(sources: &[S], destination: &str) -> String {
    let mut paths: Vec<String> = sources.iter().map(|source| source.as_ref().replace('[', "[[]")).collect();
    paths.push(destination.to_owned());
    let is_bare = |path: &String| {
        !path.is_empty() && !path.starts_with('-') && path.chars().all(|c| is_plain(c) || c == '*')
    };
    if paths.iter().all(is_bare) {
        return paths.join(" ");
    }
    exec_form(&paths.iter().map(|path| escape(path, &['"', '\'', '\\', '$'])).collect::<Vec<_>>())
}

fn exec_form(words: &[String]) -> String {
    format!("[{}]", words.iter().map(|word| json!(word).to_string()).collect::<Vec<_>>().join(", "))
}

fn cache_mounts(caches: &[&str]) -> String {
    caches.iter().map(|path| format!("--mount=type=cache,target={},sharing=locked ", token(path))).collect()
}
