//! The stages of a JavaScript image. `install` has only what the package manager reads, so that a source edit installs
//! nothing. `build` adds the sources, and `packages` is `install` without the packages for development.

use std::collections::BTreeSet;

use super::manager::{self, Manager};
use super::migration::PRISMA_CONFIGS;
use super::script::{self, Scripts, Step};
use super::{Package, Project, facts, in_image, package, source};
use crate::command::quote;
use crate::dockerfile::{APP, Dockerfile, is_public};
use crate::env_example;
use crate::repo::{Repo, join, split};
use crate::{Command, Stop};

const PRELOAD: &str = "/etc/preload.cjs";
/// The scripts that an installation runs.
const LIFECYCLE: &[&str] = &["preinstall", "install", "postinstall", "prepublish", "prepare"];
/// Where a server keeps a web app that has its own packages.
const FRONT_ENDS: &[&str] = &["client", "frontend", "web", "ui"];
/// The settings that can hold a registry's credentials, and words that mark those.
const REGISTRY_SETTINGS: &[&str] = &[".npmrc", ".yarnrc", ".yarnrc.yml", "bunfig.toml"];
const CREDENTIAL_WORDS: &[&str] = &["auth", "token", "password"];
/// Deletes the manifests' own lifecycle scripts, which need the sources, and the demands for exact versions of tools.
const WITHOUT_SCRIPTS: &str =
    "delete p.engines; delete p.devEngines; for (const name of names) if (p.scripts) delete p.scripts[name];";
const WITHOUT_DEVELOPMENT: &str =
    "for (const name in p.devDependencies) if (!names.includes(name)) delete p.devDependencies[name];";

/// Changes manifests, each of which is `p` in the JavaScript statements `change`.
fn edit_manifests<'a>(change: &str, names: impl IntoIterator<Item = &'a str>, files: &[String]) -> Command {
    let program = format!(
        "const [list, ...files] = process.argv.slice(1), names = list.split(' '); for (const file of files) {{ \
         const p = require(file); {change} fs.writeFileSync(file, JSON.stringify(p)); }}"
    );
    let names = names.into_iter().collect::<Vec<_>>().join(" ");
    Command::new(["node", "-e", &program, "--", &names].into_iter().chain(files.iter().map(String::as_str)))
}

/// Copies files of one directory of the context to the same place in the image.
fn copy_files(dockerfile: &mut Dockerfile, directory: &str, names: &[&str]) {
    let paths: Vec<String> = names.iter().filter_map(|name| join(directory, name)).collect();
    dockerfile.copy(&paths, &format!("{}/", in_image(directory)));
}

fn manifest_files(repo: &Repo<'_>, manager: &Manager) -> Vec<&'static str> {
    let settings = manager::SETTINGS.iter().copied().filter(|file| repo.has(file));
    [package::FILE].into_iter().chain(manager.lock).chain(settings).collect()
}

fn has_credentials(settings: &str) -> bool {
    let settings = settings.to_ascii_lowercase();
    let mut authorities = settings.split("://").skip(1).filter_map(|rest| rest.split(['/', '\n']).next());
    CREDENTIAL_WORDS.iter().any(|word| settings.contains(word)) || authorities.any(|text| text.contains('@'))
}

impl Project {
    /// The paths in the image of the settings with a registry's credentials, which only an installation needs.
    pub(super) fn credential_files(&self, repo: &Repo<'_>) -> BTreeSet<String> {
        let root = self.repo_of(repo, "");
        let front_ends = FRONT_ENDS.iter().filter_map(|directory| join(&self.member, directory));
        let mut files = BTreeSet::new();
        for directory in self.all_packages().map(|(directory, _)| directory.to_owned()).chain(front_ends) {
            for path in REGISTRY_SETTINGS.iter().filter_map(|name| join(&directory, name)) {
                if root.has(&path) && root.source(&path).is_none_or(|text| has_credentials(&text)) {
                    files.insert(in_image(&path));
                }
            }
        }
        files
    }

    /// For a stage that the image copies from. In the image's own stage, a layer would keep the files.
    fn remove_credentials(&self, repo: &Repo<'_>, dockerfile: &mut Dockerfile) {
        let files = self.credential_files(repo);
        if !files.is_empty() {
            dockerfile.run(&Command::new(["rm", "-f"].into_iter().chain(files.iter().map(String::as_str))));
        }
    }

    fn all_packages(&self) -> impl Iterator<Item = (&str, &Package)> {
        let members = self.workspace.members.iter().map(|(directory, package)| (directory.as_str(), package));
        [("", &self.workspace.root)].into_iter().chain(members)
    }

    fn manifests(&self) -> Vec<String> {
        self.all_packages()
            .map(|(directory, _)| format!("{}/{}", in_image(directory), package::FILE))
            .collect()
    }

    fn slim_image(&self) -> String {
        format!("node:{}-slim", self.node)
    }

    fn add_programs_to_path(&self, dockerfile: &mut Dockerfile) {
        let used = self.packages().into_iter().map(|(directory, _)| directory);
        for directory in [""].into_iter().chain(used.filter(|directory| !directory.is_empty())) {
            dockerfile.prepend_path(&format!("{}/node_modules/.bin", in_image(directory)));
        }
    }

    /// Prisma's engines link to OpenSSL.
    fn system_packages(&self) -> &'static [&'static str] {
        let uses_prisma =
            self.packages().iter().any(|(_, package)| package.has("prisma") || package.has("@prisma/client"));
        if uses_prisma { &["openssl", "ca-certificates"] } else { &[] }
    }

    /// Whether an installation compiles modules or clones repositories.
    fn needs_toolchain(&self) -> bool {
        self.all_packages().flat_map(|(_, package)| package.dependencies()).any(|(name, range)| {
            let is_repository = range.starts_with("git") || (range.contains('/') && !range.contains(':'));
            facts::NATIVE.contains(&name) || is_repository
        })
    }

    /// The stages `install` and `build`, up to the build's own command.
    pub(crate) fn install(&self, repo: &Repo<'_>) -> Result<Dockerfile, Stop> {
        let root = self.repo_of(repo, "");
        let mut dockerfile = Dockerfile::default();
        if self.needs_toolchain() {
            // With this, node-gyp takes the image's headers instead of downloading them.
            dockerfile
                .stage(&format!("node:{}", self.node), "install")
                .env("npm_config_nodedir", "/usr/local");
        } else {
            dockerfile.stage(&self.slim_image(), "install").apt_install(self.system_packages());
        }
        self.manager.set_up(&mut dockerfile);
        dockerfile.workdir(APP);
        self.add_programs_to_path(&mut dockerfile);
        copy_files(&mut dockerfile, "", &manifest_files(&root, &self.manager));
        for (directory, _) in &self.workspace.members {
            copy_files(&mut dockerfile, directory, &[package::FILE]);
        }
        for path in self.local_inputs(&root) {
            dockerfile.copy(&[&path], &in_image(&path));
        }
        let has_scripts = |package: &Package| LIFECYCLE.iter().any(|name| package.script(name).is_some());
        let has_demands =
            |package: &Package| package.json["engines"].is_object() || package.json["devEngines"].is_object();
        if self.all_packages().any(|(_, package)| has_scripts(package) || has_demands(package)) {
            dockerfile.run(&edit_manifests(WITHOUT_SCRIPTS, LIFECYCLE.iter().copied(), &self.manifests()));
        }
        self.run_manager(&root, &mut dockerfile, &self.manager.install());
        dockerfile.stage("install", "build");
        for (directory, _, manager) in self.front_ends(repo) {
            let directory = join(&self.member, directory).unwrap_or_default();
            if manager.program() != self.manager.program() {
                manager.set_up(&mut dockerfile);
            }
            copy_files(
                &mut dockerfile,
                &directory,
                &manifest_files(&self.repo_of(repo, &directory), &manager),
            );
            dockerfile.workdir(&in_image(&directory)).run_cached(&[manager.cache()], &manager.install());
        }
        dockerfile.copy(&["."], APP).workdir(&self.workdir());
        for name in public_variables(repo)? {
            dockerfile.arg(&name);
        }
        for command in self.preparation(repo) {
            dockerfile.run_with_variables(&[], &command);
        }
        Ok(dockerfile)
    }

    /// Runs the package manager, with the variables if its settings refer to one, such as a registry's token.
    fn run_manager(&self, root: &Repo<'_>, dockerfile: &mut Dockerfile, command: &Command) {
        let caches = [self.manager.cache()];
        if manager::SETTINGS.iter().filter_map(|file| root.source(file)).any(|text| text.contains("${")) {
            dockerfile.run_with_variables(&caches, command);
        } else {
            dockerfile.run_cached(&caches, command);
        }
        if self.workspace.root.has("patch-package") && root.has_directory("patches") {
            dockerfile.run(&Command::new(["patch-package"]));
        }
    }

    /// Patches, plugins, and dependencies that are paths.
    fn local_inputs(&self, root: &Repo<'_>) -> BTreeSet<String> {
        let mut paths: BTreeSet<String> =
            manager::SETTING_DIRECTORIES.iter().map(|path| (*path).to_owned()).collect();
        for (directory, package) in self.all_packages() {
            let local = package
                .dependencies()
                .filter_map(|(_, range)| range.strip_prefix("file:").or(range.strip_prefix("link:")));
            paths.extend(local.filter_map(|path| join(directory, path)));
        }
        paths.retain(|path| root.has(path) || root.has_directory(path));
        paths
    }

    /// Web apps inside a server's directory that it serves or builds, and that are not in its workspace.
    fn front_ends(&self, repo: &Repo<'_>) -> Vec<(&'static str, Package, Manager)> {
        let scripts = self.package.json["scripts"].to_string();
        let read = |directory: &'static str| {
            let inner = repo.at(directory)?;
            let package = Package::read(&inner).ok()?.filter(|package| package.script("build").is_some())?;
            let path = join(&self.member, directory)?;
            let is_member = self.workspace.members.iter().any(|(member, _)| *member == path);
            let is_served = || {
                self.sources(repo)
                    .paths(|path| path.split('/').next() == Some(directory))
                    .into_values()
                    .any(|file| !file.starts_with(directory))
            };
            let manager = Manager::read(&inner, &package, &self.node);
            (!is_member && (scripts.contains(directory) || is_served()))
                .then_some((directory, package, manager))
        };
        FRONT_ENDS.iter().copied().filter_map(read).collect()
    }

    /// What runs between the installation and the app's own build.
    pub(super) fn preparation(&self, repo: &Repo<'_>) -> Vec<Command> {
        let mut commands = Vec::new();
        commands.extend(self.prisma(repo).map(|prisma| self.run_in(&prisma.directory, prisma.generate())));
        for (directory, package) in self.packages() {
            let is_needed = |name: &&str| {
                package.script(name).is_some_and(|script| {
                    let is_done = ["patch-package", "prisma generate"].contains(&script);
                    !is_done && !facts::HOOK_TOOLS.iter().any(|tool| script.contains(tool))
                })
            };
            let build = (directory != self.member).then_some("build");
            for name in ["postinstall", "prepare"].into_iter().chain(build).filter(is_needed) {
                let inner = self.repo_of(repo, directory);
                commands.extend(
                    self.build_script(&inner, package, name).map(|command| self.run_in(directory, command)),
                );
            }
        }
        let own_build =
            self.build_script_name().and_then(|name| self.package.script(name)).unwrap_or_default();
        for (directory, _, manager) in
            self.front_ends(repo).into_iter().filter(|(directory, ..)| !own_build.contains(directory))
        {
            let directory = join(&self.member, directory).unwrap_or_default();
            commands.push(self.run_in(&directory, Command::new([manager.program(), "run", "build"])));
        }
        commands
    }

    fn build_script_name(&self) -> Option<&'static str> {
        ["heroku-postbuild", "build"].into_iter().find(|name| self.package.script(name).is_some())
    }

    /// Runs a script, without its migrations: a build cannot reach the database, and the job runs them.
    fn build_script(&self, repo: &Repo<'_>, package: &Package, name: &str) -> Option<Command> {
        let steps = Scripts { repo, package }.steps_of(name);
        let migrates = |step: &Step| {
            script::is_migration(step)
                && !["cp", "mkdir", "copyfiles", "cpy"].contains(&step.program())
                && !facts::COMPILERS.contains(&step.program())
        };
        if !steps.iter().any(migrates) {
            return Some(self.run_script(name));
        }
        let rest: Vec<Step> = steps.into_iter().filter(|step| !migrates(step)).collect();
        (!rest.is_empty()).then(|| script::join(&rest))
    }

    pub(super) fn build_command(&self, repo: &Repo<'_>, fallback: Option<Command>) -> Option<Command> {
        let given = repo.options.build_command.as_deref().map(Command::parse);
        given.or_else(|| self.build_script(repo, &self.package, self.build_script_name()?)).or(fallback)
    }

    /// Adds the build's command: the option's, else the build script, else `fallback`.
    pub(crate) fn build(
        &self,
        repo: &Repo<'_>,
        dockerfile: &mut Dockerfile,
        caches: &[&str],
        fallback: Option<Command>,
    ) {
        if let Some(command) = self.build_command(repo, fallback) {
            dockerfile.run_with_variables(caches, &command);
        }
        self.remove_credentials(repo, dockerfile);
    }

    /// Starts the image's stage, with Node and none of the app.
    pub(crate) fn runtime(&self, dockerfile: &mut Dockerfile) {
        dockerfile.stage(&self.slim_image(), "app").apt_install(self.system_packages());
        // A variable of the container would replace one of the image.
        let script = format!("export NODE_OPTIONS=\"--require {PRELOAD} $NODE_OPTIONS\"; exec \"$@\"");
        dockerfile
            .write_file(PRELOAD, include_str!("preload.cjs"))
            .entrypoint(&Command::new(["sh", "-c", &script, "sh"]));
        dockerfile.env("NODE_ENV", "production").workdir(&self.workdir());
    }

    /// Adds the image's stage, with the packages for production and what the build has left. `unused` has
    /// patterns of packages that only the build loads.
    pub(crate) fn runtime_with_packages(
        &self,
        repo: &Repo<'_>,
        dockerfile: &mut Dockerfile,
        unused: &[&str],
    ) {
        self.export_build(repo, dockerfile);
        self.packages_and_runtime(repo, dockerfile, &[], unused);
        dockerfile.copy_from("build", "/output", APP);
    }

    /// Copies the build's files without the packages, which is much faster than deleting those.
    pub(super) fn export_build(&self, repo: &Repo<'_>, dockerfile: &mut Dockerfile) {
        let front_ends =
            self.front_ends(repo).into_iter().filter_map(|(directory, ..)| join(&self.member, directory));
        let directories = self.all_packages().map(|(directory, _)| directory.to_owned()).chain(front_ends);
        let paths = directories.filter_map(|directory| join(&directory, "node_modules"));
        let excluded: Vec<String> = paths.map(|path| quote(&format!("--exclude=./{path}"))).collect();
        dockerfile.run(&Command::shell(&format!(
            "mkdir /output && tar -C {APP} {} -cf - . | tar -C /output -xf -",
            excluded.join(" ")
        )));
    }

    /// Adds the stage `packages`, and the image's stage with those. `commands` run in it, like the Procfile's.
    pub(super) fn packages_and_runtime(
        &self,
        repo: &Repo<'_>,
        dockerfile: &mut Dockerfile,
        commands: &[&Command],
        unused: &[&str],
    ) {
        let programs = self.run_time_words(repo, commands);
        let kept = self.kept_packages(repo, &programs);
        dockerfile.stage("install", "packages");
        let mut development = self.all_packages().flat_map(|(_, package)| package.development_dependencies());
        if development.any(|name| !kept.contains(name)) {
            dockerfile.run(&edit_manifests(WITHOUT_DEVELOPMENT, kept, &self.manifests()));
            self.run_manager(&self.repo_of(repo, ""), dockerfile, &self.manager.prune());
        }
        for pattern in unused {
            let path = format!("*/node_modules/{pattern}");
            dockerfile
                .run(&Command::new(["find", APP, "-path", &path, "-prune", "-exec", "rm", "-rf", "{}", "+"]));
        }
        if let Some(prisma) = self.prisma(repo).filter(|prisma| prisma.is_in_packages) {
            let schemas = split(&prisma.schema).0;
            let inputs = [if schemas.is_empty() { &prisma.schema } else { schemas }];
            let config = self.repo_of(repo, &prisma.directory).first(PRISMA_CONFIGS);
            for path in inputs.into_iter().chain(config).filter_map(|path| join(&prisma.directory, path)) {
                dockerfile.copy(&[&path], &in_image(&path));
            }
            dockerfile.workdir(&in_image(&prisma.directory)).run(&prisma.generate());
        }
        self.remove_credentials(repo, dockerfile);
        self.runtime(dockerfile);
        if programs.contains(self.manager.program()) {
            self.manager.set_up(dockerfile);
        }
        if programs.contains("bun") && self.manager.program() != "bun" {
            manager::install_globally(dockerfile, "bun@1");
        }
        self.add_programs_to_path(dockerfile);
        dockerfile.copy_from("packages", APP, APP);
    }

    /// The words of every command that runs from the image.
    fn run_time_words(&self, repo: &Repo<'_>, commands: &[&Command]) -> BTreeSet<String> {
        let lines =
            self.procfile.workers.values().chain(&self.procfile.web).chain(&repo.options.start_command);
        let declared =
            lines.map(|line| self.command(repo, line)).chain(self.migration(repo).map(|job| job.command));
        let words =
            declared.chain(commands.iter().map(|command| (*command).clone())).flat_map(|command| command.0);
        let split =
            |word: String| word.split([' ', '=', '\'', '"', '/']).map(str::to_owned).collect::<Vec<_>>();
        words.flat_map(split).collect()
    }

    /// The packages for development that a command runs or that the code names.
    fn kept_packages(&self, repo: &Repo<'_>, programs: &BTreeSet<String>) -> BTreeSet<&str> {
        let mut wanted: BTreeSet<&str> = programs.iter().map(String::as_str).collect();
        wanted.extend(["patch-package", "prisma", "@prisma/client"]);
        // Next.js compiles this file at each start.
        wanted.extend(repo.has("next.config.ts").then_some("typescript"));
        wanted.extend(programs.contains("ts-node").then_some("ts-node-dev"));
        let tools = facts::TOOL_PACKAGES.iter().filter(|(program, _)| programs.contains(*program));
        wanted.extend(tools.flat_map(|(_, packages)| packages.iter().copied()));
        for (_, line) in self.sources(repo).lines().filter(|(_, line)| !line.starts_with("import type ")) {
            for literal in source::literals(line) {
                let names = if literal.starts_with('@') { 2 } else { 1 };
                wanted.insert(
                    literal.match_indices('/').nth(names - 1).map_or(literal, |(end, _)| &literal[..end]),
                );
            }
        }
        let is_wanted = |name: &&str| {
            wanted.contains(name) || name.find('/').is_some_and(|end| wanted.contains(&name[..=end]))
        };
        self.all_packages()
            .flat_map(|(_, package)| package.development_dependencies())
            .filter(is_wanted)
            .collect()
    }
}

fn public_variables(repo: &Repo<'_>) -> Result<BTreeSet<String>, Stop> {
    let mut names = repo.options.variables.clone();
    names.extend(
        env_example::read(repo)?.into_iter().flat_map(|example| example.entries).map(|setting| setting.name),
    );
    names.retain(|name| is_public(name));
    Ok(names)
}
