//! The recovery file: the backup key, with the off-site target in a comment. It is a valid age identity file, and an
//! exported key is a recovery file without a target.

use age::secrecy::ExposeSecret;
use age::x25519::Identity;
use hosting_api::volumes::SetBackupTarget;

/// Leaves room for a bundle of CA certificates.
pub const MAX_FILE_BYTES: usize = 1 << 20;
const TARGET: &str = "# target:";

/// What opens an installation's backups.
#[derive(Clone)]
pub struct RecoveryFile {
    pub(super) identity: Identity,
    /// The keys that the server has imported.
    pub(super) imported: Vec<Identity>,
    pub target: Option<SetBackupTarget>,
}

impl std::fmt::Debug for RecoveryFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RecoveryFile").field("target", &self.target).finish_non_exhaustive()
    }
}

impl RecoveryFile {
    /// An error never quotes the text.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.len() > MAX_FILE_BYTES {
            return Err("it is larger than 1 MiB, so it is no recovery file".to_owned());
        }
        let mut identities = Vec::new();
        let mut target = None;
        for (number, line) in (1..).zip(text.lines().map(model::text::trim)) {
            let damaged =
                |part| format!("the {part} in line {number} is damaged; use another copy of the file");
            if let Some(json) = line.strip_prefix(TARGET) {
                target = Some(serde_json::from_str(json).map_err(|_| damaged("target"))?);
            } else if line.starts_with("AGE-SECRET-KEY-") {
                identities.push(line.parse::<Identity>().map_err(|_| damaged("key"))?);
            }
        }
        let mut identities = identities.into_iter();
        let identity = identities
            .next()
            .ok_or("it has no backup key; use the output of muster volumes recovery-file or export-key")?;
        Ok(Self { identity, imported: identities.collect(), target })
    }

    pub(super) fn identities(&self) -> Vec<Identity> {
        [&self.identity].into_iter().chain(&self.imported).cloned().collect()
    }

    pub(super) fn text(&self) -> String {
        let mut lines = vec![
            "# Muster recovery file. It opens every backup and secret, so keep it private and away from the server.".to_owned(),
            "# On a new machine, run: muster recover FILE".to_owned(),
        ];
        lines.extend(self.target.iter().map(|target| format!("{TARGET} {}", serde_json::json!(target))));
        lines.extend(self.identities().iter().map(|key| key.to_string().expose_secret().to_owned()));
        lines.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[expect(deprecated, reason = "backup keys are X25519")]
    fn text() -> String {
        let target = SetBackupTarget {
            location: "s3://acme".into(),
            secret_access_key: "hidden".into(),
            ca_pem: Some("a\nb".into()),
            ..Default::default()
        };
        RecoveryFile {
            identity: Identity::generate(),
            imported: vec![Identity::generate()],
            target: Some(target),
        }
        .text()
    }

    #[test]
    fn file_survives_an_editor() {
        let text = text();
        let edited = format!("\u{feff}{}\r\n\r\n", text.replace('\n', " \r\n  "));
        assert_eq!(RecoveryFile::parse(&edited).unwrap().text(), text);
    }

    #[test]
    fn damage_is_named_and_not_quoted() {
        let (text, error) = (text(), |text: &str| RecoveryFile::parse(text).unwrap_err());
        assert_eq!(
            error(&text[..text.len() - 1]),
            "the key in line 5 is damaged; use another copy of the file"
        );
        assert_eq!(
            error(&text.replace('}', "")),
            "the target in line 3 is damaged; use another copy of the file"
        );
        assert!(error("muster-key-1 0123 4567").starts_with("it has no backup key"));
    }
}
