//! `build:` of a service, and `x-muster.build` of a project.

use std::collections::BTreeMap;

use host_proto::Secret;
use host_proto::task::{Recipe, is_remote};
use hosting_model::ImageRef;
use hosting_model::service::{HostAddress, is_registry};

use super::keys::KeyPolicy;
use super::problem::Problems;
use super::service::{Context, unsupported};
use super::walk::{Cursor, quoted};
use super::{SecretSource, environment, files, networks};

const KEYS: [&str; 15] = [
    "context",
    "dockerfile",
    "dockerfile_inline",
    "args",
    "target",
    "labels",
    "secrets",
    "cache_from",
    "no_cache",
    "pull",
    "platforms",
    "extra_hosts",
    "network",
    "additional_contexts",
    "tags",
];
const IGNORED: &[(&str, KeyPolicy)] = &[
    ("ssh", KeyPolicy::Warn("ignored: builders have no SSH agent; pass a token under secrets:")),
    ("privileged", KeyPolicy::Warn("ignored: builds run unprivileged")),
    ("entitlements", KeyPolicy::Warn("ignored: builds run unprivileged")),
    ("cache_to", KeyPolicy::Warn("ignored: the cache stays on the builder")),
    ("no_cache_filter", KeyPolicy::Warn("ignored; use no_cache")),
    ("shm_size", KeyPolicy::Warn("ignored: builds use the engine's default")),
    ("ulimits", KeyPolicy::Warn("ignored: builds use the engine's default")),
    ("provenance", KeyPolicy::Warn("ignored: images have no attestations")),
    ("sbom", KeyPolicy::Warn("ignored: images have no attestations")),
    ("isolation", KeyPolicy::Ignore),
];

/// How a service's image is built.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Build {
    /// A path relative to the project directory, or a URL.
    pub context: String,
    /// Further contexts by name, each a path or a URL.
    pub additional_contexts: BTreeMap<String, String>,
    /// The Dockerfile's path relative to the context.
    pub dockerfile: Option<String>,
    /// The Dockerfile's text.
    pub dockerfile_inline: Option<String>,
    /// The options that do not depend on files.
    pub recipe: Recipe,
    /// Candidate platforms, if the service lists several.
    pub platforms: Vec<String>,
    /// Further names by which other services can use the image.
    pub tags: Vec<ImageRef>,
    /// Build secrets by id.
    pub secrets: BTreeMap<String, SecretSource>,
    /// Do not use cached layers.
    pub no_cache: bool,
    /// Pull base images again.
    pub pull: bool,
    /// The service also names an image, which can be pulled instead.
    pub has_image: bool,
    /// Whether the service is built by default: it has no image, `pull_policy: build` or `never`, or a bare image name
    /// that no registry has.
    pub by_default: bool,
    /// Whether it has `pull_policy: always`, so that even a Git source pulls its image.
    pub is_always_pulled: bool,
}

impl Build {
    /// The contexts that are directories of the deploying machine.
    pub fn local_contexts(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.context)
            .chain(self.additional_contexts.values())
            .filter(|context| !is_remote(context))
    }

    /// Whether to build the service, given `--build` and `--no-build`.
    pub fn should_build(&self, always: bool, never: bool) -> bool {
        !self.has_image || (!never && (always || self.by_default))
    }
}

/// Where a project's images are built and pushed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Builder {
    /// The name of the host that builds.
    pub host: Option<String>,
    /// A registry and namespace to use instead of the built-in registry.
    pub registry: Option<String>,
}

/// Reads `x-muster.build`.
pub(super) fn builder(cursor: Option<Cursor>, problems: &mut Problems<'_>) -> Builder {
    let Some(cursor) = cursor else { return Builder::default() };
    cursor.check_keys(&["host", "registry"], problems);
    let mut text =
        |key| cursor.get(key).filter(|value| !value.is_off()).and_then(|value| value.text(problems));
    let (host, registry) =
        (text("host"), text("registry").map(|prefix| prefix.trim_end_matches('/').to_owned()));
    let is_valid = |prefix: &String| {
        prefix.split('/').next().is_some_and(is_registry)
            && format!("{prefix}/name").parse::<ImageRef>().is_ok()
    };
    if let Some(prefix) = registry.as_ref().filter(|prefix| !is_valid(prefix)) {
        problems.error(
            &cursor,
            format!("invalid registry {}; write one like registry.example.com/team", quoted(prefix)),
        );
    }
    Builder { host, registry }
}

/// Reads the `build:` of a service, if it has one. `secrets` is the top-level section.
pub(super) fn read(
    service: &Cursor,
    secrets: Option<&Cursor>,
    context: &Context<'_>,
    problems: &mut Problems<'_>,
) -> Option<Build> {
    let cursor = service.get("build").filter(|value| !value.is_null())?;
    let text = |key| {
        service
            .get(key)
            .filter(|value| !value.is_off())
            .and_then(|value| value.node.text().map(str::to_owned))
    };
    let by_default = match (text("image"), text("pull_policy").as_deref()) {
        (None, _) | (_, Some("build" | "never")) => true,
        (Some(image), policy) => !image.contains('/') && policy != Some("always"),
    };
    let is_always_pulled = text("pull_policy").as_deref() == Some("always");
    let mut build =
        Build { has_image: text("image").is_some(), by_default, is_always_pulled, ..Build::default() };
    build.recipe.platform = text("platform");
    if !cursor.is_map() {
        build.context = location(&cursor, problems)?;
        return Some(build);
    }
    build.context = problems.origin(cursor.position).resolve(".");
    for (key, value) in cursor.entries(problems) {
        let recipe = &mut build.recipe;
        match key.as_str() {
            _ if value.is_null() || value.node.text() == Some("") => {}
            "context" => build.context = location(&value, problems)?,
            "dockerfile" => build.dockerfile = value.text(problems),
            "dockerfile_inline" => build.dockerfile_inline = value.text(problems),
            "target" => recipe.target = value.text(problems),
            "args" => recipe.args = args(&value, context, problems),
            "labels" => {
                let pairs = environment::pairs(&value, problems).into_iter();
                recipe.labels = pairs.map(|(name, value, _)| (name, value.unwrap_or_default())).collect();
            }
            "secrets" => build.secrets = build_secrets(&value, secrets, problems),
            "cache_from" => recipe.cache_from = cache_from(&value, problems),
            "no_cache" => build.no_cache = value.boolean(problems).unwrap_or(false),
            "pull" => build.pull = value.boolean(problems).unwrap_or(false),
            "platforms" => match value.texts(problems).as_slice() {
                [] => {}
                [one] => recipe.platform = Some(one.clone()),
                several => build.platforms = several.to_vec(),
            },
            "tags" => build.tags = value.texts(problems).iter().filter_map(|tag| tag.parse().ok()).collect(),
            "extra_hosts" => recipe.extra_hosts = extra_hosts(&value, problems),
            "network" => match value.text(problems).as_deref() {
                Some("none") => recipe.no_network = true,
                Some("default") | None => {}
                Some(_) => problems.warn(&value, "ignored: builds use the engine's default network"),
            },
            "additional_contexts" => build.additional_contexts = additional_contexts(&value, problems),
            _ => unsupported(&value, &key, IGNORED, &KEYS, problems),
        }
    }
    if build.dockerfile_inline.is_some() && (build.dockerfile.is_some() || is_remote(&build.context)) {
        problems.error(&cursor, "dockerfile_inline needs a local context and conflicts with dockerfile");
    }
    Some(build)
}

fn location(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<String> {
    let text = cursor.text(problems)?;
    if is_remote(&text) { Some(text) } else { cursor.file_path(problems) }
}

/// A name without a value takes the variable of that name, if it is set.
fn args(cursor: &Cursor, context: &Context<'_>, problems: &mut Problems<'_>) -> BTreeMap<String, Secret> {
    let pairs = environment::pairs(cursor, problems).into_iter().filter(|(name, ..)| !name.is_empty());
    let valued = pairs.filter_map(|(name, value, item)| {
        let value = value.or_else(|| context.variable(&name, &item, problems))?;
        Some((name, Secret::new(value)))
    });
    valued.collect()
}

fn build_secrets(
    cursor: &Cursor,
    declared: Option<&Cursor>,
    problems: &mut Problems<'_>,
) -> BTreeMap<String, SecretSource> {
    let mut secrets = BTreeMap::new();
    for item in cursor.items(problems) {
        let source = if item.is_map() { item.require("source", problems) } else { Some(item.clone()) };
        let Some(name) = source.and_then(|value| value.text(problems)) else { continue };
        let Some(definition) = declared.and_then(|secrets| secrets.get(&name)) else {
            problems
                .error(&item, format!("{} is undefined; declare it in the top-level secrets", quoted(&name)));
            continue;
        };
        let id = item.get("target").and_then(|value| value.text(problems)).unwrap_or_else(|| name.clone());
        secrets.extend(files::secret(&name, &definition, problems).map(|secret| (id, secret.source)));
    }
    secrets
}

fn cache_from(cursor: &Cursor, problems: &mut Problems<'_>) -> Vec<String> {
    let mut images = Vec::new();
    for item in cursor.one_or_many(problems) {
        let Some(text) = item.text(problems) else { continue };
        match text.split(',').find_map(|option| option.strip_prefix("ref=")).unwrap_or(&text) {
            image if image.contains('=') => problems.warn(&item, "ignored: only images can be cache sources"),
            image => images.push(image.to_owned()),
        }
    }
    images
}

fn extra_hosts(cursor: &Cursor, problems: &mut Problems<'_>) -> Vec<String> {
    let hosts = networks::extra_hosts(cursor, problems).into_iter().map(|host| match host.address {
        HostAddress::Ip(ip) => format!("{}:{ip}", host.name),
        HostAddress::Gateway => format!("{}:host-gateway", host.name),
    });
    hosts.collect()
}

fn additional_contexts(cursor: &Cursor, problems: &mut Problems<'_>) -> BTreeMap<String, String> {
    let mut contexts = BTreeMap::new();
    for (name, value, item) in environment::pairs(cursor, problems) {
        match value.unwrap_or_default() {
            url if is_remote(&url) => drop(contexts.insert(name, url)),
            other if other.starts_with("service:") || other.contains("://") => {
                problems.warn(&item, "ignored: a context must be a directory, a git URL or docker-image://");
            }
            path => drop(contexts.insert(name, problems.origin(item.position).resolve(&path))),
        }
    }
    contexts
}
