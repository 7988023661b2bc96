//! Agent upgrades (REQ-5, REQ-6). The server repeats [`Upgrade`] until the status is final; a host acts on an ID once.

use serde::{Deserialize, Serialize};

use crate::limits::{MAX_SHORT_TEXT_CHARS, MAX_TEXT_CHARS};
use crate::trim::{Trim, sanitize_line};

/// The feature that a host announces if it can upgrade itself.
pub const FEATURE: &str = "upgrade";
/// Path prefix for binary downloads, followed by `/` and the binary's SHA-256.
pub const DOWNLOAD_PATH: &str = "/api/agent/v1/upgrades";
/// Maximum size of an agent binary, in bytes.
pub const MAX_BINARY: u64 = 1 << 30;

/// A request to replace the agent's binary. The trusted signing keys are configured on the host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct Upgrade {
    /// Identifies the attempt.
    pub upgrade_id: String,
    /// SHA-256 of the binary, in lowercase hexadecimal.
    pub sha256: String,
    /// Its size in bytes, or 0 if that is unknown.
    pub size: u64,
    /// Its minisign signature file. If empty, it is fetched from `url` with `.minisig` appended.
    pub signature: String,
    /// How long the new agent has to connect, in milliseconds.
    pub confirm_timeout_ms: u64,
    /// Where a server of the published wire format has the binary. By default it is under [`DOWNLOAD_PATH`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
}

/// Response to [`Upgrade`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct UpgradeStatus {
    pub upgrade_id: String,
    /// Progress of the attempt.
    pub phase: UpgradePhase,
    /// The version of the new binary, once it is verified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Why it failed or was rolled back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// Progress of a host's upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum UpgradePhase {
    /// The binary is being downloaded and verified.
    Downloading,
    /// The new agent is in its trial run.
    Restarting,
    /// The new binary is installed.
    Upgraded,
    /// The host had this binary already.
    Unchanged,
    /// The binary was refused. The agent did not restart.
    Failed,
    /// The new agent failed its trial, and the old one runs again.
    RolledBack,
}

impl UpgradePhase {
    /// Whether the attempt is over.
    pub const fn is_final(self) -> bool {
        !matches!(self, Self::Downloading | Self::Restarting)
    }
}

impl Trim for UpgradeStatus {
    fn trim(&mut self) {
        sanitize_line(&mut self.upgrade_id, MAX_SHORT_TEXT_CHARS);
        self.version.iter_mut().for_each(|it| sanitize_line(it, MAX_SHORT_TEXT_CHARS));
        self.error.iter_mut().for_each(|it| sanitize_line(it, MAX_TEXT_CHARS));
    }
}

/// Whether a text is a minisign signature file.
pub fn is_signature(text: &str) -> bool {
    text.len() <= 16 << 10 && minisign_verify::Signature::decode(text).is_ok()
}

/// The minisign public keys in a text, in base64. Other lines, such as the comment in `minisign.pub`, are ignored.
pub fn public_keys(text: &str) -> impl Iterator<Item = String> {
    let is_key = |line: &&str| minisign_verify::PublicKey::from_base64(line).is_ok();
    text.lines().map(str::trim).filter(is_key).map(str::to_owned)
}
