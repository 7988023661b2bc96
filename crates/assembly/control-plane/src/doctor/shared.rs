//! Checks of a cluster's shared resources: the PostgreSQL database, the key and the blob store.

use std::collections::BTreeSet;

use server_base::blobs::claim;
use store::{DatabaseHealth, StoreError};

use super::{DoctorOptions, Finding, certificate, data};
use crate::config::{DatabaseUrl, Storage};
use crate::setup::KEY_ID;

/// Number of database connections that one server opens.
const CONNECTIONS_PER_SERVER: u32 = 6;

/// Database values that the other checks need.
pub(super) struct Contents {
    pub(super) key_id: Option<String>,
    pub(super) marker: Option<String>,
    pub(super) blobs: BTreeSet<String>,
    pub(super) public_certificate: Option<String>,
}

/// Checks a PostgreSQL installation. Returns whether any server is running on it.
pub(super) fn run(options: &DoctorOptions, url: &DatabaseUrl, findings: &mut Vec<Finding>) -> bool {
    let health = match store::inspect(url.expose()) {
        Ok(health) => health,
        Err(error) => {
            let advice = "check --database-url, that PostgreSQL is running, and its pg_hba.conf";
            findings.push(Finding::failed("database", format_error_chain(&error), advice));
            findings.push(Finding::skipped("key file", "cannot read the key ID from the database"));
            return false;
        }
    };
    if health.schema == 0 {
        findings.push(match options.storage.database().exists() {
            true => Finding::failed(
                "database",
                format!("{url} is empty, but the data directory holds a SQLite installation"),
                "copy it with muster admin migrate-database",
            ),
            false => Finding::ok("database", format!("{url} is empty; the first server creates the schema")),
        });
        findings.extend(check_settings(&health));
        findings.push(Finding::skipped("key file", "the database has no secrets yet"));
        return false;
    }
    match contents(&options.storage) {
        Ok(contents) => {
            let DatabaseHealth { version, schema, size, servers, .. } = &health;
            let text = format!(
                "{url}: PostgreSQL {version}, schema {schema}, {} MiB, servers running: {servers}",
                size >> 20
            );
            findings.push(Finding::ok("database", text));
            findings.extend(check_settings(&health));
            findings.push(data::check_key_file(options, contents.key_id.as_deref()));
            findings.extend(certificate::check_public(contents.public_certificate.as_deref()));
            findings.push(check_blob_store(&options.storage, contents));
        }
        Err(error) => findings.push(Finding::failed(
            "database",
            format_error_chain(&*error),
            "use the same version of muster as the servers",
        )),
    }
    health.servers > 0
}

fn contents(storage: &Storage) -> Result<Contents, Box<dyn std::error::Error>> {
    let store = storage.open_for_admin(env!("CARGO_PKG_VERSION"))?;
    let read = async {
        let (key_id, marker) = (store.setting(KEY_ID).await?, store.setting(claim::MARKER_SETTING).await?);
        let public_certificate = store.setting(crate::acme::record::SETTING).await?;
        Ok::<_, StoreError>(Contents { key_id, marker, public_certificate, blobs: store.file_blobs().await? })
    };
    Ok(crate::admin::runtime()?.block_on(read)?)
}

fn check_settings(health: &DatabaseHealth) -> Vec<Finding> {
    let check = "database settings";
    let problems = [
        (!health.fsync, "fsync is off, so a crash can lose acknowledged writes", "set fsync = on"),
        (
            !health.tls && !health.local,
            "the connection is not encrypted",
            "add sslmode=verify-full to the URL",
        ),
        (
            (health.servers + 2) * CONNECTIONS_PER_SERVER > health.max_connections,
            "max_connections leaves no room for another server and a backup",
            "raise max_connections",
        ),
    ];
    let mut findings: Vec<_> = problems
        .into_iter()
        .filter(|it| it.0)
        .map(|(_, text, advice)| Finding::warning(check, text, advice))
        .collect();
    if findings.is_empty() {
        let connection = if health.tls { "encrypted" } else { "local" };
        findings.push(Finding::ok(check, format!("fsync is on, and the connection is {connection}")));
    }
    findings
}

/// Checks that the blob store belongs to this database and has all its files.
pub(super) fn check_blob_store(storage: &Storage, contents: Contents) -> Finding {
    let (check, count) = ("blob store", contents.blobs.len());
    let read = || -> Result<_, Box<dyn std::error::Error>> {
        let (backend, runtime) = (storage.blobs()?, crate::admin::runtime()?);
        let is_ours =
            contents.marker.map_or(Ok(true), |name| runtime.block_on(claim::has_marker(&backend, &name)))?;
        Ok((
            backend.location().to_string(),
            is_ours,
            runtime.block_on(claim::count_missing(&backend, contents.blobs))?,
        ))
    };
    let advice = "pass the same --blob-store as the servers";
    match read() {
        Err(error) => Finding::failed(
            check,
            format_error_chain(&*error),
            "check --blob-store, and for S3 the AWS_* variables",
        ),
        Ok((location, true, 0)) => Finding::ok(check, format!("{location} has every file in use ({count})")),
        Ok((location, false, 0)) => {
            Finding::warning(check, format!("{location} is not the store that was last used"), advice)
        }
        Ok((location, is_ours, missing)) => Finding::failed(
            check,
            format!("{location} lacks {missing} of {count} files"),
            if is_ours {
                "upload the packages and push the images again, or restore a backup"
            } else {
                advice
            },
        ),
    }
}

/// Formats an error with its causes.
fn format_error_chain(error: &(dyn std::error::Error + 'static)) -> String {
    std::iter::successors(Some(error), |it| it.source())
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(": ")
}
