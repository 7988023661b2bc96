//! Turns the scripts of a `package.json` into commands for production. The program is started directly, because a
//! package manager passes no signal on, and without what restarts it or reads a developer's `.env`.

use super::{Package, facts, source};
use crate::Command;
use crate::command::{is_assignment, quote, steps};
use crate::repo::Repo;

const MANAGERS: &[&str] = &["npm", "pnpm", "yarn", "bun"];
/// Bounds scripts that call each other.
const MAX_CALLS: usize = 30;
/// Programs that run a source file.
pub(super) const RUNTIMES: &[&str] = &["node", "tsx", "ts-node", "babel-node", "bun"];
/// Flags of runtimes that only help a developer.
const DEVELOPMENT_FLAGS: &[&str] =
    &["--watch", "--inspect", "--env-file", "--hot", "--respawn", "--clear", "--poll"];
/// Flags of watchers and process managers whose value is the next word.
const FLAGS_WITH_VALUE: &[&str] = &[
    "-w",
    "--watch",
    "-e",
    "--ext",
    "-i",
    "--ignore",
    "-d",
    "--delay",
    "--config",
    "--signal",
    "--name",
    "--env",
    "--instances",
    "--ignore-watch",
];

/// `drizzle-kit push` exits with 0 after an error, and after a question that nobody could answer.
const PUSH_CHECK: &str = "2>&1 | awk '1; /Changes applied|No changes detected/ { ok = 1 } END { exit !ok }'";

/// One command of a script. Its words are as the script has them, with their quotes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) assignments: Vec<String>,
    pub(super) words: Vec<String>,
    /// The script that it comes from, if that is a named one.
    pub(super) script: Option<String>,
}

/// Splits at spaces outside quotes.
fn words(text: &str) -> Vec<String> {
    let mut open_quote = None;
    let is_separator = |character: char| {
        match open_quote {
            Some(open) if open == character => open_quote = None,
            None if character == '\'' || character == '"' => open_quote = Some(character),
            _ => {}
        }
        open_quote.is_none() && character.is_whitespace()
    };
    text.split(is_separator).filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

fn unquoted(word: &str) -> &str {
    word.trim_matches(['\'', '"'])
}

impl Step {
    fn parse(text: &str) -> Self {
        let mut step = Self { words: words(text.trim_end_matches(['&', ';'])), ..Self::default() };
        while let Some(first) = step.words.first() {
            let second = step.words.get(1).map_or("", String::as_str);
            let skipped = match (first.as_str(), second) {
                (word, _) if is_assignment(word) => {
                    step.assignments.push(word.to_owned());
                    1
                }
                ("npx", "-y" | "--yes") | ("pnpm" | "yarn" | "npm", "exec") => 2,
                ("cross-env" | "env" | "exec" | "npx" | "bunx" | "--", _) => 1,
                // As in `set NODE_ENV=production`, for Windows.
                ("set" | "export", word) if is_assignment(word) => 1,
                ("dotenv" | "dotenvx" | "env-cmd", _) => {
                    match step.words.iter().position(|word| word == "--") {
                        Some(index) => index + 1,
                        None if ["-e", "-f"].contains(&second) => step.words.len().min(3),
                        None => 1,
                    }
                }
                _ => break,
            };
            step.words.drain(..skipped);
        }
        if let Some(first) = step.words.first_mut() {
            *first = first
                .trim_start_matches("./node_modules/.bin/")
                .trim_start_matches("node_modules/.bin/")
                .to_owned();
        }
        step.assignments.retain(|word| !word.starts_with("NODE_ENV=") && !word.starts_with("DEBUG="));
        step
    }

    pub(super) fn program(&self) -> &str {
        self.words.first().map_or("", String::as_str)
    }

    pub(super) fn has(&self, word: &str) -> bool {
        self.words.iter().any(|known| known == word)
    }

    /// The source file that it runs.
    pub(super) fn file(&self) -> Option<&str> {
        let mut files = self.words.iter().skip(1).map(|word| unquoted(word));
        files.rfind(|word| source::is_source(word)).map(|file| file.trim_start_matches("./"))
    }

    /// The script that a package manager is asked to run, and the arguments for it.
    fn called<'a>(&'a self, package: &Package) -> Option<(&'a str, &'a [String])> {
        let (program, mut rest) = self.words.split_first()?;
        let runs_scripts = MANAGERS.contains(&program.as_str()) || (program == "node" && self.has("--run"));
        if !runs_scripts {
            return None;
        }
        while ["run", "run-script", "--run", "-s", "--silent"].contains(&rest.first()?.as_str()) {
            rest = &rest[1..];
        }
        let (name, arguments) = rest.split_first()?;
        // npm takes flags before `--` for itself, and they can name another package.
        let is_for_manager = program == "npm"
            && arguments.first().is_some_and(|first| first.starts_with('-') && first != "--");
        (package.script(name).is_some() && !is_for_manager).then_some((name.as_str(), arguments))
    }

    fn text(&self) -> String {
        let export = (self.words.is_empty()).then(|| "export".to_owned());
        let check = (self.program() == "drizzle-kit" && self.has("push")).then(|| PUSH_CHECK.to_owned());
        let words = export.iter().chain(&self.assignments).chain(&self.words).chain(&check);
        words.cloned().collect::<Vec<_>>().join(" ")
    }
}

pub(super) struct Scripts<'a> {
    pub(super) repo: &'a Repo<'a>,
    pub(super) package: &'a Package,
}

/// Joins steps into one command.
pub(super) fn join(steps: &[Step]) -> Command {
    Command::parse(&steps.iter().map(Step::text).collect::<Vec<_>>().join(" && "))
}

impl Scripts<'_> {
    /// The steps of a shell line. A line that cannot be taken apart is one step of one word.
    pub(super) fn steps(&self, line: &str) -> Vec<Step> {
        let mut found = Vec::new();
        self.expand(line, &Step::default(), &mut 0, &mut found);
        found
    }

    pub(super) fn steps_of(&self, script: &str) -> Vec<Step> {
        self.steps(&format!("npm run {script}"))
    }

    pub(super) fn command(&self, line: &str) -> Command {
        join(&self.steps(line))
    }

    fn expand(&self, line: &str, caller: &Step, calls: &mut usize, found: &mut Vec<Step>) {
        // After `;`, a script goes on although a step has failed.
        let Some(texts) = steps(line).filter(|texts| !texts.iter().any(|text| text.ends_with(';'))) else {
            found.push(Step { words: vec![line.to_owned()], ..caller.clone() });
            return;
        };
        for text in texts {
            let mut step = Step::parse(text);
            step.assignments.splice(0..0, caller.assignments.iter().cloned());
            step.script.clone_from(&caller.script);
            let Some((name, arguments)) = step.called(self.package).filter(|_| *calls < MAX_CALLS) else {
                let is_empty = step.words.is_empty() && step.assignments.is_empty();
                found.extend((!is_empty).then(|| self.for_production(step)));
                continue;
            };
            *calls += 1;
            let inner = Step { script: Some(name.to_owned()), ..step.clone() };
            if let Some(before) = self.package.script(&format!("pre{name}")) {
                self.expand(before, &inner, calls, found);
            }
            let arguments = arguments.iter().map(String::as_str).filter(|word| *word != "--");
            let line: Vec<&str> = self.package.script(name).into_iter().chain(arguments).collect();
            self.expand(&line.join(" "), &inner, calls, found);
        }
    }

    fn for_production(&self, mut step: Step) -> Step {
        let second = step.words.get(1).map_or("", String::as_str);
        let replacement = match (step.program(), second) {
            ("nodemon" | "node-dev" | "supervisor" | "forever" | "ts-node-dev" | "tsnd", _) => {
                self.supervised(&step)
            }
            ("pm2" | "pm2-runtime", _) => self.pm2(&step),
            ("nest", "start") => Some(vec!["node".to_owned(), self.nest_entry()]),
            ("nx", "serve") => self.nx_entry().map(|entry| vec!["node".to_owned(), entry]),
            // As in `yarn prisma migrate deploy`.
            ("yarn" | "pnpm", tool) if self.package.has(tool) => Some(step.words[1..].to_vec()),
            _ => None,
        };
        step.words = replacement.unwrap_or(step.words);
        if RUNTIMES.contains(&step.program()) {
            step.words = without_development_flags(&step.words);
        }
        step
    }

    /// The command that runs a source file.
    pub(super) fn runner(&self, file: &str) -> Vec<String> {
        let is_typed = file.ends_with("ts") || file.ends_with(".tsx");
        let program: &[&str] = if self.package.has("@types/bun") || self.package.has("bun-types") {
            &["bun"]
        } else if is_typed && self.package.has("tsx") {
            &["tsx"]
        } else if is_typed && (self.package.has("ts-node") || self.package.has("ts-node-dev")) {
            &["ts-node", "--transpile-only"]
        } else {
            &["node"]
        };
        program.iter().map(|word| (*word).to_owned()).chain([quote(file)]).collect()
    }

    /// What a watcher or a process manager runs.
    fn supervised(&self, step: &Step) -> Option<Vec<String>> {
        let mut rest = step.words.iter().skip(1).map(|word| unquoted(word));
        let mut preloads = Vec::new();
        let mut file = None;
        while let Some(word) = rest.next() {
            match word {
                "--exec" | "-x" => return Some(rest.flat_map(words).chain(file.map(quote)).collect()),
                "-r" | "--require" => preloads.extend(["-r".to_owned(), quote(rest.next()?)]),
                _ if FLAGS_WITH_VALUE.contains(&word) => {
                    rest.next();
                }
                _ if word.starts_with('-') || word == "start" => {}
                _ => file = file.or(Some(word)),
            }
        }
        let settings = self.repo.json("nodemon.json").ok().flatten();
        let settings = settings.as_ref().unwrap_or(&self.package.json["nodemonConfig"]);
        if let Some(line) =
            settings["exec"].as_str().filter(|line| step.program() == "nodemon" && !line.contains('&'))
        {
            return Some(words(line).into_iter().chain(file.map(quote)).collect());
        }
        let mut command = self.runner(file.or(self.package.json["main"].as_str()).unwrap_or("index.js"));
        command.splice(1..1, preloads);
        Some(command)
    }

    fn pm2(&self, step: &Step) -> Option<Vec<String>> {
        let is_settings =
            |word: &&String| word.contains(".config.") || word.ends_with(".json") || word.ends_with("ml");
        let Some(file) = step.words.iter().find(is_settings) else { return self.supervised(step) };
        let text = self.repo.source(unquoted(file))?;
        let (_, rest) = ["script\"", "script:", "script :"].iter().find_map(|key| text.split_once(key))?;
        let value = rest.trim_start_matches([':', ' ']).split([',', '\n', '}']).next()?;
        let script = unquoted(value.trim());
        (!MANAGERS.contains(&script)).then(|| self.runner(script))
    }

    fn nest_entry(&self) -> String {
        let settings = self.repo.json("nest-cli.json").ok().flatten().unwrap_or_default();
        let directory = settings["root"].as_str().map(|root| format!("{root}/")).unwrap_or_default();
        quote(&format!("dist/{directory}{}", settings["entryFile"].as_str().unwrap_or("main")))
    }

    fn nx_entry(&self) -> Option<String> {
        let project = self.repo.json("project.json").ok()??;
        let options = &project["targets"]["build"]["options"];
        let is_for_node = options["platform"] == "node" || options["target"] == "node";
        is_for_node.then_some(quote(&format!("{}/main.js", options["outputPath"].as_str()?)))
    }
}

fn without_development_flags(words: &[String]) -> Vec<String> {
    let mut kept: Vec<String> = Vec::new();
    let mut rest = words.iter();
    while let Some(word) = rest.next() {
        if ["--env-file", "--watch-path"].contains(&word.as_str()) {
            rest.next();
            continue;
        }
        let is_subcommand = kept.len() == 1 && ["watch", "run"].contains(&word.as_str());
        if !is_subcommand && !DEVELOPMENT_FLAGS.iter().any(|flag| word.starts_with(flag)) {
            kept.push(word.clone());
        }
    }
    kept
}

/// Whether a step compiles the app.
pub(super) fn is_build(step: &Step) -> bool {
    step.script.as_deref().is_some_and(|name| name.starts_with("build") || name == "compile")
        || facts::COMPILERS.contains(&step.program())
        || (step.program() == "nest" && step.has("build"))
        || (step.program() == "prisma" && step.has("generate"))
        || (MANAGERS.contains(&step.program()) && (step.has("install") || step.has("ci")))
}

/// Whether a step changes the database's schema.
pub(super) fn is_migration(step: &Step) -> bool {
    step.words.iter().any(|word| word.contains("migrat") && !word.contains(' '))
        || (["prisma", "drizzle-kit"].contains(&step.program()) && step.has("push"))
}
