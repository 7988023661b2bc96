//! Scopes: the part of an installation to which a user's or an API token's role applies. Without a scope (`None`), the
//! role applies everywhere. Hosts and agents are matched by the labels that operators and enrolment tokens assign,
//! never by the attributes that they report.

mod domains;
mod labels;

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

pub use self::domains::DomainPattern;
pub use self::labels::ScopedLabels;
use crate::label::{LabelChange, Labels};
use crate::selector::{LABEL_PREFIX, Predicate, Requirement, Selector};
use crate::user::Role;

/// Maximum number of entries in each list of a parsed scope.
pub const MAX_ENTRIES: usize = 100;

/// Projects, hosts, agents and configurations. Each list is a union, and an empty one allows nothing of its kind.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Scope {
    /// Names of projects.
    pub projects: BTreeSet<Pattern>,
    /// Labels of hosts.
    pub hosts: BTreeSet<LabelSet>,
    /// Labels of agents.
    pub agents: BTreeSet<LabelSet>,
    /// Names of configurations.
    pub configs: BTreeSet<Pattern>,
    /// The domains that its projects may add; `None` allows any that is free.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub domains: Option<BTreeSet<DomainPattern>>,
    /// Hosts on which replicas may run, if an intersection made them differ from `hosts`.
    #[serde(skip)]
    placement: Option<BTreeSet<LabelSet>>,
}

/// A name, or a prefix followed by `*`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Pattern(String);

/// Labels that a host or an agent must all have, written `team=shop,env=prod`. `*` requires none.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct LabelSet(Labels);

/// Error from parsing a scope.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidScope {
    /// Not a [`Pattern`].
    #[error("invalid name {0:?} in the scope; use a name such as shop, or a prefix such as shop-*")]
    Name(String),
    /// Not a [`LabelSet`].
    #[error("invalid selector {0:?} in the scope; use labels such as team=shop,env=prod, or * for all")]
    Selector(String),
    /// Not a [`DomainPattern`].
    #[error("invalid domain {0:?} in the scope; use a name such as shop.example.com, or *.shop.example.com")]
    Domain(String),
    /// More than [`MAX_ENTRIES`].
    #[error("a scope can have at most {MAX_ENTRIES} entries of each kind")]
    TooMany,
}

impl Scope {
    /// Parses the four lists.
    pub fn parse(
        projects: &[String],
        hosts: &[String],
        agents: &[String],
        configs: &[String],
    ) -> Result<Self, InvalidScope> {
        Ok(Self {
            projects: parse_set(projects)?,
            hosts: parse_set(hosts)?,
            agents: parse_set(agents)?,
            configs: parse_set(configs)?,
            domains: None,
            placement: None,
        })
    }

    /// Parses and sets the limit on domains.
    pub fn with_domains(self, domains: Option<&[String]>) -> Result<Self, InvalidScope> {
        Ok(Self { domains: domains.map(parse_set).transpose()?, ..self })
    }

    /// Whether the scope's projects may add a domain with this name.
    pub fn allows_domain(&self, name: &str) -> bool {
        self.domains.as_ref().is_none_or(|patterns| patterns.iter().any(|it| it.matches(name)))
    }

    /// Caps a role for `scope`. Admin rights cannot be scoped, so the highest scoped role is operator.
    pub fn cap(role: Role, scope: Option<&Self>) -> Role {
        if scope.is_some() { role.min(Role::Operator) } else { role }
    }

    /// Whether a project is in the scope.
    pub fn allows_project(&self, name: &str) -> bool {
        // Routes take a project's ID in place of its name, and a prefix could match one.
        self.projects.iter().any(|pattern| pattern.matches_project(name)) && !is_project_id(name)
    }

    /// Whether a repository of the built-in registry is in the scope. Its first path segment must be a project name, in
    /// which `-` may replace `_` as in the names of built images.
    pub fn allows_repository(&self, repository: &str) -> bool {
        let first = repository.split('/').next().unwrap_or_default();
        self.projects
            .iter()
            .any(|it| it.matches_project(first) || Pattern(it.0.replace('_', "-")).matches_project(first))
    }

    /// The hosts on which the scope's projects may run. A scope that names no hosts leaves that to the scheduler.
    pub fn placement(&self) -> BTreeSet<LabelSet> {
        match &self.placement {
            Some(sets) => sets.clone(),
            None if self.hosts.is_empty() => [LabelSet(Labels::new())].into(),
            None => self.hosts.clone(),
        }
    }

    /// Whether the scope's projects may run on a host with these labels.
    pub fn allows_placement(&self, labels: &Labels) -> bool {
        self.placement().iter().any(|set| set.matches(labels))
    }

    /// Whether a configuration, or a secret for configurations, is in the scope. Packages and connection profiles never are.
    pub fn allows_config(&self, name: &str) -> bool {
        self.configs.iter().any(|pattern| pattern.matches(name)) && !name.contains('/')
    }

    /// Whether a host with these labels is in the scope.
    pub fn allows_host(&self, labels: &Labels) -> bool {
        self.hosts.iter().any(|set| set.matches(labels))
    }

    /// Whether an agent with these labels is in the scope.
    pub fn allows_agent(&self, labels: &Labels) -> bool {
        self.agents.iter().any(|set| set.matches(labels))
    }

    /// Whether every agent that a selector can ever select is in the scope, whatever agents report.
    pub fn allows_selector(&self, selector: &Selector) -> bool {
        self.allows_agent(&required_labels(selector, false))
    }

    /// Narrows a selector to the scope by requiring one of the scope's label sets. Returns `None` if the selector
    /// contradicts them, or if there are several and it specifies none.
    pub fn restrict_selector(&self, selector: &Selector) -> Option<Selector> {
        if self.allows_selector(selector) {
            return Some(selector.clone());
        }
        let required = required_labels(selector, true);
        let only = self.agents.first().filter(|_| self.agents.len() == 1);
        let set = self.agents.iter().find(|set| set.matches(&required)).or(only)?;
        set.intersect(&LabelSet(required))?;
        let is_implied = |it: &Requirement| {
            let key = it.key().strip_prefix(LABEL_PREFIX).unwrap_or(it.key());
            matches!(it.predicate(), Predicate::Is(value) if set.0.get(key) == Some(value))
        };
        let rest = selector.requirements().iter().filter(|it| !is_implied(it)).cloned();
        Selector::try_new(set.requirements().chain(rest).collect()).ok()
    }

    /// Whether `other` names nothing outside this scope. A limit that it omits comes from [`Self::intersection`].
    pub fn contains(&self, other: &Self) -> bool {
        other.projects.iter().all(|it| self.allows_project(&it.0))
            && other.configs.iter().all(|it| self.allows_config(&it.0))
            && other.hosts.iter().all(|it| self.allows_host(&it.0))
            && other.agents.iter().all(|it| self.allows_agent(&it.0))
            && other.domains.iter().flatten().all(|it| self.allows_domain(it.as_str()))
    }

    /// Returns the union of two scopes. Use it only for scopes with the same role, because the result has a single
    /// role.
    #[must_use]
    pub fn union(mut self, other: &Self) -> Self {
        // A scope without projects adds no domains, so it does not lift the other's limit.
        self.domains = match (self.domains.take(), other.domains.clone()) {
            (Some(one), Some(other)) => Some(&one | &other),
            (Some(limit), None) if other.projects.is_empty() => Some(limit),
            (None, Some(limit)) if self.projects.is_empty() => Some(limit),
            _ => None,
        };
        self.projects.extend(other.projects.iter().cloned());
        self.hosts.extend(other.hosts.iter().cloned());
        self.agents.extend(other.agents.iter().cloned());
        self.configs.extend(other.configs.iter().cloned());
        self
    }

    /// Returns the intersection of two scopes, where `None` is unrestricted.
    pub fn intersection(one: Option<&Self>, other: Option<&Self>) -> Option<Self> {
        fn pairs<T: Ord>(
            one: &BTreeSet<T>,
            other: &BTreeSet<T>,
            and: fn(&T, &T) -> Option<T>,
        ) -> BTreeSet<T> {
            one.iter().flat_map(|a| other.iter().filter_map(move |b| and(a, b))).collect()
        }
        let (Some(one), Some(other)) = (one, other) else { return one.or(other).cloned() };
        let placement = pairs(&one.placement(), &other.placement(), LabelSet::intersect);
        let mut both = if other.contains(one) {
            one.clone()
        } else {
            Self {
                projects: pairs(&one.projects, &other.projects, Pattern::intersect),
                hosts: pairs(&one.hosts, &other.hosts, LabelSet::intersect),
                agents: pairs(&one.agents, &other.agents, LabelSet::intersect),
                configs: pairs(&one.configs, &other.configs, Pattern::intersect),
                ..Self::default()
            }
        };
        both.domains = match (&one.domains, &other.domains) {
            (Some(one), Some(other)) => Some(pairs(one, other, DomainPattern::intersect)),
            (one, other) => one.as_ref().or(other.as_ref()).cloned(),
        };
        if !placement.iter().all(|it| both.allows_placement(&it.0))
            || !both.placement().iter().all(|own| placement.iter().any(|it| it.matches(&own.0)))
        {
            both.placement = Some(placement);
        }
        Some(both)
    }
}

fn parse_set<T: Ord + TryFrom<String, Error = InvalidScope>>(
    texts: &[String],
) -> Result<BTreeSet<T>, InvalidScope> {
    if texts.len() > MAX_ENTRIES {
        return Err(InvalidScope::TooMany);
    }
    texts.iter().cloned().map(T::try_from).collect()
}

/// The labels that a selector requires with `label:key=value`, and with `key=value` too if `or_attributes`.
pub fn required_labels(selector: &Selector, or_attributes: bool) -> Labels {
    let label = |it: &Requirement| {
        let key = it.key().strip_prefix(LABEL_PREFIX).or(or_attributes.then(|| it.key()))?;
        let Predicate::Is(value) = it.predicate() else { return None };
        Some((key.to_owned(), value.clone()))
    };
    selector.requirements().iter().filter_map(label).collect()
}

/// Separates a project's name from the suffix of an isolated copy of it. No other project has a dot in its name.
pub const COPY_INFIX: &str = ".copy-";

/// Separates a project's name from the suffix of a preview of it.
pub const PREVIEW_INFIX: &str = "--preview-";

/// Whether a name is reserved for previews. What a project may do follows from its kind, never from this.
pub fn is_preview(project: &str) -> bool {
    project.contains(PREVIEW_INFIX)
}

/// The name under which the variables of a project's previews are stored.
pub fn preview_variables(project: &str) -> String {
    format!("{project}{PREVIEW_INFIX}variables")
}

/// The project whose permissions apply to `name`: that project itself, or the one that it is a preview or an isolated
/// copy of.
pub fn owning_project(name: &str) -> &str {
    let name = name.split_once(COPY_INFIX).map_or(name, |(original, _)| original);
    name.split_once(PREVIEW_INFIX).map_or(name, |(original, _)| original)
}

/// Whether `name` has the form of a project ID in the host protocol.
fn is_project_id(name: &str) -> bool {
    let is_valid =
        |rest: &str| rest.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    name.len() <= 64 && name.strip_prefix("prj_").is_some_and(|rest| !rest.is_empty() && is_valid(rest))
}

impl Pattern {
    /// Whether a name matches. If `name` is another pattern, whether every name that it matches also matches this one.
    pub fn matches(&self, name: &str) -> bool {
        self.0.strip_suffix('*').map_or(self.0 == name, |prefix| name.starts_with(prefix))
    }

    /// Like `matches`, but a preview or a copy counts as the project that owns it, unless the pattern names previews.
    /// Otherwise `shop-*` would reach the previews of `shop`.
    fn matches_project(&self, name: &str) -> bool {
        self.matches(owning_project(name)) || (is_preview(&self.0) && self.matches(name))
    }

    /// The start of the names of previews that match this prefix, although their project does not.
    pub fn foreign_previews(&self) -> impl Iterator<Item = String> {
        let prefix = self.0.strip_suffix('*').unwrap_or_default();
        let owners =
            (1..PREVIEW_INFIX.len()).filter_map(move |end| prefix.strip_suffix(&PREVIEW_INFIX[..end]));
        owners.map(|owner| format!("{owner}{PREVIEW_INFIX}"))
    }

    /// The text, with its `*`.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    fn intersect(&self, other: &Self) -> Option<Self> {
        if self.matches(&other.0) {
            Some(other.clone())
        } else {
            other.matches(&self.0).then(|| self.clone())
        }
    }
}

impl LabelSet {
    /// Whether `labels` contains every label of the set.
    pub fn matches(&self, labels: &Labels) -> bool {
        self.0.iter().all(|(key, value)| labels.get(key) == Some(value))
    }

    pub const fn labels(&self) -> &Labels {
        &self.0
    }

    /// Returns the set as label-only selector requirements, which attributes cannot satisfy.
    pub fn requirements(&self) -> impl Iterator<Item = Requirement> {
        self.0.iter().filter_map(|(key, value)| {
            Requirement::try_new(format!("{LABEL_PREFIX}{key}"), Predicate::Is(value.clone())).ok()
        })
    }

    fn intersect(&self, other: &Self) -> Option<Self> {
        let mut both = self.0.clone();
        both.extend(other.0.clone());
        self.matches(&both).then_some(Self(both))
    }
}

impl TryFrom<String> for Pattern {
    type Error = InvalidScope;

    fn try_from(text: String) -> Result<Self, InvalidScope> {
        let name = text.strip_suffix('*').unwrap_or(&text);
        let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        if is_plain && (1..=128).contains(&text.len()) {
            return Ok(Self(text));
        }
        Err(InvalidScope::Name(text.chars().take(64).collect()))
    }
}

impl TryFrom<String> for LabelSet {
    type Error = InvalidScope;

    fn try_from(text: String) -> Result<Self, InvalidScope> {
        if text == "*" {
            return Ok(Self(Labels::new()));
        }
        let parsed = Selector::parse(&text).ok().and_then(|selector| {
            let labels = required_labels(&selector, true);
            let is_equalities_only = !labels.is_empty() && labels.len() == selector.requirements().len();
            (is_equalities_only && LabelChange::replacing(labels.clone()).is_ok()).then_some(Self(labels))
        });
        parsed.ok_or_else(|| InvalidScope::Selector(text.chars().take(64).collect()))
    }
}

impl From<Pattern> for String {
    fn from(pattern: Pattern) -> Self {
        pattern.0
    }
}

impl From<LabelSet> for String {
    fn from(set: LabelSet) -> Self {
        set.to_string()
    }
}

impl fmt::Display for LabelSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let to_requirement =
            |(key, value): (&String, &String)| Requirement::try_new(key, Predicate::Is(value.clone())).ok();
        let parts: Vec<_> = self.0.iter().filter_map(to_requirement).map(|it| it.to_string()).collect();
        if parts.is_empty() { f.write_str("*") } else { f.write_str(&parts.join(",")) }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    fn scope(value: Value) -> Scope {
        from_value(value).unwrap()
    }

    #[test]
    fn only_names_and_label_equalities_make_a_scope() {
        let text =
            json!({"projects": ["shop-*"], "hosts": ["*"], "agents": ["a=\"x y\",b=2"], "configs": ["c"]});
        assert_eq!(json!(scope(text.clone())), text);
        for bad in ["", "team", "team!=a", "team in (a,b)", "team=a,team=b", "a b=c"] {
            assert!(LabelSet::try_from(bad.to_owned()).is_err(), "{bad}");
        }
        for bad in ["", "a*b", "**", "a/b", "a,b"] {
            assert!(Pattern::try_from(bad.to_owned()).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_preview_is_in_the_scopes_of_its_project() {
        for (pattern, name, expected) in [
            ("shop", "shop--preview-1", true),
            ("shop*", "shop--preview-1", true),
            ("shop-*", "shop-api--preview-1", true),
            ("shop-*", "shop--preview-1", false),
            ("shop-*", "shop--preview-variables", false),
            ("shop--*", "shop--preview-1", false),
            ("shop--preview-1", "shop--preview-1", true),
            ("shop--preview-1", "shop", false),
        ] {
            let scope = scope(json!({ "projects": [pattern] }));
            let allowed = (scope.allows_project(name), scope.allows_repository(&format!("{name}/web")));
            assert_eq!(allowed, (expected, expected), "{pattern} {name}");
        }
    }

    #[test]
    fn a_list_has_at_most_100_entries() {
        let parse = |count| Scope::parse(&vec!["shop".to_owned(); count], &[], &[], &[]).err();
        assert_eq!([parse(100), parse(101)], [None, Some(InvalidScope::TooMany)]);
    }

    #[test]
    fn projects_run_on_the_hosts_of_their_scope_or_anywhere_if_it_names_none() {
        let allows = |hosts: &[&str], team: &str| {
            scope(json!({ "hosts": hosts })).allows_placement(&[("team".into(), team.into())].into())
        };
        assert_eq!(
            [allows(&["team=a"], "a"), allows(&["team=a"], "b"), allows(&[], "b")],
            [true, false, true]
        );
    }

    #[test]
    fn an_intersection_is_within_both() {
        let one = scope(json!({"projects": ["shop-*", "blog"], "agents": ["team=a"], "hosts": ["team=a"]}));
        let other =
            scope(json!({"projects": ["shop-eu*", "shop"], "agents": ["env=prod"], "hosts": ["team=b"]}));
        let both = Scope::intersection(Some(&one), Some(&other)).unwrap();
        assert_eq!(
            json!(both),
            json!(scope(json!({"projects": ["shop-eu*"], "agents": ["env=prod,team=a"]})))
        );
        assert!(both.placement().is_empty());
        let narrowed = Scope::intersection(Some(&scope(json!({"projects": ["blog"]}))), Some(&one)).unwrap();
        assert_eq!((narrowed.hosts.len(), narrowed.placement()), (0, one.hosts.clone()));
        assert!(one.contains(&both) && other.contains(&both) && !both.contains(&one));
        assert!(!scope(json!({"projects": ["shop"]})).contains(&scope(json!({"projects": ["shop*"]}))));
        assert_eq!(Scope::intersection(None, Some(&one)), Some(one));
        assert_eq!(Scope::intersection(None, None), None);
    }

    #[test]
    fn a_limit_on_domains_survives_tokens_and_groups() {
        let shop = scope(json!({"projects": ["shop"], "domains": ["Shop.test.", "*.shop.test"]}));
        let allowed = |scope: &Scope| {
            ["shop.test", "a.b.shop.test", "myshop.test", "blog.test"].map(|it| scope.allows_domain(it))
        };
        let narrowed = |token| allowed(&Scope::intersection(Some(&scope(token)), Some(&shop)).unwrap());
        assert_eq!(narrowed(json!({"projects": ["shop"]})), [true, true, false, false]);
        assert_eq!(narrowed(json!({"domains": ["*.b.shop.test"]})), [false, true, false, false]);
        assert_eq!(narrowed(json!({"domains": ["blog.test"]})), [false; 4]);
        assert!(!shop.contains(&scope(json!({"domains": ["*.test"]}))));

        let joined = |group| allowed(&Scope::default().union(&shop).union(&scope(group)));
        assert_eq!(joined(json!({"agents": ["*"]})), [true, true, false, false]);
        assert_eq!(
            joined(json!({"projects": ["blog"], "domains": ["blog.test"]})),
            [true, true, false, true]
        );
        assert_eq!(joined(json!({"projects": ["blog"]})), [true; 4]);
        for bad in ["", "*", "a*.test", "a..test", "a.test/b", "https://a.test"] {
            assert!(DomainPattern::try_from(bad.to_owned()).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_confined_selector_requires_labels() {
        let restricted = |agents: &[&str], text: &str| {
            let found = scope(json!({ "agents": agents })).restrict_selector(&text.parse().unwrap());
            found.map(|it| it.to_string())
        };
        assert_eq!(restricted(&["team=a"], "os=linux").unwrap(), "label:team=a,os=linux");
        assert_eq!(restricted(&["team=a", "team=b"], "team=b").unwrap(), "label:team=b");
        assert_eq!(restricted(&["*"], "os=linux").unwrap(), "os=linux");
        assert_eq!(restricted(&["team=a", "team=b"], "os=linux"), None);
        assert_eq!(restricted(&["team=a"], "team=b"), None);
        assert_eq!(restricted(&[], ""), None);
    }
}
