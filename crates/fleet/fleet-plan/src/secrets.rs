//! The decrypted configuration secrets, which are substituted into offers and masked in reports.

use std::fmt;
use std::sync::Arc;

use agent_config::layers::{VARIABLES_FILE, Values, needs_rendering};
use agent_config::secret::template::{Reference, Template};
use agent_config::secret::{Scrubber, render};
use agent_config::{ConfigFiles, Problem};
use fleet_store::{ConfigSecret, Store};
use model::document::Severity;
use opamp_proto::server::ConfigOffer;
use redact::redact_message;
use server_base::secrets::Sealer;
use store::StoreError;
use zeroize::Zeroizing;

type Version = (ConfigSecret, Zeroizing<String>);

/// All versions of all secrets.
pub struct Secrets {
    pub sealer: Sealer,
    /// Current versions first, by name.
    pub versions: Vec<Version>,
    /// A keyed hash of each version's value.
    digests: Vec<[u8; 32]>,
    /// Also masks retired versions.
    pub scrubber: Scrubber,
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secrets").finish_non_exhaustive()
    }
}

impl Secrets {
    pub(crate) async fn load(store: &Store, sealer: Sealer) -> Result<Self, StoreError> {
        let open = |row: ConfigSecret| {
            let bytes = sealer.open(&ConfigSecret::sealed_as(&row.name, row.version), &row.sealed).ok()?;
            Some((row, Zeroizing::new(std::str::from_utf8(&bytes).ok()?.to_owned())))
        };
        let versions: Option<_> = store.config_secrets().await?.into_iter().map(open).collect();
        Ok(Self::new(sealer, versions.ok_or(StoreError::Corrupt("configuration secret"))?))
    }

    fn new(sealer: Sealer, mut versions: Vec<Version>) -> Self {
        versions.sort_by(|(a, _), (b, _)| (!a.is_current, &a.name).cmp(&(!b.is_current, &b.name)));
        let scrubber = Scrubber::new(versions.iter().map(|(row, value)| (row.name.as_str(), value.as_str())));
        let digests =
            versions.iter().map(|(_, value)| sealer.fingerprint("config-value", value.as_bytes())).collect();
        Self { sealer, versions, digests, scrubber }
    }

    /// A copy in which `name` is retired, and replaced if `new` is given.
    pub fn replacing(&self, name: &str, new: Option<Version>) -> Self {
        let mut versions = self.versions.clone();
        versions.iter_mut().for_each(|(row, _)| row.is_current &= row.name != name);
        versions.extend(new);
        Self::new(self.sealer.clone(), versions)
    }

    pub fn get(&self, name: &str) -> Option<&Version> {
        self.versions.get(self.index(name)?)
    }

    /// The index of a secret's current version.
    pub(crate) fn index(&self, name: &str) -> Option<usize> {
        self.versions
            .binary_search_by_key(&(false, name), |(row, _)| (!row.is_current, row.name.as_str()))
            .ok()
    }

    /// The name and the value at an index.
    pub(crate) fn at(&self, index: usize) -> (&str, &str) {
        let (row, value) = &self.versions[index];
        (&row.name, value)
    }

    pub(crate) fn digest(&self, index: usize) -> &[u8; 32] {
        &self.digests[index]
    }

    /// Runs the checks that do not depend on an agent: reference syntax, and secrets that are referenced by a fixed
    /// name.
    pub fn check(&self, files: &ConfigFiles) -> Result<(), Problem> {
        if !needs_rendering(files) {
            return self.offer(files).map(drop);
        }
        let (template, values) = (Template::of(files)?, Values::of(files)?);
        let problem = |name: &str, reason: &str| {
            let file = files.iter().find(|file| file.body.contains(&format!("${{secret:{name}}}")));
            let file = file.map_or(VARIABLES_FILE, |file| &file.name).to_owned();
            Problem {
                file,
                line: 0,
                column: 0,
                severity: Severity::Error,
                message: format!("secret {name:?} {reason}"),
            }
        };
        let find = |name: &str| {
            let missing =
                || problem(name, &format!("not found; set it with `muster configs secrets set {name}`"));
            self.get(name).map(|(_, value)| value.as_str()).ok_or_else(missing)
        };
        for placeholder in template.placeholders() {
            if let Reference::Secret(name) = &placeholder.reference {
                placeholder.check(find(name)?).map_err(|reason| problem(name, reason))?;
            }
        }
        values.secrets.values().try_for_each(|name| find(name).map(drop))
    }

    /// The current versions, by name.
    pub fn current(&self) -> impl Iterator<Item = &ConfigSecret> {
        self.versions.iter().map(|(row, _)| row).filter(|row| row.is_current)
    }

    /// The files with the secrets filled in.
    pub fn render(&self, files: &ConfigFiles) -> Result<ConfigFiles, Problem> {
        render(files, |name| self.get(name).map(|(_, value)| value.as_str()))
    }

    /// A keyed hash of one part of a connection settings offer.
    pub fn segment(&self, content: &[u8]) -> u64 {
        let digest = self.sealer.fingerprint("connection-offer", content);
        u64::from_be_bytes(std::array::from_fn(|index| digest[index]))
    }

    /// The offer for these files, with the secrets filled in.
    pub fn offer(&self, files: &ConfigFiles) -> Result<Arc<ConfigOffer>, Problem> {
        let rendered = self.render(files)?;
        if rendered == *files {
            return Ok(ConfigOffer::new(files.to_wire()));
        }
        // Viewers see the hash and the rest of the text, so an unkeyed hash would let them test guesses.
        let hash = self.sealer.fingerprint("config-offer", &[files.hash(), rendered.hash()].concat());
        Ok(ConfigOffer::with_hash(rendered.to_wire(), hash.to_vec().into()))
    }

    /// Masks stored secrets and anything that looks like a secret in free text.
    pub fn mask(&self, text: &str) -> String {
        redact_message(&self.scrubber.scrub_text(text))
    }
}
