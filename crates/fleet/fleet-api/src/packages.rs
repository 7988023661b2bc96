//! /api/v1/packages: the files that agents install. Roll one out through [`crate::assignments`] as `package/NAME`.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::states;

/// The largest package file, in bytes.
pub const MAX_PACKAGE_BYTES: u64 = 4 << 30;
/// The largest signature, in bytes: room for a Sigstore bundle.
pub const MAX_SIGNATURE_BYTES: usize = 32 << 10;

/// Response of `GET /packages`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PackageList {
    /// All packages, by name.
    pub items: Vec<Package>,
}

/// A package with its versions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Package {
    /// The name that agents see.
    pub name: String,
    /// `top-level` or `addon`.
    #[schema(value_type = states::PackageType)]
    pub r#type: String,
    /// Number of assignments.
    pub assignments: u64,
    /// Most recently created first.
    pub versions: Vec<PackageVersion>,
    /// After an upload without a signature: BLAKE2b-512 of that file, in hexadecimal, which minisign signs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blake2b: Option<String>,
}

/// One version of a package.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PackageVersion {
    /// The version that agents see.
    pub version: String,
    /// The revision number to use in assignments.
    pub revision: u32,
    /// Who created it.
    pub author: String,
    /// When it was created, RFC 3339.
    pub created_at: String,
    /// One file per platform.
    pub files: Vec<PackageFile>,
}

/// A version's file for one platform.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PackageFile {
    /// `os/arch`, or `any`.
    pub platform: String,
    /// Size in bytes.
    pub size: u64,
    /// SHA-256 of the content, in hexadecimal.
    pub sha256: String,
    /// Whether it has a signature. Agents verify signatures; the server does not.
    pub signed: bool,
}

/// Query of `PUT /packages/{name}/versions/{version}`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct PackageUpload {
    /// `os/arch`, matched with the agent's `os.type` and `host.arch`. Default: `any`.
    pub platform: Option<String>,
    /// `top-level` or `addon`. Default: the package's type, or `top-level` for a new package.
    pub r#type: Option<String>,
    /// The detached signature, in base64.
    pub signature: Option<String>,
    /// The expected SHA-256 of the body, in hexadecimal.
    pub sha256: Option<String>,
}

/// Body of `PUT /packages/{name}/versions/{version}/signature`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PackageSignature {
    /// The platform of the file, as the package lists it.
    pub platform: String,
    /// The text of the detached signature, up to 32 KiB.
    pub signature: String,
}

/// The key that the console's install command makes a supervisor trust. The server never has its secret half.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PackageKey {
    /// A minisign public key, or null if none is set.
    #[schema(required)]
    pub public_key: Option<String>,
}
