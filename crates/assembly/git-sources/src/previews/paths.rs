//! Whether a pull request changes anything that its source deploys. That is the source's directory, and what production's
//! files name outside it, such as a build context.

use std::path::{Component, Path, PathBuf};

use hosting_api::services::Deploy;
use hosting_api::services::git::SourceSettings;
use hosting_core::services::deploy::current_request;
use server_base::lock;

use crate::calls::temporary;
use crate::forge::Forge;
use crate::forge::requests::Request;
use crate::git::{Git, Tip};
use crate::settings::Credentials;
use crate::{Sources, StoredSource, SyncError};

/// If Git cannot tell, the request gets its preview.
pub(super) async fn is_relevant(
    sources: &Sources,
    parent: &StoredSource,
    forge: &Forge,
    request: &Request,
) -> bool {
    if lock(&parent.control.activity).unrelated_heads.contains(&request.head) {
        return false;
    }
    let running = current_request(&sources.store, parent.project()).await.unwrap_or_default();
    let paths = deployed_paths(&parent.settings, &running);
    // Every change is inside the repository's root.
    if paths.contains(&PathBuf::new()) {
        return true;
    }
    match Box::pin(changed_files(sources, parent, forge, request)).await {
        Ok(files) if !touches(&files, &paths) => {
            lock(&parent.control.activity).unrelated_heads.insert(request.head.clone());
            false
        }
        // The forge has not updated the request's reference yet, so the next round decides.
        Err(SyncError::Outdated) => false,
        _ => true,
    }
}

async fn changed_files(
    sources: &Sources,
    parent: &StoredSource,
    forge: &Forge,
    request: &Request,
) -> Result<Vec<String>, SyncError> {
    let credentials =
        Credentials::open(&sources.sealer, parent).map_err(|error| temporary(error.detail()))?;
    let credentials = credentials.for_git(parent);
    let _merging_guard = sources.shared.merging.lock().await;
    let git = Git::new(&sources.shared.directory, &parent.settings, &credentials).map_err(temporary)?;
    let base = git.head().await.map_err(temporary)?;
    let tip = Tip { commit: request.head.clone(), branch: forge.reference(request.number), url: base.url };
    git.changed_files(&tip, &base.branch).await
}

fn touches(files: &[String], paths: &[PathBuf]) -> bool {
    files.iter().any(|file| paths.iter().any(|path| Path::new(file).starts_with(path)))
}

/// Relative to the repository's root.
fn deployed_paths(settings: &SourceSettings, running: &Deploy) -> Vec<PathBuf> {
    let directory = Path::new(&settings.path);
    // Compose resolves paths from its first file.
    let first_file = settings.files.first().and_then(|file| Path::new(file).parent());
    let project_directory = directory.join(first_file.unwrap_or(Path::new("")));
    let builds = running.build.iter().flat_map(|inputs| inputs.services.values());
    let named = builds
        .flat_map(|files| files.contexts.keys())
        .chain(running.uploads.keys())
        .chain(running.env_files.keys())
        .chain(running.config_files.keys())
        .chain(running.secret_files.keys());
    let mut paths = vec![normalize(directory)];
    paths.extend(named.map(|path| normalize(&project_directory.join(path))));
    paths
}

fn normalize(path: &Path) -> PathBuf {
    let mut normal = PathBuf::new();
    for component in path.components() {
        match component {
            Component::Normal(name) => normal.push(name),
            Component::ParentDir => {
                normal.pop();
            }
            _ => {}
        }
    }
    normal
}

#[cfg(test)]
mod tests {
    use hosting_api::builds::{BuildFiles, BuildInputs};

    use super::*;

    #[test]
    fn a_change_counts_inside_the_directory_and_inside_a_build_context() {
        let settings = SourceSettings { path: "./apps/shop/".to_owned(), ..SourceSettings::default() };
        for (context, file, expected) in [
            (".", "apps/shop/index.js", true),
            (".", "apps/shop-admin/index.js", false),
            (".", "README.md", false),
            ("../../packages/ui", "packages/ui/button.js", true),
            ("../../packages/ui", "packages/cli/main.js", false),
            ("../..", "packages/cli/main.js", true),
        ] {
            let files =
                BuildFiles { contexts: [(context.to_owned(), Vec::new())].into(), ..BuildFiles::default() };
            let build =
                BuildInputs { services: [("web".to_owned(), files)].into(), ..BuildInputs::default() };
            let paths = deployed_paths(&settings, &Deploy { build: Some(build), ..Deploy::default() });
            assert_eq!(touches(&[file.to_owned()], &paths), expected, "{context} {file}");
        }
    }
}
