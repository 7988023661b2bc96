//! Pull authorization for hosts. A host may pull the images of its replicas and job runs, and the repositories that its
//! running builds reference.

use std::collections::BTreeSet;

use host_proto::id::HostId;
use host_proto::task::{BUILT_IN_REGISTRY, Build};
use hosting_core::services::state::specs_on;
use hosting_model::ImageRef;
use hosting_model::hosting::TaskKind;
use hosting_model::service::ServiceSpec;
use hosting_store::tasks::TaskFilter;
use store::StoreError;

use crate::Context;

/// Whether a host may read a tag, a manifest or a blob through a repository.
pub(super) async fn allows(
    context: &Context,
    host: &HostId,
    repository: &str,
    reference: &str,
) -> Result<bool, StoreError> {
    let projects = context.store.host_rows(host.clone()).await?.map(|it| it.projects).unwrap_or_default();
    let specs = projects.iter().flat_map(|it| specs_on(it, host));
    let address = context.public_authority();
    let allowed: BTreeSet<_> =
        specs.flat_map(|it| references(it, &address, repository)).map(str::to_owned).collect();
    let contents = |references| context.store.image_contents(repository.to_owned(), references);
    if allowed.contains(reference) || contents(Some(allowed)).await?.contains(reference) {
        return Ok(true);
    }
    // Repositories share blobs, so the repository name alone does not authorize a digest.
    Ok(is_used_by_build(context, host, repository).await?
        && (!reference.contains(':') || contents(None).await?.contains(reference)))
}

/// Returns the tags and digests that a release references in a repository of the registry at `address`.
fn references<'a>(spec: &'a ServiceSpec, address: &str, repository: &str) -> Vec<&'a str> {
    let is_in_repository = |image: &&ImageRef| {
        let registry = image.registry().trim_end_matches(":443");
        [BUILT_IN_REGISTRY, address.trim_end_matches(":443")].contains(&registry)
            && image.repository() == repository
    };
    let references = |image: &'a ImageRef| {
        let named = image.digest().or(image.tag()).unwrap_or("latest");
        spec.image_pins.values().map(String::as_str).chain([named])
    };
    spec.container.images().filter(is_in_repository).flat_map(references).collect()
}

/// Whether a running build on the host references a repository as its target, a base image, a cache or an argument.
async fn is_used_by_build(context: &Context, host: &HostId, repository: &str) -> Result<bool, StoreError> {
    let filter = TaskFilter { kinds: vec![TaskKind::Build], unfinished: true, ..TaskFilter::default() };
    for task in context.store.tasks(filter).await?.iter().filter(|it| it.host_id.as_ref() == Some(host)) {
        let Some(sealed) = context.store.task_request(task.id.clone()).await? else { continue };
        let request = context.sealer.open(&hosting_core::services::tasks::sealed_as(&task.id), &sealed).ok();
        let build = request.and_then(|it| serde_json::from_slice::<Build>(it.as_slice()).ok());
        let Build { recipe, image, .. } = build.ok_or(StoreError::Corrupt("task request"))?;
        let texts = [&image, &recipe.dockerfile].into_iter().chain(&recipe.cache_from).map(String::as_str);
        let contexts = recipe.sources().filter_map(|it| match it {
            host_proto::task::Source::Remote(url) => Some(url.as_str()),
            host_proto::task::Source::Archive(_) | host_proto::task::Source::Tarball { .. } => None,
        });
        if texts
            .chain(contexts)
            .chain(recipe.args.values().map(|it| it.expose()))
            .any(|it| mentions_repository(it, repository))
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether a word in `text` is the repository, alone or prefixed by a registry or a variable.
pub(crate) fn mentions_repository(text: &str, repository: &str) -> bool {
    let mut words = text.split(|c: char| c.is_whitespace() || "\"'=,".contains(c));
    words.any(|word| {
        let word = word.trim_start_matches("docker-image://");
        let path = word
            .split_once('/')
            .filter(|(first, _)| first.contains(['.', ':', '$']) || *first == "localhost");
        path.map_or(word, |(_, path)| path).split([':', '@']).next() == Some(repository)
    })
}

#[cfg(test)]
mod tests {
    use super::mentions_repository;

    #[test]
    fn matches_only_whole_repository_names() {
        for text in [
            "FROM m.example:5050/base/go:1 AS a",
            "FROM ${REGISTRY}/base/go",
            "COPY --from=m.example/base/go@sha256:0 a b",
            "base/go",
        ] {
            assert!(mentions_repository(text, "base/go"), "{text}");
        }
        for text in ["FROM m.example/base/golang", "FROM m.example/other/base/go", "FROM m.example/base/go/x"]
        {
            assert!(!mentions_repository(text, "base/go"), "{text}");
        }
    }
}
