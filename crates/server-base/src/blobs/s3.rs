//! S3 access for the blob store and for volume backup targets.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::client::{DnsFuture, DnsResolver};
use object_store::path::Path as ObjectPath;
use object_store::{ClientConfigKey, ClientOptions, GetOptions, ObjectStore, ObjectStoreExt, RetryConfig};
use tokio::io::AsyncReadExt;

const PART: u64 = 8 << 20;
const MAX_PARTS: u64 = 10_000;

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

/// A key prefix in a bucket.
#[derive(Clone)]
pub(super) struct Bucket {
    s3: AmazonS3,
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
        let s3 = builder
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
            .with_disable_bulk_delete(true)
            .build();
        Ok(Self { s3: s3.map_err(io_error)?, prefix: prefix.to_owned() })
    }

    pub(super) fn object(&self, key: &str) -> Object {
        Object::new(self.s3.clone(), &format!("{}/{key}", self.prefix))
    }

    /// The names of the objects directly under a key.
    pub(super) async fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        let listed =
            self.s3.list_with_delimiter(Some(&self.object(directory).path)).await.map_err(io_error)?;
        Ok(listed.objects.iter().filter_map(|it| it.location.filename().map(str::to_owned)).collect())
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
pub struct Object {
    s3: AmazonS3,
    path: ObjectPath,
}

impl Object {
    /// The object with a key.
    pub fn new(s3: AmazonS3, key: &str) -> Self {
        Self { s3, path: key.into() }
    }

    /// Uploads bytes in one request.
    pub async fn put(&self, content: Vec<u8>) -> io::Result<()> {
        self.s3.put(&self.path, content.into()).await.map(drop).map_err(io_error)
    }

    /// Uploads a file, one part at a time.
    pub async fn write(&self, file: &Path) -> io::Result<()> {
        let mut file = tokio::fs::File::open(file).await?;
        let size = file.metadata().await?.len();
        let part_size = PART.max(size.div_ceil(MAX_PARTS));
        let mut next_part = async || {
            let mut part = Vec::with_capacity(usize::try_from(part_size.min(size)).unwrap_or(0));
            (&mut file).take(part_size).read_to_end(&mut part).await.map(|_| part)
        };
        if size <= part_size {
            return self.put(next_part().await?).await;
        }
        let mut upload = self.s3.put_multipart(&self.path).await.map_err(io_error)?;
        let parts = async {
            for _ in 0..size.div_ceil(part_size) {
                upload.put_part(next_part().await?.into()).await.map_err(io_error)?;
            }
            upload.complete().await.map(drop).map_err(io_error)
        };
        let result = parts.await;
        if result.is_err() {
            let _ = upload.abort().await;
        }
        result
    }

    /// Its size in bytes.
    pub async fn size(&self) -> io::Result<u64> {
        Ok(self.s3.head(&self.path).await.map_err(io_error)?.size)
    }

    /// The objects that have it as their prefix: the rest of each key, and the size.
    pub async fn list(&self) -> io::Result<Vec<(String, u64)>> {
        let relative = |it: object_store::ObjectMeta| {
            let key = ObjectPath::from_iter(it.location.prefix_match(&self.path)?);
            Some((key.to_string(), it.size))
        };
        let listed = self.s3.list(Some(&self.path)).map_err(io_error);
        listed.try_filter_map(|it| std::future::ready(Ok(relative(it)))).try_collect().await
    }

    /// Downloads all of it, or a range that is not empty.
    pub async fn read(&self, range: Option<Range<u64>>) -> io::Result<Chunks> {
        let response = self.s3.get_opts(&self.path, GetOptions::new().with_range(range)).await;
        Ok(response.map_err(io_error)?.into_stream().map_err(io_error).boxed())
    }

    /// Deletes it, if it exists.
    pub async fn delete(&self) -> io::Result<()> {
        match self.s3.delete(&self.path).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(io_error(error)),
        }
    }
}

fn io_error(error: object_store::Error) -> io::Error {
    let is_missing = matches!(error, object_store::Error::NotFound { .. });
    io::Error::new(if is_missing { io::ErrorKind::NotFound } else { io::ErrorKind::Other }, describe(error))
}

/// An error in one bounded line. An S3 error document is reduced to its code and message.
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
