//! The variables that Muster defines: the parts of an added database's URL, each service's public address, and generated
//! values. A file uses them like any other variable, and the value of a variable can refer to them as `${MUSTER_…}`.
//! A variable that is set wins over the one that Muster would define.
//!
//! Addresses follow from the project's domains, which are known only once the files are parsed. So the first reference
//! to one parses them once more, with placeholders.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use hosting_model::database::{AppDatabase, ConnectionPart};
use hosting_model::service::domain::{self, Domain};

use super::environment::EnvFiles;
use super::interpolate::Interpolator;
use super::problem::Problems;
use super::{Input, Lookup, MAX_EXPANDED, project};

/// The variable through which the server passes the domains that were added outside the files.
pub const MANUAL_DOMAINS_VARIABLE: &str = "MUSTER_MANUAL_DOMAINS";
/// Begins the name of a variable that the server fills with a random value.
pub const GENERATED_PREFIX: &str = "MUSTER_GENERATED_";
const PREFIX: &str = "MUSTER_";
const REFERENCE_START: &str = "${MUSTER_";
/// Stands in for a value that is not known yet. It is a valid host name and password.
const PLACEHOLDER: &str = "placeholder.invalid";

/// What a variable says about a service's domains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddressPart {
    /// The URL of its main domain, with that domain's path.
    Url,
    /// The name of its main domain.
    Host,
    /// The origins of all its domains, separated by commas.
    Urls,
    /// The names of all its domains, separated by commas.
    Hosts,
}

impl AddressPart {
    const ALL: [Self; 4] = [Self::Url, Self::Host, Self::Urls, Self::Hosts];

    /// The name of the variable, such as `MUSTER_WEB_URL`.
    pub fn variable(self, service: &str) -> String {
        format!("{PREFIX}{}{}", in_variable(service), self.suffix())
    }

    const fn suffix(self) -> &'static str {
        match self {
            Self::Url => "_URL",
            Self::Host => "_HOST",
            Self::Urls => "_URLS",
            Self::Hosts => "_HOSTS",
        }
    }

    /// `domains` begin with the main one.
    fn value(self, domains: &[Domain]) -> Option<String> {
        let main = domains.first()?;
        let list = |item: fn(&Domain) -> String| {
            let mut seen = BTreeSet::new();
            let items: Vec<String> =
                domains.iter().map(item).filter(|item| seen.insert(item.clone())).collect();
            items.join(",")
        };
        Some(match self {
            Self::Url => url(main),
            Self::Host => main.name.clone(),
            Self::Urls => list(origin),
            Self::Hosts => list(|domain| domain.name.clone()),
        })
    }
}

/// The name of the generated variable that stands behind `name`.
pub fn generated_variable(name: &str) -> String {
    format!("{GENERATED_PREFIX}{}", in_variable(name))
}

/// The value of [`MANUAL_DOMAINS_VARIABLE`] for these services and domains.
pub fn manual_domains_value<'a>(domains: impl IntoIterator<Item = (&'a str, &'a Domain)>) -> String {
    let entries = domains.into_iter().map(|(service, domain)| format!("{service}={}", url(domain)));
    Vec::from_iter(entries.collect::<BTreeSet<String>>()).join(" ")
}

/// Whether Muster can define a variable of this name.
pub fn is_defined_by_muster(name: &str) -> bool {
    Target::of(name).is_some()
}

/// Whether a value has nothing but references, punctuation and a URL scheme. It then holds no secret of its project, and
/// is right for any other.
pub fn has_only_references(value: &str) -> bool {
    let value = value.strip_prefix("https://").or_else(|| value.strip_prefix("http://")).unwrap_or(value);
    let is_punctuation = |text: &str| text.chars().all(|character| ",:/@*+- ".contains(character));
    let mut rest = value;
    while let Some(found) = Embedded::first_in(rest) {
        if !is_punctuation(found.before) || !is_punctuation(found.modifier) {
            return false;
        }
        rest = found.after;
    }
    rest.len() < value.len() && is_punctuation(rest)
}

/// The first reference that is left in a value that a [`Resolver`] has returned.
pub fn unresolved_reference(value: &str) -> Option<&str> {
    Embedded::first_in(value).map(|found| found.name)
}

/// Looks variables up in the input, and defines those of Muster.
pub struct Resolver<'a> {
    input: Input<'a>,
    missing: Missing,
    /// By the name that a service has in variables. Each list begins with the main domain.
    domains: OnceCell<BTreeMap<String, Vec<Domain>>>,
    /// How many more bytes the references in values may produce.
    budget: Cell<usize>,
}

/// What becomes of a reference to a domain or a database that the project lacks.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Missing {
    Unset,
    /// It may yet be added.
    Placeholder,
    /// The domains are being read, so every address is a placeholder.
    Unknown,
}

impl<'a> Resolver<'a> {
    pub fn new(input: &Input<'a>) -> Self {
        Self::with(input, Missing::Unset)
    }

    /// For reading the structure of files that may still get a domain or a database.
    pub(super) fn provisional(input: &Input<'a>) -> Self {
        Self::with(input, Missing::Placeholder)
    }

    fn with(input: &Input<'a>, missing: Missing) -> Self {
        Self { input: *input, missing, domains: OnceCell::new(), budget: Cell::new(MAX_EXPANDED) }
    }

    /// A variable's value, with the references in it left as they are.
    fn unexpanded(&self, name: &str) -> Option<String> {
        if let Some(value) = self.input.env.get(name) {
            return Some(value);
        }
        match Target::of(name)? {
            // A client reads the files before the server has made the value.
            Target::Generated => Some(PLACEHOLDER.to_owned()),
            // A service that the files define can have a database's name, and a domain.
            Target::Database(database, part) => self.database(database, part).or_else(|| self.address(name)),
            Target::Address => self.address(name),
        }
    }

    fn database(&self, database: AppDatabase, part: ConnectionPart) -> Option<String> {
        let password = match self.input.env.get(&database.password_variable()) {
            Some(password) => password,
            None if self.missing == Missing::Unset => return None,
            None => PLACEHOLDER.to_owned(),
        };
        database.part(part, &password)
    }

    fn address(&self, name: &str) -> Option<String> {
        let (service, part) = split_address(name)?;
        let placeholder = [Domain { name: PLACEHOLDER.to_owned(), ..Domain::default() }];
        if self.missing == Missing::Unknown {
            return part.value(&placeholder);
        }
        let domains = self.domains.get_or_init(|| self.read_domains()).get(service)?;
        if domains.is_empty() && self.missing == Missing::Placeholder {
            return part.value(&placeholder);
        }
        part.value(domains)
    }

    /// The parse that asks for them reports any errors.
    fn read_domains(&self) -> BTreeMap<String, Vec<Domain>> {
        let placeholders = Self::with(&self.input, Missing::Unknown);
        let input = Input { env: &placeholders, ..self.input };
        let env_files = EnvFiles::Recording(RefCell::default());
        let parsed = project::resolved(&input, &env_files, &mut Problems::new(input.files));
        let manual = self.input.env.get(MANUAL_DOMAINS_VARIABLE).unwrap_or_default();
        let mut all = BTreeMap::new();
        for service in parsed.map(|parsed| parsed.services).unwrap_or_default() {
            let added = manual_domains_of(&manual, &service.name);
            let domains = [addressable(service.spec.domains), addressable(added)].concat();
            all.entry(in_variable(&service.name)).or_insert(domains);
        }
        all
    }

    /// Replaces the references to Muster's variables. Any other `$` is text, and so is a reference without a value.
    fn expand(&self, value: &str) -> String {
        let env = Unexpanded(self);
        let mut expanded = String::new();
        let mut rest = value;
        while let Some(found) = Embedded::first_in(rest) {
            let mut interpolator =
                Interpolator { env: &env, unset: BTreeSet::new(), budget: self.budget.get() };
            let replacement = interpolator.expand(found.text).ok().filter(|_| interpolator.unset.is_empty());
            self.budget.set(interpolator.budget);
            expanded.push_str(found.before);
            expanded.push_str(replacement.as_deref().unwrap_or(found.text));
            rest = found.after;
        }
        expanded + rest
    }
}

impl Lookup for Resolver<'_> {
    fn get(&self, name: &str) -> Option<String> {
        self.unexpanded(name).map(|value| self.expand(&value))
    }
}

/// Expanding only once rules out cycles.
struct Unexpanded<'r, 'a>(&'r Resolver<'a>);

impl Lookup for Unexpanded<'_, '_> {
    fn get(&self, name: &str) -> Option<String> {
        self.0.unexpanded(name)
    }
}

/// What the name of one of Muster's variables refers to.
enum Target {
    Generated,
    Database(AppDatabase, ConnectionPart),
    Address,
}

impl Target {
    fn of(name: &str) -> Option<Self> {
        let rest = name.strip_prefix(PREFIX)?;
        if name.starts_with(GENERATED_PREFIX) {
            return Some(Self::Generated);
        }
        if let Some((database, part)) = rest.split_once('_')
            && let Some(database) = AppDatabase::named(&database.to_ascii_lowercase())
            && let Some(part) = ConnectionPart::named(part)
        {
            return Some(Self::Database(database, part));
        }
        split_address(name).map(|_| Self::Address)
    }
}

/// A reference to one of Muster's variables inside a value.
struct Embedded<'t> {
    before: &'t str,
    /// From `${` to the first `}`.
    text: &'t str,
    name: &'t str,
    /// Such as `:-*`.
    modifier: &'t str,
    after: &'t str,
}

impl<'t> Embedded<'t> {
    fn first_in(value: &'t str) -> Option<Self> {
        for (start, _) in value.match_indices(REFERENCE_START) {
            let inner = &value[start + 2..];
            let is_in_name = |character: char| character.is_ascii_alphanumeric() || character == '_';
            let (name, tail) = inner.split_at(inner.find(|character| !is_in_name(character))?);
            if !is_defined_by_muster(name) {
                continue;
            }
            let (modifier, after) = tail.split_once('}')?;
            let text = &value[start..value.len() - after.len()];
            return Some(Self { before: &value[..start], text, name, modifier, after });
        }
        None
    }
}

fn split_address(name: &str) -> Option<(&str, AddressPart)> {
    let rest = name.strip_prefix(PREFIX)?;
    AddressPart::ALL.into_iter().find_map(|part| Some((rest.strip_suffix(part.suffix())?, part)))
}

/// The domains that name one host, the main one first: it has no path, and the shortest name.
fn addressable(mut domains: Vec<Domain>) -> Vec<Domain> {
    domains.retain(|domain| !domain.name.starts_with('*') && !domain.name.contains(PLACEHOLDER));
    domains.sort_by_key(|domain| (!domain.path.is_empty(), domain.name.len()));
    domains
}

/// Reads what [`manual_domains_value`] has written.
fn manual_domains_of(value: &str, service: &str) -> Vec<Domain> {
    let read = |entry: &str| {
        let (scheme, rest) = entry.strip_prefix(service)?.strip_prefix('=')?.split_once("://")?;
        Some(Domain { https: scheme == "https", ..domain::parse(rest).ok()? })
    };
    value.split(' ').filter_map(read).collect()
}

fn origin(domain: &Domain) -> String {
    format!("{}://{}", if domain.https { "https" } else { "http" }, domain.name)
}

fn url(domain: &Domain) -> String {
    origin(domain) + &domain.path
}

fn in_variable(name: &str) -> String {
    name.to_ascii_uppercase().replace(['-', '.'], "_")
}
