//! S3 access for the blob store and for volume backup targets.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use backoff::Exponential;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::client::{DnsFuture, DnsResolver};
use object_store::multipart::MultipartStore;
use object_store::path::Path as ObjectPath;
use object_store::{
    ClientConfigKey, ClientOptions, GetOptions, GetResult, ObjectStore, ObjectStoreExt, PutPayload,
    RetryConfig,
};
use tokio::io::AsyncReadExt;

use crate::simulation::{self, Simulation};

const MIN_PART_SIZE: u64 = 8 << 20;
/// Maximum number of parts per upload. AWS allows 10,000, but Scaleway only 1,000.
const MAX_PARTS: u64 = 1_000;
/// Backoff for this module's retries. They follow the client's own retries, which last less than a second in total.
const BACKOFF: Exponential = Exponential::seconds(1, 30);
/// Retries of a transfer's first request. Few, so that an outage is reported soon.
const FIRST_RETRIES: u32 = 2;
/// Retries of each later request. They last about a minute in total.
const LATER_RETRIES: u32 = 6;

/// A stream of a file's bytes.
pub type Chunks = BoxStream<'static, io::Result<Bytes>>;

/// Default client options, with DNS resolution that does not use libc.
pub fn client_options() -> ClientOptions {
    ClientOptions::new().with_dns_resolver(Arc::new(Resolver))
}

#[derive(Debug)]
struct Resolver;

impl DnsResolver for Resolver {
    fn resolve(&self, host: &str) -> DnsFuture {
        let host = host.to_owned();
        Box::pin(async move { Ok(outbound::dns::addresses(&host).await?) })
    }
}

/// S3, or a simulation's bucket.
trait Service: ObjectStore + MultipartStore {}

impl<T: ObjectStore + MultipartStore> Service for T {}

struct Client {
    s3: Arc<dyn Service>,
    builder: AmazonS3Builder,
    /// Client for writes after the bucket has required checksums, as a bucket with Object Lock does. It is not the
    /// default, because some stores reject checksums.
    with_checksums: OnceLock<Arc<dyn Service>>,
}

impl Client {
    fn new(builder: AmazonS3Builder) -> io::Result<Arc<Self>> {
        let name = builder.get_config_value(&AmazonS3ConfigKey::Bucket);
        let s3: Arc<dyn Service> = match Simulation::current() {
            Some(simulation) if name.as_deref() == Some(simulation::BUCKET) => simulation.bucket.clone(),
            _ => Arc::new(builder.clone().build().map_err(io_error)?),
        };
        Ok(Arc::new(Self { s3, builder, with_checksums: OnceLock::new() }))
    }

    async fn with_checksum_fallback<F>(&self, write: impl Fn(Arc<dyn Service>) -> F) -> io::Result<()>
    where
        F: Future<Output = io::Result<()>>,
    {
        if let Some(s3) = self.with_checksums.get() {
            return write(s3.clone()).await;
        }
        match write(self.s3.clone()).await {
            Err(error) if requires_checksum(&error.to_string()) => {
                let s3 = self
                    .builder
                    .clone()
                    .with_checksum_algorithm(Checksum::SHA256)
                    .build()
                    .map_err(io_error)?;
                write(self.with_checksums.get_or_init(|| Arc::new(s3)).clone()).await
            }
            written => written,
        }
    }
}

fn requires_checksum(error: &str) -> bool {
    let error = error.to_ascii_lowercase();
    error.contains("content-md5") || error.contains("x-amz-checksum")
}

/// Retries a request on transient errors.
async fn retry<T, F>(retries: u32, request: impl Fn() -> F) -> io::Result<T>
where
    F: Future<Output = object_store::Result<T>>,
{
    let mut delays = BACKOFF.delays(retries);
    loop {
        let error = match request().await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        let is_transient =
            matches!(error, object_store::Error::Generic { .. }) && !requires_checksum(&error.to_string());
        match delays.next().filter(|_| is_transient) {
            Some(delay) => tokio::time::sleep(delay).await,
            None => return Err(io_error(error)),
        }
    }
}

/// A key prefix in a bucket.
#[derive(Clone)]
pub(super) struct Bucket {
    client: Arc<Client>,
    prefix: String,
}

impl std::fmt::Debug for Bucket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Bucket").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}

impl Bucket {
    /// A client configured by the `AWS_*` variables. It does not connect yet.
    pub(super) fn from_env(bucket: &str, prefix: &str) -> io::Result<Self> {
        let client = AmazonS3ConfigKey::Client;
        // `AmazonS3Builder::from_env` cannot be given a resolver without losing the client options that it read.
        let mut builder = AmazonS3Builder::new().with_client_options(client_options());
        for (name, value) in std::env::vars_os() {
            if let Some((name, value)) = name.to_str().filter(|it| it.starts_with("AWS_")).zip(value.to_str())
                && let Ok(key) = name.to_ascii_lowercase().parse()
            {
                builder = builder.with_config(key, value);
            }
        }
        check_settings(&builder).map_err(io::Error::other)?;
        let builder = builder
            .with_bucket_name(bucket)
            .with_allow_http(true)
            // The default limits a whole download to 30 s.
            .with_config(client(ClientConfigKey::Timeout), "24h")
            .with_config(client(ClientConfigKey::ReadTimeout), "120s")
            .with_retry(RetryConfig {
                max_retries: 3,
                retry_timeout: Duration::from_secs(30),
                ..RetryConfig::default()
            })
            .with_disable_bulk_delete(true);
        Ok(Self { client: Client::new(builder)?, prefix: prefix.to_owned() })
    }

    pub(super) fn object(&self, key: &str) -> Object {
        Object {
            client: self.client.clone(),
            path: format!("{}/{key}", self.prefix).into(),
            is_read_only: false,
        }
    }

    /// The names of the objects directly under a key.
    pub(super) async fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        self.object(directory).children().await
    }
}

/// The client panics on values that do not fit in a URL or a header, such as a key with a trailing newline.
fn check_settings(builder: &AmazonS3Builder) -> Result<(), String> {
    use AmazonS3ConfigKey::{AccessKeyId, Endpoint, Region, S3Endpoint, Token};
    let is_url = |text: &str| {
        text.parse::<http::Uri>().is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")))
            && url::Url::parse(text).is_ok()
            && !text.contains(['@', '?', '#'])
    };
    if [Endpoint, S3Endpoint]
        .iter()
        .filter_map(|key| builder.get_config_value(key))
        .any(|text| !is_url(&text))
    {
        return Err("AWS_ENDPOINT_URL must be a URL such as https://s3.example.com".to_owned());
    }
    for (key, name) in
        [(AccessKeyId, "AWS_ACCESS_KEY_ID"), (Token, "AWS_SESSION_TOKEN"), (Region, "AWS_REGION")]
    {
        if builder
            .get_config_value(&key)
            .is_some_and(|text| !text.bytes().all(|byte| byte.is_ascii_graphic()))
        {
            return Err(format!("{name} contains whitespace or non-ASCII characters"));
        }
    }
    Ok(())
}

/// An object in a bucket. Errors are one bounded line, of kind `NotFound` if the object does not exist.
#[derive(Clone)]
pub struct Object {
    client: Arc<Client>,
    path: ObjectPath,
    is_read_only: bool,
}

impl Object {
    /// The object with a key.
    pub fn new(builder: AmazonS3Builder, key: &str) -> io::Result<Self> {
        Ok(Self { client: Client::new(builder)?, path: key.into(), is_read_only: false })
    }

    /// The object with a key below this one. It shares the connections.
    #[must_use]
    pub fn child(&self, key: &str) -> Self {
        Self { path: format!("{}/{key}", self.path).into(), ..self.clone() }
    }

    /// Makes every write and deletion fail, also of the objects below this one.
    #[must_use]
    pub fn read_only(self) -> Self {
        Self { is_read_only: true, ..self }
    }

    fn require_writable(&self) -> io::Result<()> {
        if self.is_read_only {
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, "this server only reads the bucket"));
        }
        Ok(())
    }

    /// The names of the objects directly under this key.
    pub async fn children(&self) -> io::Result<Vec<String>> {
        let listed = self.client.s3.list_with_delimiter(Some(&self.path)).await.map_err(io_error)?;
        Ok(listed.objects.iter().filter_map(|found| Some(self.relative(found)?.0)).collect())
    }

    /// The ID of the object's version, if the bucket names one.
    pub async fn version(&self) -> io::Result<Option<String>> {
        Ok(self.client.s3.head(&self.path).await.map_err(io_error)?.version)
    }

    /// Like [`Self::list`], without the requests for some directories directly under this key.
    pub async fn list_except(&self, skipped: &[&str]) -> io::Result<Vec<(String, u64)>> {
        let top = self.client.s3.list_with_delimiter(Some(&self.path)).await.map_err(io_error)?;
        let mut all: Vec<_> = top.objects.iter().filter_map(|it| self.relative(it)).collect();
        let names = top.common_prefixes.iter().filter_map(|it| it.filename().map(str::to_owned));
        let names: Vec<_> = names.filter(|it| !skipped.contains(&it.as_str())).collect();
        let list = |name: String| async move { self.child(&name).list().await.map(|found| (name, found)) };
        let mut lists = stream::iter(names).map(list).buffered(8);
        while let Some((name, found)) = lists.try_next().await? {
            all.extend(found.into_iter().map(|(key, size)| (format!("{name}/{key}"), size)));
        }
        Ok(all)
    }

    /// Uploads bytes in one request.
    pub async fn put(&self, content: Vec<u8>) -> io::Result<()> {
        self.put_bytes(content.into()).await
    }

    /// Like [`Self::put`], for bytes that the caller still needs.
    pub async fn put_bytes(&self, content: Bytes) -> io::Result<()> {
        self.require_writable()?;
        let content = &PutPayload::from(content);
        let put = |s3: Arc<dyn Service>| async move {
            retry(FIRST_RETRIES, || s3.put(&self.path, content.clone())).await.map(drop)
        };
        self.client.with_checksum_fallback(put).await
    }

    /// Uploads a file. One part at a time is in memory, and a part that fails is sent again.
    pub async fn write(&self, file: &Path) -> io::Result<()> {
        self.require_writable()?;
        let size = tokio::fs::metadata(file).await?.len();
        if size <= MIN_PART_SIZE {
            return self.put(tokio::fs::read(file).await?).await;
        }
        self.client.with_checksum_fallback(|s3| self.write_parts(s3, file, size)).await
    }

    async fn write_parts(&self, s3: Arc<dyn Service>, file: &Path, size: u64) -> io::Result<()> {
        let (mut file, part_size) = (tokio::fs::File::open(file).await?, part_size(size));
        let upload = retry(FIRST_RETRIES, || s3.create_multipart(&self.path)).await?;
        let send = async {
            let mut parts = Vec::new();
            for _ in 0..size.div_ceil(part_size) {
                let mut part = Vec::with_capacity(usize::try_from(part_size).unwrap_or(0));
                (&mut file).take(part_size).read_to_end(&mut part).await?;
                let (part, index) = (PutPayload::from(part), parts.len());
                parts.push(
                    retry(LATER_RETRIES, || s3.put_part(&self.path, &upload, index, part.clone())).await?,
                );
            }
            let completed =
                retry(LATER_RETRIES, || s3.complete_multipart(&self.path, &upload, parts.clone())).await;
            match completed {
                // If the response to a completion is lost, the retry finds no upload.
                Err(error)
                    if error.kind() == io::ErrorKind::NotFound && self.size().await.ok() == Some(size) =>
                {
                    Ok(())
                }
                completed => completed.map(drop),
            }
        };
        let result = send.await;
        if result.is_err() {
            let _ = s3.abort_multipart(&self.path, &upload).await;
        }
        result
    }

    /// Returns the object's size in bytes.
    pub async fn size(&self) -> io::Result<u64> {
        Ok(self.client.s3.head(&self.path).await.map_err(io_error)?.size)
    }

    /// Lists the objects under this key, each as its relative key and size.
    pub async fn list(&self) -> io::Result<Vec<(String, u64)>> {
        let listed = self.client.s3.list(Some(&self.path)).map_err(io_error);
        listed.try_filter_map(|it| std::future::ready(Ok(self.relative(&it)))).try_collect().await
    }

    /// Like [`Self::list`], with a text for each object that changes when it is rewritten.
    pub async fn list_with_versions(&self) -> io::Result<Vec<(String, u64, String)>> {
        let mut listed = self.client.s3.list(Some(&self.path));
        let mut all = Vec::new();
        while let Some(found) = listed.try_next().await.map_err(io_error)? {
            let etag = found.e_tag.as_deref().unwrap_or_default();
            let version = format!("{} {etag}", found.last_modified.timestamp_millis());
            all.extend(self.relative(&found).map(|(key, size)| (key, size, version)));
        }
        Ok(all)
    }

    fn relative(&self, found: &object_store::ObjectMeta) -> Option<(String, u64)> {
        Some((ObjectPath::from_iter(found.location.prefix_match(&self.path)?).to_string(), found.size))
    }

    /// Downloads the object or a non-empty range of it. An interrupted download resumes at its offset.
    pub async fn read(&self, range: Option<Range<u64>>) -> io::Result<Chunks> {
        let response = self.get(FIRST_RETRIES, GetOptions::new().with_range(range)).await?;
        let (rest, etag) = (response.range.clone(), response.meta.e_tag.clone());
        let download = Download { object: self.clone(), remaining: rest, etag, body: response.into_stream() };
        Ok(stream::try_unfold(download, Download::next).boxed())
    }

    async fn get(&self, retries: u32, options: GetOptions) -> io::Result<GetResult> {
        retry(retries, || self.client.s3.get_opts(&self.path, options.clone())).await
    }

    /// Deletes the object, if it exists.
    pub async fn delete(&self) -> io::Result<()> {
        self.require_writable()?;
        match self.client.s3.delete(&self.path).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(io_error(error)),
        }
    }
}

fn part_size(size: u64) -> u64 {
    MIN_PART_SIZE.max(size.div_ceil(MAX_PARTS))
}

struct Download {
    object: Object,
    remaining: Range<u64>,
    etag: Option<String>,
    body: BoxStream<'static, object_store::Result<Bytes>>,
}

impl Download {
    async fn next(mut self) -> io::Result<Option<(Bytes, Self)>> {
        let mut delays = BACKOFF.delays(LATER_RETRIES);
        loop {
            let error = match self.body.try_next().await {
                Ok(Some(chunk)) => {
                    self.remaining.start += chunk.len() as u64;
                    return Ok(Some((chunk, self)));
                }
                Err(error) if !self.remaining.is_empty() => io_error(error),
                _ => return Ok(None),
            };
            tokio::time::sleep(delays.next().ok_or(error)?).await;
            let rest = GetOptions::new().with_range(Some(self.remaining.clone()));
            let response = self.object.get(LATER_RETRIES, rest).await?;
            if response.meta.e_tag != self.etag {
                return Err(io::Error::other("the object changed during its download"));
            }
            self.body = response.into_stream();
        }
    }
}

fn io_error(error: object_store::Error) -> io::Error {
    let is_missing = matches!(error, object_store::Error::NotFound { .. });
    io::Error::new(if is_missing { io::ErrorKind::NotFound } else { io::ErrorKind::Other }, describe(error))
}

/// Formats an error as one line of bounded length. An S3 error document is reduced to its code and message.
pub fn describe(error: impl std::error::Error) -> String {
    let mut text = error.to_string();
    let element = |name: &str| Some(text.split_once(&format!("<{name}>"))?.1.split('<').next()?.to_owned());
    if let Some(code) = element("Code") {
        text = format!("{code}: {}", element("Message").unwrap_or_default());
    } else if let Some(cause) =
        std::iter::successors(error.source(), |it| it.source()).last().map(ToString::to_string)
        && !text.contains(&cause)
    {
        text = format!("{text}: {cause}");
    }
    let text = text.split_once("error sending request: ").map_or(text.as_str(), |(_, cause)| cause);
    text.chars().map(|it| if it.is_control() { ' ' } else { it }).take(600).collect()
}

#[cfg(test)]
mod tests;
