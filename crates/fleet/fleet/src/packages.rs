//! Packages: uploads and deletion. Assigning and offering them is the rollout engine's job, in `fleet_core::configs`.

mod download;
pub(crate) mod routes;
pub(crate) mod signing;

use fleet_model::assignment::slot::PACKAGE_PREFIX;
use fleet_plan::catalogue::{ANY_PLATFORM, Catalogue};
use fleet_store::PackageFile;
use serde_json::json;
use server_base::blobs::files::Upload;
use server_base::http::problem::ApiError;
use store::AuditEntry;

use crate::context::Context;

/// Stores an uploaded file. Repeating an upload is harmless, and can add or replace the signature.
async fn add(
    context: &Context,
    mut file: PackageFile,
    upload: Upload,
    entry: AuditEntry,
) -> Result<(), ApiError> {
    let change = context.configs.begin_change().await;
    check(&context.configs.plan().catalogue, &mut file).map_err(ApiError::conflict)?;
    let _committed = context.blobs.commit(&context.store, upload).await?;
    let details = json!({ "version": file.version, "platform": file.platform, "sha256": file.sha256, "signed": !file.signature.is_empty() });
    let name = format!("{PACKAGE_PREFIX}{}", file.name);
    context.store.put_package_file(file, entry.with(None, Some(details))).await?;
    context.configs.reload(&context.server, change).await?;
    context.hub.configs_changed([name]);
    Ok(())
}

/// Refuses a file that contradicts the stored ones. A repeated upload without a signature keeps the stored one.
fn check(catalogue: &Catalogue, new: &mut PackageFile) -> Result<(), String> {
    let PackageFile { name, version, platform, addon, sha256, signature, .. } = new;
    for stored in catalogue.package(name).map(|row| &row.file) {
        if stored.addon != *addon {
            return Err(format!("package {name} has another type; the type of a package cannot change"));
        }
        if stored.version != *version {
            continue;
        }
        if (stored.platform == ANY_PLATFORM) != (platform == ANY_PLATFORM) {
            return Err(format!(
                "{name} {version} has a file for platform {:?}; a version has either one file for any platform or one per platform",
                stored.platform
            ));
        }
        if stored.platform == *platform && stored.sha256 != *sha256 {
            return Err(format!(
                "{name} {version} already exists for {platform} with other content; upload it as a new version"
            ));
        }
        if stored.platform == *platform && signature.is_empty() {
            signature.clone_from(&stored.signature);
        }
    }
    Ok(())
}

/// Deletes one version or the whole package, with the files that nothing else uses.
async fn delete(
    context: &Context,
    name: &str,
    version: Option<&str>,
    entry: AuditEntry,
) -> Result<(), ApiError> {
    let change = context.configs.begin_change().await;
    let plan = context.configs.plan();
    let rows: Vec<_> = plan
        .catalogue
        .package(name)
        .filter(|row| version.is_none_or(|version| row.file.version == version))
        .collect();
    if rows.is_empty() {
        return Err(not_found(
            &version.map_or_else(|| name.to_owned(), |version| format!("{name} {version}")),
        ));
    }
    let in_use = plan.revisions_in_use();
    if let Some(row) = rows.iter().find(|row| in_use.contains(&row.revision)) {
        let version = &row.file.version;
        return Err(ApiError::conflict(format!(
            "{name} {version} is assigned; roll out another version or remove the rollout first"
        )));
    }
    let revisions = rows.iter().map(|row| row.revision).collect();
    context
        .store
        .delete_package_versions(revisions, entry.with(Some(json!({ "version": version })), None))
        .await?;
    context.configs.reload(&context.server, change).await?;
    context.hub.configs_changed([format!("{PACKAGE_PREFIX}{name}")]);
    context.blobs.collect_garbage(&context.store).await;
    Ok(())
}

fn not_found(name: &str) -> ApiError {
    let name: String = name.chars().take(128).collect();
    ApiError::not_found(format!("package {name:?} not found; see `muster packages list`"))
}
