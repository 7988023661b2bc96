//! Builds an agent's offer from revisions. A `Composition` is merged and parsed once for all agents with the same
//! revisions. A `Rendering` adds one agent's values. Its text is generated on send and never stored.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock, PoisonError, RwLock};

use agent_config::bridge::Contents;
use agent_config::files::MAX_BYTES;
use agent_config::layers::{self, Composed, Conflict, Values};
use agent_config::outline::Outline;
use agent_config::secret::template::{Placeholder, Reference, Substitution, Template, Variable};
use agent_config::{ConfigFile, ConfigFiles};
use bytes::Bytes;
use fleet_model::assignment::Desired;
use fleet_model::states::VariableSource;
use fleet_model::{Reason, ReasonKind};
use model::{Attributes, Labels, RevisionId};
use opamp_proto::hash::sha256;
use opamp_proto::server::ConfigOffer;
use opamp_proto::wire::{AgentConfigFile, AgentConfigMap, AgentRemoteConfig, Message as _};

use super::Plan;
use super::secrets::Secrets;
use super::staged_secret::SUFFIX;

/// Hash prefix for layers without a base, so that any server can tell that replacing them loses nothing.
const BASELESS: &[u8] = b"\x1a\x4e\x25\x00";
/// Agents choose their layers by their attributes, so the number of combinations needs a bound.
const MAX_CACHED: usize = 4096;

/// Whether an agent that reports this hash runs layers and no base.
pub fn is_baseless(hash: &[u8]) -> bool {
    hash.starts_with(BASELESS)
}

/// The base's revision, then those of the layers in merge order.
type Key = Vec<Option<RevisionId>>;
type Cached = Result<Arc<Composition>, String>;

/// Cache of compositions, filled on demand.
#[derive(Debug, Default)]
pub struct Compositions(RwLock<HashMap<Key, Cached>>);

/// A base and its layers as one configuration.
pub struct Composition {
    template: Template,
    values: Values,
    /// Indexes refer to the revisions that were composed.
    pub conflicts: Vec<Conflict>,
    pub contents: Contents,
    pub outline: Arc<Outline>,
    has_base: bool,
    /// The offer, if it is the same for every agent.
    shared: Option<Arc<ConfigOffer>>,
}

/// A composition with one agent's values.
pub struct Rendering {
    pub composition: Arc<Composition>,
    secrets: Arc<Secrets>,
    /// One per template placeholder.
    values: Box<[Value]>,
    /// Used only if variables name components.
    outline: OnceLock<Arc<Outline>>,
}

enum Value {
    Text(Box<str>),
    /// An index into the secrets.
    Secret(usize),
}

impl std::fmt::Debug for Composition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Composition").finish_non_exhaustive()
    }
}

impl std::fmt::Debug for Rendering {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Rendering").finish_non_exhaustive()
    }
}

impl Compositions {
    /// Returns a copy with only the entries whose revisions are all `in_use`.
    pub(crate) fn retained(&self, in_use: impl Fn(&RevisionId) -> bool) -> Self {
        let mut all = self.0.read().unwrap_or_else(PoisonError::into_inner).clone();
        all.retain(|key, _| key.iter().flatten().all(&in_use));
        Self(RwLock::new(all))
    }

    pub(crate) fn get(&self, plan: &Plan, key: Key) -> Cached {
        if let Some(known) = self.0.read().unwrap_or_else(PoisonError::into_inner).get(&key) {
            return known.clone();
        }
        let composition = Composition::new(plan, &key).map(Arc::new);
        let mut all = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if all.len() >= MAX_CACHED {
            all.clear();
        }
        all.entry(key).or_insert(composition).clone()
    }
}

impl Plan {
    /// The outline of a revision by itself.
    pub fn outline(&self, id: RevisionId) -> Option<Arc<Outline>> {
        let revision = self.revision(id)?;
        let read = || {
            if revision.offer().is_none() {
                return Some(self.compositions.get(self, vec![Some(id)]).ok()?.outline.clone());
            }
            // It needs no rendering, so composing would parse its files twice more and return them unchanged.
            let files = revision.files.as_ref()?;
            // As in a composition, files with a malformed reference have no outline.
            Template::of(files).ok()?;
            Some(Arc::new(Outline::of(files, [])))
        };
        revision.outline.get_or_init(read).clone()
    }

    /// The outline of the offer to an agent that has neither layers nor variables, and is not a Bridge.
    pub fn plain_outline(&self, desired: Desired) -> Option<Arc<Outline>> {
        match desired {
            Desired::Revision(_, id)
                if self.revision(id)?.contents.as_ref()?.rejection_reason(false).is_none() =>
            {
                self.outline(id)
            }
            Desired::Clear(_) => Some(Arc::default()),
            _ => None,
        }
    }
}

fn tagged(hash: &[u8], has_base: bool) -> Bytes {
    let tag = if has_base { &[][..] } else { BASELESS };
    [tag, hash.get(tag.len()..).unwrap_or_default()].concat().into()
}

impl Composition {
    fn new(plan: &Plan, key: &[Option<RevisionId>]) -> Result<Self, String> {
        let files = key.iter().flatten().map(|id| plan.revision(*id)?.files.as_ref());
        let parts: Vec<_> = files.collect::<Option<_>>().ok_or("a revision's files cannot be read")?;
        let layers = key.iter().skip(1).flatten().filter_map(|id| plan.revision(*id));
        // Removing the layer of a staged secret loses nothing, so no outline names it.
        let names = layers.filter(|layer| layer.staged_secret().is_none()).map(|layer| layer.config.clone());
        Self::of(plan, &parts, key.first().is_some_and(Option::is_some), names.collect())
    }

    /// Composes files that are given in merge order.
    pub fn of(
        plan: &Plan,
        parts: &[&ConfigFiles],
        has_base: bool,
        layer_names: Vec<String>,
    ) -> Result<Self, String> {
        let Composed { files, values, conflicts } = layers::compose(parts)?;
        let files = files.ok_or("its configurations only set variables; assign one with files")?;
        let template = Template::of(&files).map_err(|it| format!("{}: {}", it.file, it.message))?;
        let is_fixed = |placeholder: &Placeholder| matches!(&placeholder.reference, Reference::Secret(name) if !values.secrets.contains_key(name));
        let shared =
            template.placeholders().iter().all(is_fixed).then(|| plan.secrets.offer(&files).ok()).flatten();
        let shared = shared.map(|offer| {
            let map = AgentRemoteConfig::decode(offer.encode()).unwrap_or_default().config;
            ConfigOffer::with_hash(map.unwrap_or_default(), tagged(offer.hash(), has_base))
        });
        let outline = Arc::new(Outline::of(&files, layer_names));
        Ok(Self { template, values, conflicts, contents: Contents::of(&files), outline, has_base, shared })
    }

    /// The variables that it uses, with repetitions.
    pub fn variables(&self) -> impl Iterator<Item = &Variable> {
        self.template.placeholders().iter().filter_map(|placeholder| placeholder.reference.variable())
    }

    /// An agent's value of a variable. Attributes are consulted only for `${attr:KEY}`.
    pub fn lookup(
        &self,
        variable: &Variable,
        labels: Option<&Labels>,
        attributes: &Attributes,
    ) -> Option<(String, VariableSource)> {
        let key = &variable.key;
        let own = match variable.is_attribute {
            true => attributes.text(key).map(|value| (value, VariableSource::Attribute)),
            false => match self.values.variables.get(key) {
                Some(value) => Some((value.clone(), VariableSource::File)),
                None => {
                    labels.and_then(|all| all.get(key)).map(|value| (value.clone(), VariableSource::Label))
                }
            },
        };
        own.or_else(|| Some((variable.default.clone()?, VariableSource::Default)))
    }

    /// Finds an agent's values. The error says which is missing or unusable, and never contains a secret.
    pub fn render(
        self: &Arc<Self>,
        secrets: &Arc<Secrets>,
        labels: Option<&Labels>,
        attributes: &Attributes,
    ) -> Result<Rendering, Reason> {
        let find = |it: &Variable| match self.lookup(it, labels, attributes) {
            Some((value, _)) => Ok(value),
            None if it.is_attribute => Err(ReasonKind::MissingAttribute
                .saying(format!("it does not report the attribute {}; add a default", it.key))),
            None => Err(ReasonKind::MissingVariable((*it.key).into()).saying(format!(
                "it has no value for the variable {}; set that label or add a default",
                it.key
            ))),
        };
        let secret = |placeholder: &Placeholder, name: &str| {
            let name = self.values.secrets.get(name).map_or(name, String::as_str);
            // A substitute can be staged too.
            let staged = self.values.secrets.get(name).filter(|next| next.strip_suffix(SUFFIX) == Some(name));
            let name = staged.map_or(name, String::as_str);
            let index = secrets.index(name).ok_or_else(|| {
                ReasonKind::UnusableSecret.saying(format!(
                    "secret {name:?} not found; set it with `muster configs secrets set {name}`"
                ))
            })?;
            placeholder
                .check(secrets.at(index).1)
                .map_err(|reason| ReasonKind::UnusableSecret.saying(format!("secret {name:?} {reason}")))?;
            Ok::<_, Reason>(Value::Secret(index))
        };
        let value = |placeholder: &Placeholder| match &placeholder.reference {
            Reference::Secret(name) => secret(placeholder, name),
            Reference::Selected(before, it, after) => {
                secret(placeholder, &format!("{before}{}{after}", find(it)?))
            }
            Reference::Variable(it) => {
                let value = find(it)?;
                placeholder.check(&value).map_err(|reason| format!("its value of {} {reason}", it.key))?;
                Ok(Value::Text(value.into()))
            }
        };
        let values = self.template.placeholders().iter().map(value).collect::<Result<_, Reason>>()?;
        let rendering = Rendering {
            composition: self.clone(),
            secrets: secrets.clone(),
            values,
            outline: OnceLock::new(),
        };
        let inserted: usize = (0..rendering.values.len()).map(|index| rendering.text(index).len()).sum();
        match self.template.size() + inserted <= MAX_BYTES {
            true => Ok(rendering),
            false => {
                Err(format!("the configuration exceeds {MAX_BYTES} bytes with its values filled in").into())
            }
        }
    }
}

impl Rendering {
    fn text(&self, index: usize) -> &str {
        match &self.values[index] {
            Value::Text(text) => text,
            Value::Secret(index) => self.secrets.at(*index).1,
        }
    }

    /// The files, with references in place of secrets.
    pub fn files(&self) -> Option<ConfigFiles> {
        let files = self.composition.template.fill(|index| match &self.values[index] {
            Value::Text(text) => Substitution::Value(text),
            Value::Secret(index) => Substitution::Masked(self.secrets.at(*index).0),
        });
        ConfigFiles::try_new(files).ok()
    }

    pub fn outline(&self) -> Arc<Outline> {
        let shared = &self.composition.outline;
        if !shared.has_variable_ids() {
            return shared.clone();
        }
        let own = |files| Arc::new(Outline::of(&files, shared.layers().cloned()));
        self.outline.get_or_init(|| self.files().map_or_else(|| shared.clone(), own)).clone()
    }

    /// Builds the offer. Secrets enter its hash as keyed digests, so the hash cannot be used to test guesses.
    pub(crate) fn offer(self: &Arc<Self>) -> Arc<ConfigOffer> {
        if let Some(shared) = &self.composition.shared {
            return shared.clone();
        }
        let mut hashed = self.composition.template.digest().to_vec();
        for value in &self.values {
            let bytes = match value {
                Value::Text(text) => text.as_bytes(),
                Value::Secret(index) => &self.secrets.digest(*index)[..],
            };
            hashed.extend((bytes.len() as u64).to_be_bytes());
            hashed.extend(bytes);
        }
        let this = self.clone();
        ConfigOffer::deferred(tagged(&sha256(&hashed), self.composition.has_base), move || this.to_wire())
    }

    /// The files with their secrets.
    pub fn to_wire(&self) -> AgentConfigMap {
        let files = self.composition.template.fill(|index| Substitution::Value(self.text(index))).into_iter();
        let file = |ConfigFile { name, content_type, body }| {
            (name, AgentConfigFile { body: body.into(), content_type, ..AgentConfigFile::default() })
        };
        AgentConfigMap { config_map: files.map(file).collect() }
    }
}
