//! The package manager. npm installs the others, because Node 25 has no Corepack.

use super::{Package, version};
use crate::Command;
use crate::dockerfile::Dockerfile;
use crate::repo::Repo;
use crate::version::is_number;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Npm,
    Pnpm,
    Yarn,
    /// Yarn 2 and later.
    Berry,
    Bun,
}

/// If a repository has several, the first counts.
const LOCKS: &[(&str, Kind)] = &[
    ("pnpm-lock.yaml", Kind::Pnpm),
    ("bun.lock", Kind::Bun),
    ("bun.lockb", Kind::Bun),
    ("npm-shrinkwrap.json", Kind::Npm),
    ("package-lock.json", Kind::Npm),
    ("yarn.lock", Kind::Yarn),
];
/// What an installation reads, other than manifests and the lock file.
pub(super) const SETTINGS: &[&str] =
    &[".npmrc", ".yarnrc", ".yarnrc.yml", "pnpm-workspace.yaml", ".pnpmfile.cjs", "bunfig.toml"];
pub(super) const SETTING_DIRECTORIES: &[&str] =
    &["patches", ".yarn/releases", ".yarn/plugins", ".yarn/patches"];
const PNPM_STORE: &str = "/var/cache/pnpm";

pub(super) struct Manager {
    kind: Kind,
    version: String,
    pub(super) lock: Option<&'static str>,
}

impl Kind {
    fn program(self) -> &'static str {
        match self {
            Self::Npm => "npm",
            Self::Pnpm => "pnpm",
            Self::Yarn | Self::Berry => "yarn",
            Self::Bun => "bun",
        }
    }
}

/// The manager that the manifest names, and its version or range.
fn declared(package: &Package) -> Option<(Kind, &str)> {
    let engine = &package.json["devEngines"]["packageManager"];
    let (name, version) = match package.json["packageManager"].as_str() {
        Some(field) => field.split_once('@').unwrap_or((field, "")),
        None => (engine["name"].as_str()?, engine["version"].as_str().unwrap_or_default()),
    };
    let kind =
        [Kind::Npm, Kind::Pnpm, Kind::Yarn, Kind::Bun].into_iter().find(|kind| kind.program() == name)?;
    Some((kind, version.split('+').next().unwrap_or_default()))
}

/// The major versions that read a lock file, in order of preference.
fn versions(
    kind: Kind,
    repo: &Repo<'_>,
    package: &Package,
    lock: &str,
    node: &str,
) -> &'static [&'static str] {
    let field = |name: &str| {
        let value = lock.lines().take(20).find_map(|line| line.strip_prefix(name));
        value.unwrap_or_default().trim_matches([' ', '\'', '"'])
    };
    match kind {
        Kind::Npm | Kind::Bun => &["1"],
        Kind::Yarn | Kind::Berry if !lock.contains("\n__metadata:") && !repo.has(".yarnrc.yml") => &["1"],
        Kind::Yarn | Kind::Berry if ["4", "5", "6"].contains(&field("  version:")) => &["3"],
        Kind::Yarn | Kind::Berry => &["4"],
        Kind::Pnpm if field("lockfileVersion:").starts_with('5') => &["7"],
        Kind::Pnpm if field("lockfileVersion:").starts_with('6') || version::admits("<18", node) => &["8"],
        // pnpm 10 builds only the packages that its settings approve.
        Kind::Pnpm
            if repo.has("pnpm-workspace.yaml")
                || package.json["pnpm"]["onlyBuiltDependencies"].is_array() =>
        {
            &["10", "9", "11"]
        }
        Kind::Pnpm => &["9", "10", "11"],
    }
}

impl Manager {
    pub(super) fn read(repo: &Repo<'_>, package: &Package, node: &str) -> Self {
        let declared = declared(package);
        let mut locks = LOCKS.iter().filter(|(file, _)| repo.has(file));
        let lock = locks.find(|(_, kind)| declared.is_none_or(|(declared, _)| declared == *kind));
        let implied = if repo.has("pnpm-workspace.yaml") { Kind::Pnpm } else { Kind::Npm };
        let kind = declared.map(|(kind, _)| kind).or(lock.map(|(_, kind)| *kind)).unwrap_or(implied);
        let lock = lock.map(|(file, _)| *file);
        let range = declared.map(|(_, range)| range).or(package.json["engines"][kind.program()].as_str());
        let version = match declared {
            Some((_, exact)) if is_number(exact) => exact,
            _ => {
                let text = lock.filter(|_| kind != Kind::Npm).and_then(|file| repo.source(file));
                let known = versions(kind, repo, package, &text.unwrap_or_default(), node);
                let stored = repo.options.choices.versions.get(kind.program()).map(String::as_str);
                let mut candidates =
                    stored.filter(|stored| known.contains(stored)).into_iter().chain(known.iter().copied());
                let admitted = candidates.find(|version| version::admits(range.unwrap_or_default(), version));
                admitted.or(known.first().copied()).unwrap_or_default()
            }
        };
        let is_berry = kind == Kind::Yarn && version::admits(">=2", version);
        Self { kind: if is_berry { Kind::Berry } else { kind }, version: version.to_owned(), lock }
    }

    pub(super) fn program(&self) -> &'static str {
        self.kind.program()
    }

    /// Its entry in `Choices::versions`. npm's version follows from Node's.
    pub(super) fn choice(&self) -> Option<(String, String)> {
        (self.kind != Kind::Npm).then(|| (self.program().to_owned(), self.version.clone()))
    }

    pub(super) fn set_up(&self, dockerfile: &mut Dockerfile) {
        let (package, settings): (&str, &[(&str, &str)]) = match self.kind {
            Kind::Npm => return,
            // A build that adds a package must use the installation's store. pnpm 11 reads its own prefix only.
            Kind::Pnpm => (
                "pnpm",
                &[
                    ("pnpm_config_verify_deps_before_run", "false"),
                    ("npm_config_store_dir", PNPM_STORE),
                    ("pnpm_config_store_dir", PNPM_STORE),
                ],
            ),
            Kind::Yarn => ("yarn", &[("YARN_IGNORE_ENGINES", "true")]),
            Kind::Berry => (
                "@yarnpkg/cli-dist",
                &[("YARN_NODE_LINKER", "node-modules"), ("YARN_ENABLE_GLOBAL_CACHE", "true")],
            ),
            Kind::Bun => ("bun", &[]),
        };
        install_globally(dockerfile, &format!("{package}@{}", self.version));
        for (name, value) in settings {
            dockerfile.env(name, value);
        }
    }

    pub(super) fn cache(&self) -> &'static str {
        match self.kind {
            Kind::Npm => "/root/.npm",
            Kind::Pnpm => PNPM_STORE,
            Kind::Yarn => "/usr/local/share/.cache/yarn",
            Kind::Berry => "/root/.yarn/berry",
            Kind::Bun => "/root/.bun/install/cache",
        }
    }

    /// Installs all packages, exactly as the lock file has them. A `NODE_ENV` among the variables must not leave out
    /// those for development.
    pub(super) fn install(&self) -> Command {
        let is_locked = self.lock.is_some();
        Command::parse(&match (self.kind, is_locked) {
            (Kind::Npm, true) => "npm ci --include=dev --no-audit --no-fund".to_owned(),
            (Kind::Npm, false) => "npm install --include=dev --no-audit --no-fund".to_owned(),
            (Kind::Pnpm, true) => format!("pnpm install --frozen-lockfile --store-dir {PNPM_STORE}"),
            (Kind::Pnpm, false) => format!("pnpm install --store-dir {PNPM_STORE}"),
            (Kind::Yarn, true) => "yarn install --frozen-lockfile --production=false".to_owned(),
            (Kind::Yarn, false) => "yarn install --production=false".to_owned(),
            (Kind::Berry, true) => "yarn install --immutable".to_owned(),
            (Kind::Berry, false) => "yarn install --no-immutable".to_owned(),
            (Kind::Bun, true) => "bun install --frozen-lockfile".to_owned(),
            (Kind::Bun, false) => "bun install".to_owned(),
        })
    }

    /// Removes the packages that the manifests no longer list. The others keep their versions.
    pub(super) fn prune(&self) -> Command {
        // These two leave unused packages in place.
        let clear = "find . -name node_modules -prune -exec rm -rf {} +";
        match self.kind {
            Kind::Npm => Command::parse("npm prune --include=dev --no-audit --no-fund"),
            Kind::Pnpm => Command::shell(&format!(
                "{clear} && pnpm install --no-frozen-lockfile --prefer-offline --store-dir {PNPM_STORE}"
            )),
            Kind::Yarn => Command::parse("yarn install --prefer-offline --production=false"),
            Kind::Berry => Command::parse("yarn install --no-immutable"),
            Kind::Bun => Command::shell(&format!("{clear} && bun install")),
        }
    }
}

pub(super) fn install_globally(dockerfile: &mut Dockerfile, package: &str) {
    // Some images have Yarn already.
    let command = Command::new(["npm", "install", "--global", "--force", package]);
    dockerfile.run_cached(&["/root/.npm"], &command);
}
