//! The secrets that configurations reference: decrypted once, held in the plan and substituted into offers.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use agent_config::layers::{VARIABLES_FILE, Values, needs_rendering};
use agent_config::redact::redact_message;
use agent_config::secret::template::{Reference, Template};
use agent_config::secret::{Scrubber, references, render};
use agent_config::{ConfigFiles, Problem, Severity};
use model::RevisionId;
use opamp_proto::server::ConfigOffer;
use opamp_server::Server;
use serde_json::json;
use server_base::secrets::Sealer;
use store::{AuditEntry, ConfigSecret, Store, StoreError};
use zeroize::Zeroizing;

use super::{ChangeError, Configs, Plan, to_config_files};
use crate::opamp::Endpoint;

type Version = (ConfigSecret, Zeroizing<String>);

/// All versions of all secrets.
pub(crate) struct Secrets {
    pub(super) sealer: Sealer,
    /// Current versions first, by name.
    versions: Vec<Version>,
    /// A keyed hash of each version's value.
    digests: Vec<[u8; 32]>,
    /// Also masks retired versions.
    pub(crate) scrubber: Scrubber,
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secrets").finish_non_exhaustive()
    }
}

impl Secrets {
    pub(super) async fn load(store: &Store, sealer: Sealer) -> Result<Self, StoreError> {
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
    fn replacing(&self, name: &str, new: Option<Version>) -> Self {
        let mut versions = self.versions.clone();
        versions.iter_mut().for_each(|(row, _)| row.is_current &= row.name != name);
        versions.extend(new);
        Self::new(self.sealer.clone(), versions)
    }

    fn get(&self, name: &str) -> Option<&Version> {
        self.versions.get(self.index(name)?)
    }

    /// The index of a secret's current version.
    pub(super) fn index(&self, name: &str) -> Option<usize> {
        self.versions
            .binary_search_by_key(&(false, name), |(row, _)| (!row.is_current, row.name.as_str()))
            .ok()
    }

    /// The name and the value at an index.
    pub(super) fn at(&self, index: usize) -> (&str, &str) {
        let (row, value) = &self.versions[index];
        (&row.name, value)
    }

    pub(super) fn digest(&self, index: usize) -> &[u8; 32] {
        &self.digests[index]
    }

    /// Runs the checks that do not depend on an agent: reference syntax, and secrets that are referenced by a fixed
    /// name.
    pub(crate) fn check(&self, files: &ConfigFiles) -> Result<(), Problem> {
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
        for hole in template.placeholders() {
            if let Reference::Secret(name) = &hole.reference {
                hole.check(find(name)?).map_err(|reason| problem(name, reason))?;
            }
        }
        values.secrets.values().try_for_each(|name| find(name).map(drop))
    }

    /// The current versions, by name.
    pub(crate) fn current(&self) -> impl Iterator<Item = &ConfigSecret> {
        self.versions.iter().map(|(row, _)| row).filter(|row| row.is_current)
    }

    /// The files with the secrets filled in.
    pub(crate) fn render(&self, files: &ConfigFiles) -> Result<ConfigFiles, Problem> {
        render(files, |name| self.get(name).map(|(_, value)| value.as_str()))
    }

    /// A keyed hash of one part of a connection settings offer.
    pub(super) fn segment(&self, content: &[u8]) -> u64 {
        let digest = self.sealer.fingerprint("connection-offer", content);
        u64::from_be_bytes(std::array::from_fn(|index| digest[index]))
    }

    /// The offer for these files, with the secrets filled in.
    pub(crate) fn offer(&self, files: &ConfigFiles) -> Result<Arc<ConfigOffer>, Problem> {
        let rendered = self.render(files)?;
        if rendered == *files {
            return Ok(ConfigOffer::new(files.to_wire()));
        }
        // Viewers see the hash and the rest of the text, so an unkeyed hash would let them test guesses.
        let hash = self.sealer.fingerprint("config-offer", &[files.hash(), rendered.hash()].concat());
        Ok(ConfigOffer::with_hash(rendered.to_wire(), hash.to_vec().into()))
    }

    /// Masks stored secrets and anything that looks like a secret in free text.
    pub(crate) fn mask(&self, text: &str) -> String {
        redact_message(&self.scrubber.text(text))
    }
}

impl Configs {
    /// Sets a secret, and offers the new value to all agents that use it. Setting the same value changes nothing.
    pub(crate) async fn set_secret(
        &self,
        server: &Server<Endpoint>,
        name: String,
        value: Zeroizing<String>,
        audit: AuditEntry,
    ) -> Result<ConfigSecret, ChangeError> {
        let _changing = self.changing.lock().await;
        let plan = self.plan();
        let old = &plan.secrets;
        if let Some((row, _)) = old.get(&name).filter(|(_, current)| *current == value) {
            return Ok(row.clone());
        }
        let versions = old.versions.iter().filter(|(row, _)| row.name == name).map(|(row, _)| row.version);
        let version = versions.max().unwrap_or(0) + 1;
        let sealed = old.sealer.seal(&ConfigSecret::sealed_as(&name, version), value.as_bytes())?;
        let created_by = audit.actor.name.clone();
        let row = ConfigSecret { name, version, sealed, created_by, created_at: audit.at, is_current: true };
        let next =
            plan.with_secrets(old.replacing(&row.name, Some((row.clone(), value))), &self.store).await?;
        for known in next.revisions() {
            if let Some(files) = known.files.as_ref().filter(|files| old.check(files).is_ok()) {
                next.secrets
                    .check(files)
                    .map_err(|problem| unusable(&known.config, known.number, &problem))?;
            }
        }
        self.store
            .put_config_secret(row.clone(), audit.with(None, Some(json!({ "version": version }))))
            .await?;
        self.set_plan(next);
        Self::decide_all(server).await;
        Ok(row)
    }

    /// Removes a secret that is not in use; false if there is no such secret.
    pub(crate) async fn remove_secret(&self, name: &str, audit: AuditEntry) -> Result<bool, ChangeError> {
        let _changing = self.changing.lock().await;
        let plan = self.plan();
        let Some((row, _)) = plan.secrets.get(name) else { return Ok(false) };
        if let Some(users) = self.secret_users().await?.remove(name) {
            let users = Vec::from_iter(users).join(", ");
            return Err(ChangeError::Secret(format!(
                "secret {name:?} is used by {users}; save and roll out a revision without it first"
            )));
        }
        let next = plan.with_secrets(plan.secrets.replacing(name, None), &self.store).await?;
        let entry = audit.with(Some(json!({ "version": row.version })), None);
        self.store.retire_config_secret(name.to_owned(), entry).await?;
        self.set_plan(next);
        Ok(true)
    }

    /// For each secret, the configurations whose latest, assigned or pinned revisions reference it.
    pub(crate) async fn secret_users(&self) -> Result<BTreeMap<String, BTreeSet<String>>, StoreError> {
        let (mut revisions, mut cursor) = (self.plan().revisions_in_use(), None);
        loop {
            let page = self.store.configs(None, cursor, 500).await?;
            revisions.extend(page.items.iter().map(|config| config.latest.id));
            cursor = page.next;
            if cursor.is_none() {
                break;
            }
        }
        revisions.extend(self.store.connection_profiles().await?.iter().map(|profile| profile.latest.id));
        let (plan, mut users) = (self.plan(), BTreeMap::<_, BTreeSet<_>>::new());
        for id in revisions {
            let Some((config, _, files)) = self.store.revision_by_id(id).await? else { continue };
            for name in to_config_files(&files).iter().flat_map(|files| used(&plan, files)) {
                users.entry(name).or_default().insert(config.clone());
            }
        }
        Ok(users)
    }

    /// Refuses a revision whose secrets cannot be filled in, such as an old one whose secret has been removed.
    pub(super) async fn require_secrets(&self, plan: &Plan, id: RevisionId) -> Result<(), ChangeError> {
        if let Some((config, row, files)) = self.store.revision_by_id(id).await?
            && let Ok(files) = to_config_files(&files)
        {
            plan.secrets.check(&files).map_err(|problem| unusable(&config, row.number, &problem))?;
        }
        Ok(())
    }
}

/// Returns the secrets that files reference directly, or select through a value from a label or an assigned revision.
fn used(plan: &Plan, files: &ConfigFiles) -> BTreeSet<String> {
    let Some(template) = needs_rendering(files).then(|| Template::of(files).ok()).flatten() else {
        return references(files);
    };
    let assigned =
        plan.revisions().filter(|known| known.needs_rendering).filter_map(|known| known.files.as_ref());
    let values: Vec<_> = assigned.chain([files]).filter_map(|files| Values::of(files).ok()).collect();
    let mut names: BTreeSet<_> = Values::of(files).unwrap_or_default().secrets.into_values().collect();
    for hole in template.placeholders() {
        match &hole.reference {
            Reference::Secret(name) => drop(names.insert(name.clone())),
            Reference::Selected(before, it, after) => {
                let set = values.iter().filter_map(|values| values.variables.get(&it.key));
                let all: BTreeSet<_> = plan.label_values(&it.key).chain(set).chain(&it.default).collect();
                names.extend(all.into_iter().map(|value| format!("{before}{value}{after}")));
            }
            Reference::Variable(_) => {}
        }
    }
    names
}

fn unusable(config: &str, number: u32, problem: &Problem) -> ChangeError {
    let Problem { file, line, column, message, .. } = problem;
    let position = if *line == 0 { String::new() } else { format!(":{line}:{column}") };
    ChangeError::Secret(format!("{config} revision {number}: {file}{position}: {message}"))
}
