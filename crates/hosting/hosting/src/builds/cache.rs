//! Keeps each project's build cache from the others. BuildKit has one cache for a whole host, in two parts:
//!
//! - A cache mount's ID is `NAMESPACE/ID`, joined as text, so no `id=` leads out of the namespace. The Dockerfile frontend
//!   takes it from the request's build arguments, which an `ARG` cannot change.
//! - A layer's key ignores secrets, proxy arguments and what a cache mount held. It covers the names of extra hosts.
//!
//! Another frontend can choose both freely. So the namespace cannot be guessed, and untrusted builds get no other frontend.

use host_proto::Secret;
use host_proto::task::{Recipe, Source};
use hosting_core::services::Services;

const NAMESPACE_ARGUMENT: &str = "BUILDKIT_CACHE_MOUNT_NS";
const FRONTEND_ARGUMENT: &str = "BUILDKIT_SYNTAX";
const HOSTNAME_ARGUMENT: &str = "BUILDKIT_SANDBOX_HOSTNAME";
const OFFICIAL_FRONTEND: &str = "docker/dockerfile";

/// How a build's layers get keys of their own.
#[derive(Clone, Copy)]
pub(super) enum Layers {
    ByExtraHost,
    /// The published wire format has no extra hosts.
    ByHostname,
    /// They must match those of an image that was built elsewhere.
    Imported,
}

pub(super) fn namespace(services: &Services, project: &str) -> String {
    hex::encode(&services.sealer.fingerprint("build-cache", project.as_bytes())[..16])
}

/// Whether a recipe has `cache_from`, and nothing that could make a layer differ from another with its key.
pub(super) fn can_import_layers(recipe: &Recipe) -> bool {
    let is_dockerfile_known = matches!(recipe.context, Source::Archive(_));
    if recipe.cache_from.is_empty() || !is_dockerfile_known || recipe.dockerfile.contains("--mount") {
        return false;
    }
    recipe.extra_hosts.is_empty() && !recipe.args.keys().any(|name| name.to_lowercase().contains("_proxy"))
}

pub(super) fn isolate(recipe: &mut Recipe, namespace: &str, layers: Layers) {
    set_argument(recipe, NAMESPACE_ARGUMENT, namespace);
    match layers {
        Layers::ByExtraHost => recipe.extra_hosts.push(format!("{namespace}.muster.invalid:127.0.0.1")),
        Layers::ByHostname => set_argument(recipe, HOSTNAME_ARGUMENT, namespace),
        Layers::Imported => {}
    }
}

fn set_argument(recipe: &mut Recipe, name: &str, value: &str) {
    recipe.args.retain(|other, _| !is_argument(other, name));
    recipe.args.insert(name.to_owned(), Secret::new(value));
}

/// Docker splits `NAME=VALUE` at the first `=`, also one in the name.
fn is_argument(written: &str, name: &str) -> bool {
    written.split('=').next() == Some(name)
}

/// Whether a recipe chooses a frontend that may ignore the namespace.
pub(super) fn has_custom_frontend(recipe: &Recipe) -> bool {
    // A named context replaces the image of that name, also a frontend's.
    if recipe.additional_contexts.keys().any(|name| name.contains(OFFICIAL_FRONTEND)) {
        return true;
    }
    let mut arguments = recipe.args.iter().filter(|(name, _)| is_argument(name, FRONTEND_ARGUMENT));
    if arguments.any(|(name, value)| name != FRONTEND_ARGUMENT || !is_official(value.expose())) {
        return true;
    }
    for line in recipe.dockerfile.trim_start_matches('\u{feff}').lines().map(str::trim) {
        let Some(comment) = line.strip_prefix('#').or_else(|| line.strip_prefix("//")) else {
            if line.is_empty() {
                continue;
            }
            // A file that is JSON names its frontend in a key.
            return line.starts_with('{');
        };
        if let Some((key, value)) = comment.split_once('=')
            && key.trim().eq_ignore_ascii_case("syntax")
            && !is_official(value)
        {
            return true;
        }
    }
    false
}

/// Versions before 1.2 may lack the namespace.
fn is_official(frontend: &str) -> bool {
    let image = frontend.trim().split('@').next().unwrap_or_default();
    let (name, tag) = image.split_once(':').unwrap_or((image, "latest"));
    if name.strip_prefix("docker.io/").unwrap_or(name) != OFFICIAL_FRONTEND {
        return false;
    }
    let version = tag.strip_suffix("-labs").unwrap_or(tag);
    let minor = version.strip_prefix("1.").and_then(|rest| rest.split('.').next()?.parse::<u32>().ok());
    matches!(version, "1" | "latest" | "labs" | "experimental") || minor.is_some_and(|minor| minor >= 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_arguments(arguments: &[(&str, &str)]) -> Recipe {
        let args = arguments.iter().map(|(name, value)| ((*name).to_owned(), Secret::new(*value))).collect();
        Recipe { args, ..Recipe::default() }
    }

    #[test]
    fn a_file_cannot_choose_its_namespace() {
        let mut recipe = with_arguments(&[(NAMESPACE_ARGUMENT, "other"), ("BUILDKIT_CACHE_MOUNT_NS=x", "")]);
        isolate(&mut recipe, "own", Layers::ByExtraHost);
        assert_eq!(recipe.args, with_arguments(&[(NAMESPACE_ARGUMENT, "own")]).args);
        assert_eq!(recipe.extra_hosts, ["own.muster.invalid:127.0.0.1"]);
    }

    #[test]
    fn only_a_current_official_frontend_is_not_custom() {
        for (dockerfile, is_custom) in [
            ("FROM a\n# syntax=other/frontend", false),
            ("# syntax=docker/dockerfile:1\nFROM a", false),
            ("#syntax = docker.io/docker/dockerfile:1.7-labs@sha256:00\r\nFROM a", false),
            ("# syntax=docker/dockerfile:1.0-experimental", true),
            ("# escape=`\n#  SYNTAX = other/frontend", true),
            ("\u{feff}#!/bin/x\n// syntax=docker/dockerfile-other:1", true),
            ("#!/bin/x\n\n{\"syntax\": \"other/frontend\"}", true),
        ] {
            let recipe = Recipe { dockerfile: dockerfile.to_owned(), ..Recipe::default() };
            assert_eq!(has_custom_frontend(&recipe), is_custom, "{dockerfile}");
        }
        assert!(has_custom_frontend(&with_arguments(&[(FRONTEND_ARGUMENT, "other/frontend")])));
        assert!(!has_custom_frontend(&with_arguments(&[(FRONTEND_ARGUMENT, "docker/dockerfile:1")])));
        let additional_contexts = [("docker/dockerfile:1".to_owned(), Source::default())].into();
        assert!(has_custom_frontend(&Recipe { additional_contexts, ..Recipe::default() }));
    }

    #[test]
    fn layers_are_imported_only_if_their_keys_determine_them() {
        let importing = Recipe { cache_from: vec!["shop:cache".to_owned()], ..Recipe::default() };
        assert!(can_import_layers(&importing));
        let dockerfile = "RUN --mount=type=cache,target=/c make".to_owned();
        assert!(!can_import_layers(&Recipe { dockerfile, ..importing.clone() }));
        let args = with_arguments(&[("HTTP_PROXY", "http://proxy.test")]).args;
        assert!(!can_import_layers(&Recipe { args, ..importing }));
        assert!(!can_import_layers(&Recipe::default()));
    }
}
