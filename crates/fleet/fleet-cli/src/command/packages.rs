//! `muster packages`.

use std::fs::File;
use std::io::{IsTerminal, Read, Seek};
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use cli_base::args::Global;
use cli_base::confirmation::confirm_changes;
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::{bytes, sanitize};
use cli_base::progress::ProgressDisplay;
use cli_base::runtime::runtime;
use fleet_api::packages::{MAX_PACKAGE_BYTES, MAX_SIGNATURE_BYTES, Package, PackageUpload};
use fleet_model::assignment::slot::PACKAGE_PREFIX;

use super::resources;
use crate::args::packages::{PackagesUpload, PackagesVerb};
use crate::client;

/// Uploads, lists, rolls out and deletes packages.
pub fn packages(verb: PackagesVerb, global: &Global) -> Result<(), Failure> {
    runtime()?.block_on(run(verb, global))
}

async fn run(verb: PackagesVerb, global: &Global) -> Result<(), Failure> {
    match verb {
        PackagesVerb::List { output, connection } => {
            let list = client(&connection, global)?.packages().await?;
            let names = || list.items.iter().map(|package| package.name.clone()).collect();
            output::value(output.format, &list, || table(&list.items), names)
        }
        PackagesVerb::Show { name, output, connection } => {
            let client = client(&connection, global)?;
            let package = client.package(&name).await?;
            let status = resources::status(&client, &format!("{PACKAGE_PREFIX}{name}")).await?;
            output::value(
                output.format,
                &package,
                || format!("{}\n\n{status}", versions_table(&package)),
                || vec![name],
            )
        }
        PackagesVerb::Upload(args) => upload(args, global).await,
        PackagesVerb::Rollout { name, version, upgrade, options } => {
            let package = client(&options.connection, global)?.package(&name).await?;
            let revision = revision(&package, version.as_deref())?;
            let resource = format!("{PACKAGE_PREFIX}{name}");
            resources::roll_out_with(resource, revision, false, (options, &upgrade), global).await
        }
        PackagesVerb::Rm { name, version, confirmation, connection } => {
            let client = client(&connection, global)?;
            revision(&client.package(&name).await?, version.as_deref())?;
            let subject = format!("package/{name} {}", version.as_deref().unwrap_or("(all versions)"));
            if !confirm_changes(
                confirmation,
                &format!("Delete {subject} from the server. Agents that have it keep it."),
            )? {
                return Ok(());
            }
            client.delete_package(&name, version.as_deref()).await?;
            output::line(&format!("{subject} deleted"))
        }
    }
}

/// The revision of a version, by default of the newest.
fn revision(package: &Package, version: Option<&str>) -> Result<u32, Failure> {
    let found =
        package.versions.iter().find(|candidate| version.is_none_or(|version| candidate.version == version));
    found.map(|candidate| candidate.revision).ok_or_else(|| {
        let text = format!("package {} has no version {:?}", package.name, version.unwrap_or_default());
        Failure::new(Kind::NotFound, text)
            .hint(format!("List its versions: muster packages show {}", package.name))
    })
}

fn table(packages: &[Package]) -> String {
    if packages.is_empty() {
        return "No packages yet. Add one: muster packages upload NAME VERSION FILE".to_owned();
    }
    let row = |package: &Package| {
        let latest = package.versions.first().map(|latest| latest.version.clone()).unwrap_or_default();
        vec![
            package.name.clone(),
            package.r#type.clone(),
            latest,
            package.versions.len().to_string(),
            package.assignments.to_string(),
        ]
    };
    output::table(&["name", "type", "latest", "versions", "rollouts"], packages.iter().map(row))
}

fn versions_table(package: &Package) -> String {
    let rows = package.versions.iter().flat_map(|version| {
        version.files.iter().map(|file| {
            let signed = if file.signed { "yes" } else { "no" }.to_owned();
            let digest = file.sha256.chars().take(12).collect();
            vec![
                version.version.clone(),
                version.revision.to_string(),
                file.platform.clone(),
                bytes(file.size),
                signed,
                digest,
                sanitize(&version.author),
            ]
        })
    });
    output::table(&["version", "revision", "platform", "size", "signed", "sha256", "author"], rows)
}

/// Opens a regular file of 1 to `limit` bytes, and returns its size too.
fn open(path: &Path, limit: u64) -> Result<(File, u64), Failure> {
    let unreadable = |error| Failure::usage(format!("cannot read {}: {error}", path.display()));
    let metadata = std::fs::metadata(path).map_err(unreadable)?;
    if !metadata.is_file() || !(1..=limit).contains(&metadata.len()) {
        return Err(Failure::usage(format!(
            "{} must be a non-empty file of at most {}",
            path.display(),
            bytes(limit)
        )));
    }
    Ok((File::open(path).map_err(unreadable)?, metadata.len()))
}

fn signature(args: &PackagesUpload) -> Result<Option<String>, Failure> {
    let mut default_path = args.file.clone().into_os_string();
    default_path.push(".minisig");
    let Some(path) =
        args.signature.clone().or(Some(PathBuf::from(default_path)).filter(|path| path.exists()))
    else {
        output::warning("no signature found; agents that verify signatures refuse unsigned packages");
        return Ok(None);
    };
    let mut content = Vec::new();
    open(&path, MAX_SIGNATURE_BYTES as u64)?
        .0
        .read_to_end(&mut content)
        .map_err(|error| Failure::of(&error))?;
    Ok(Some(BASE64_STANDARD.encode(content)))
}

async fn upload(args: PackagesUpload, global: &Global) -> Result<(), Failure> {
    let (file, size) = open(&args.file, MAX_PACKAGE_BYTES)?;
    let signature = signature(&args)?;
    let client = client(&args.connection, global)?;
    let PackagesUpload { name, version, platform, kind, sha256, output, .. } = args;
    // The clone shares the file position, which shows how much was sent.
    let mut cursor = file.try_clone().map_err(|error| Failure::of(&error))?;
    let upload = PackageUpload { platform, r#type: kind, signature, sha256 };
    let mut sending = std::pin::pin!(client.upload_package(&name, &version, upload, file.into()));
    let mut progress = ProgressDisplay::default();
    let period = Duration::from_millis(if std::io::stderr().is_terminal() { 250 } else { 10_000 });
    let package = loop {
        match tokio::time::timeout(period, &mut sending).await {
            Ok(result) => break result?,
            Err(_) => progress.show(&format!(
                "Uploading {} of {}",
                bytes(cursor.stream_position().unwrap_or(0)),
                bytes(size)
            )),
        }
    };
    drop(progress);
    let text = || {
        format!(
            "package/{name} {version} uploaded ({})\nRoll it out: muster packages rollout {name} {version} -l SELECTOR",
            bytes(size)
        )
    };
    output::value(output.format, &package, text, || vec![name.clone()])
}
