//! Where a blob store is: the value of `--blob-store`.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

/// A directory or an S3 bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BlobLocation {
    /// A directory, which may be a network mount.
    Directory(PathBuf),
    /// A bucket. Its endpoint and credentials come from the `AWS_*` variables.
    S3 {
        /// The bucket's name.
        bucket: String,
        /// The key prefix, without leading or trailing slashes. May be empty.
        prefix: String,
    },
}

impl FromStr for BlobLocation {
    type Err = String;

    /// Errors do not repeat the text, which may hold credentials.
    fn from_str(text: &str) -> Result<Self, String> {
        let Some((scheme, rest)) = text.split_once("://") else { return Ok(Self::Directory(text.into())) };
        if scheme != "s3" {
            return Err(
                "must be a directory or s3://BUCKET/PREFIX; set a custom endpoint in AWS_ENDPOINT_URL".into(),
            );
        }
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let prefix = prefix.trim_end_matches('/');
        let is_name = |name: &str| {
            !matches!(name, "" | "." | "..")
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
        };
        if !is_name(bucket) || !(prefix.is_empty() || prefix.split('/').all(is_name)) {
            return Err(
                "use s3://BUCKET/PREFIX with letters, digits, '-', '.' and '_'; credentials belong in \
                        AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
                    .into(),
            );
        }
        Ok(Self::S3 { bucket: bucket.to_owned(), prefix: prefix.to_owned() })
    }
}

impl fmt::Display for BlobLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => path.display().fmt(f),
            Self::S3 { bucket, prefix } if prefix.is_empty() => write!(f, "s3://{bucket}"),
            Self::S3 { bucket, prefix } => write!(f, "s3://{bucket}/{prefix}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locations_round_trip() {
        for text in ["/mnt/blobs", "blobs", "s3://bucket", "s3://my.bucket/muster/prod"] {
            assert_eq!(text.parse::<BlobLocation>().unwrap().to_string(), text);
        }
        assert_eq!("s3://bucket/".parse::<BlobLocation>().unwrap().to_string(), "s3://bucket");
    }

    #[test]
    fn invalid_locations_are_refused_without_echoing_credentials() {
        for text in [
            "s3://",
            "s3://id:hunter2@bucket",
            "https://id:hunter2@s3",
            "s3://b/../c",
            "s3://b//c",
            "s3://b?k=hunter2",
        ] {
            assert!(!text.parse::<BlobLocation>().unwrap_err().contains("hunter2"), "{text}");
        }
    }
}
