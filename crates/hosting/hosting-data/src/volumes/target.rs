//! S3 targets. Credentials are always explicit: nothing is read from the environment or from instance metadata.

use std::time::Duration;

use axum::http::Uri;
use hosting_api::volumes::{BackupTarget, SetBackupTarget};
use hosting_store::backups::{Record, Table};
use model::RunningTime;
use object_store::aws::AmazonS3Builder;
use object_store::{Certificate, RetryConfig};
use serde::{Deserialize, Serialize};
use server_base::blobs::s3::{Object, client_options, describe};
use server_base::clock;
use server_base::http::problem::ApiError;
use store::{SealedSecret, StoreError};

use super::invalid;
use crate::Context;

/// Marks an endpoint that takes the bucket in its host name.
const VIRTUAL_HOST: &str = "://{bucket}.";
/// The setting with the name of the off-site target. It is empty if there is none.
pub(crate) const OFFSITE: &str = "offsite_target";
/// The setting that is `true` once someone has fetched the recovery file for that target's current settings.
pub(crate) const FILE_SAVED: &str = "recovery_file_saved";

/// A stored target.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TargetRecord {
    pub(crate) name: String,
    pub(crate) location: String,
    pub(super) endpoint: Option<String>,
    region: String,
    access_key_id: String,
    ca_pem: Option<String>,
    /// The sealed secret key: the master key's ID, and the ciphertext in hexadecimal.
    secret: (String, String),
    #[serde(default)]
    pub(super) keeps_versions: bool,
    /// When its settings were last set.
    #[serde(default)]
    pub(crate) set_at: RunningTime,
}

impl Record for TargetRecord {
    const TABLE: Table = Table::Targets;

    fn id(&self) -> String {
        self.name.clone()
    }
}

fn secret_label(name: &str) -> String {
    format!("backup/target/{name}")
}

/// Whether text is safe in a path, a URL and a header.
pub(crate) fn is_safe_name(text: &str) -> bool {
    let is_safe = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (1..=128).contains(&text.len()) && !text.starts_with('.') && text.bytes().all(is_safe)
}

impl TargetRecord {
    /// Validates a target and seals its secret key.
    pub(crate) fn new(context: &Context, name: String, request: SetBackupTarget) -> Result<Self, ApiError> {
        let request = checked(request)?;
        let sealed = context.sealer.seal(&secret_label(&name), request.secret_access_key.as_bytes());
        let sealed = sealed.map_err(|error| ApiError::internal(&error))?;
        let SetBackupTarget { location, endpoint, region, access_key_id, ca_pem, .. } = request;
        let region = region.unwrap_or_default();
        let secret = (sealed.key_id, hex::encode(sealed.ciphertext));
        Ok(Self {
            name,
            location,
            endpoint,
            region,
            access_key_id,
            ca_pem,
            secret,
            keeps_versions: false,
            set_at: clock::now(),
        })
    }

    pub(crate) fn view(&self) -> BackupTarget {
        BackupTarget {
            name: self.name.clone(),
            location: self.location.clone(),
            endpoint: self.endpoint.clone(),
            region: Some(self.region.clone()),
            access_key_id: Some(self.access_key_id.clone()),
            offsite: false,
            keeps_versions: self.keeps_versions,
        }
    }

    /// Its settings, with the secret key.
    pub(crate) fn settings(&self, context: &Context) -> Result<SetBackupTarget, String> {
        let (key_id, ciphertext) = &self.secret;
        let ciphertext = hex::decode(ciphertext).unwrap_or_default();
        let sealed = SealedSecret { key_id: key_id.clone(), ciphertext };
        let secret = context.sealer.open(&secret_label(&self.name), &sealed).map_err(describe)?;
        let Self { location, endpoint, region, access_key_id, ca_pem, .. } = self.clone();
        let secret_access_key = String::from_utf8_lossy(&secret).into_owned();
        Ok(SetBackupTarget {
            location,
            endpoint,
            region: Some(region),
            access_key_id,
            secret_access_key,
            ca_pem,
            offsite: None,
        })
    }

    /// A client for one object.
    pub(crate) fn object(&self, context: &Context, key: &str) -> Result<Object, String> {
        let object = object(&self.settings(context)?, key)?;
        Ok(if context.history.is_drill() { object.read_only() } else { object })
    }
}

/// Validates a target's settings, and fills in their defaults.
pub(crate) fn checked(mut request: SetBackupTarget) -> Result<SetBackupTarget, ApiError> {
    request.access_key_id = model::text::trim(&request.access_key_id).to_owned();
    request.secret_access_key = model::text::trim(&request.secret_access_key).to_owned();
    request.ca_pem = request.ca_pem.as_deref().map(model::text::pem);
    let location = request.location.trim_end_matches('/').to_owned();
    if !is_valid_location(&location) {
        let detail =
            "invalid location; use s3://BUCKET or s3://BUCKET/PREFIX, with letters, digits, - _ and .";
        return Err(invalid("location", detail));
    }
    let bucket = bucket_of(&location);
    if request.endpoint.as_deref().is_some_and(|endpoint| !is_valid_endpoint(endpoint, bucket)) {
        return Err(invalid("endpoint", "invalid endpoint; use a URL such as https://s3.example.com"));
    }
    let region = request.region.unwrap_or_else(|| "us-east-1".to_owned());
    if !region.split('-').all(|part| is_safe_name(part) && !part.contains('.')) {
        return Err(invalid("region", "invalid region; use one such as eu-central-1"));
    }
    for (field, key) in
        [("access_key_id", &request.access_key_id), ("secret_access_key", &request.secret_access_key)]
    {
        if !(1..=1024).contains(&key.len()) || !key.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(invalid(
                field,
                format!("{field} must be 1 to 1024 printable characters, without spaces"),
            ));
        }
    }
    if request.ca_pem.as_deref().is_some_and(|pem| !has_certificate(pem)) {
        return Err(invalid("ca_pem", "the endpoint's CA is not a PEM certificate"));
    }
    Ok(SetBackupTarget { location, region: Some(region), ..request })
}

pub(super) fn bucket_of(location: &str) -> &str {
    location.split('/').nth(2).unwrap_or_default()
}

fn is_valid_location(location: &str) -> bool {
    let Some(path) = location.strip_prefix("s3://") else { return false };
    path.len() <= 512 && path.split('/').all(is_safe_name)
}

fn is_valid_endpoint(endpoint: &str, bucket: &str) -> bool {
    let text = endpoint.replacen(VIRTUAL_HOST, &format!("://{bucket}."), 1);
    if text.contains(['@', '?', '#', '{']) {
        return false;
    }
    let Ok(uri) = text.parse::<Uri>() else { return false };
    matches!(uri.scheme_str(), Some("http" | "https")) && url::Url::parse(&text).is_ok()
}

fn has_certificate(pem: &str) -> bool {
    Certificate::from_pem_bundle(pem.as_bytes()).is_ok_and(|certificates| !certificates.is_empty())
}

/// A client for one object of a [`checked`] target.
pub(crate) fn object(target: &SetBackupTarget, key: &str) -> Result<Object, String> {
    let (builder, path) = client(target, key)?;
    Object::new(builder, &path).map_err(describe)
}

fn client(target: &SetBackupTarget, key: &str) -> Result<(AmazonS3Builder, String), String> {
    let path = format!("{}/{key}", target.location.trim_start_matches("s3://"));
    let (bucket, path) = path.split_once('/').unwrap_or_default();
    let mut options = client_options()
        .with_allow_http(true)
        .with_timeout_disabled()
        .with_read_timeout(Duration::from_secs(300));
    for certificate in Certificate::from_pem_bundle(target.ca_pem.as_deref().unwrap_or_default().as_bytes())
        .map_err(describe)?
    {
        options = options.with_root_certificate(certificate);
    }
    let mut builder = AmazonS3Builder::new()
        .with_client_options(options)
        .with_retry(RetryConfig { max_retries: 3, ..RetryConfig::default() })
        .with_disable_bulk_delete(true)
        .with_bucket_name(bucket)
        .with_region(target.region.as_deref().unwrap_or_default())
        .with_access_key_id(&target.access_key_id)
        .with_secret_access_key(&target.secret_access_key);
    if let Some(endpoint) = &target.endpoint {
        let url = endpoint.trim_end_matches('/').replacen(VIRTUAL_HOST, &format!("://{bucket}."), 1);
        builder =
            builder.with_endpoint(url).with_virtual_hosted_style_request(endpoint.contains(VIRTUAL_HOST));
    }
    Ok((builder, path.to_owned()))
}

pub(crate) async fn offsite_name(context: &Context) -> Result<Option<String>, StoreError> {
    Ok(context.store.setting(OFFSITE).await?.filter(|name| !name.is_empty()))
}

pub(crate) async fn offsite(context: &Context) -> Result<Option<TargetRecord>, StoreError> {
    match offsite_name(context).await? {
        Some(name) => context.store.record(&name).await,
        None => Ok(None),
    }
}

/// Returns a backup's remote object: at its target, or in the blob store if that is a bucket. `None` for a local file.
pub(crate) fn remote(
    context: &Context,
    target: Option<TargetRecord>,
    key: &str,
) -> Result<Option<Object>, String> {
    match target {
        Some(target) => target.object(context, key).map(Some),
        None => Ok(context.blobs.backend().object(&format!("{}/{key}", super::DIRECTORY))),
    }
}
