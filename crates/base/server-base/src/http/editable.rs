//! Describes an editable resource to `preconditions`: its routes, and how to load what users have saved. That state
//! leaves out whatever changes by itself, and includes write-only secrets. Its keyed hash is the resource's version.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use model::Role;
use serde_json::{Value, json};

use super::caller::Caller;
use super::problem::ApiError;

/// The saved state of each resource of one kind, by key.
pub type States = BTreeMap<String, Value>;
pub type Loading = BoxFuture<'static, Result<States, ApiError>>;

/// The states of a kind that has at most one resource.
pub fn only(state: Option<Value>) -> States {
    state.into_iter().map(|state| (String::new(), state)).collect()
}

const SAME_AS: &str = "$same_as";

/// The entry of another spelling of `key`, such as an ID. Both then have one version. `key` need not exist.
pub fn same_as(key: &str) -> Value {
    json!({ SAME_AS: key })
}

/// The strings that can identify a resource: a request's parameters, or the fields of its body or of a list item.
#[derive(Clone, Default)]
pub struct Fields(BTreeMap<String, String>);

impl Fields {
    /// An absent field is empty.
    pub fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    pub(super) fn set(&mut self, name: &str, value: &str) {
        self.0.insert(name.to_owned(), value.to_owned());
    }

    pub(super) fn set_all(&mut self, object: &Value) {
        for (name, value) in object.as_object().into_iter().flatten() {
            if let Some(text) = value.as_str() {
                self.set(name, text);
            }
        }
    }
}

/// The request that states are loaded for. A loader omits what the caller may not know of.
#[derive(Clone)]
pub struct Lookup {
    pub caller: Caller,
    pub fields: Fields,
}

/// A response whose items get an `etag` field.
#[derive(Debug, Clone, Copy)]
pub struct Listing {
    pub path: &'static str,
    /// A JSON pointer to the array of items, or to the only one.
    pub pointer: &'static str,
    /// The items' schema in the OpenAPI document.
    pub schema: &'static str,
}

/// One kind of editable resource.
#[derive(Debug, Clone, Copy)]
pub struct Resource {
    pub noun: &'static str,
    /// The least role that can change it.
    pub(super) role: Role,
    /// `None` for a setting, which exists even while it is unset.
    pub name_field: Option<&'static str>,
    key: Option<fn(&Fields) -> String>,
    /// Routes such as `PUT /sources/{name}`.
    pub writes: &'static [&'static str],
    /// The path whose GET returns the version as its `ETag`.
    pub read: Option<&'static str>,
    pub listing: Option<Listing>,
}

impl Resource {
    /// A resource of which the server, a project or an agent has one.
    pub const fn setting(noun: &'static str, role: Role, writes: &'static [&'static str]) -> Self {
        Self { noun, role, name_field: None, key: None, writes, read: None, listing: None }
    }

    /// A resource that is identified by the field `name`.
    pub const fn named(noun: &'static str, role: Role, writes: &'static [&'static str]) -> Self {
        Self::setting(noun, role, writes).named_by("name")
    }

    #[must_use]
    pub const fn named_by(self, field: &'static str) -> Self {
        Self { name_field: Some(field), ..self }
    }

    /// For a key that is more than the name.
    #[must_use]
    pub const fn keyed_by(self, key: fn(&Fields) -> String) -> Self {
        Self { key: Some(key), ..self }
    }

    #[must_use]
    pub const fn read_at(self, path: &'static str) -> Self {
        Self { read: Some(path), ..self }
    }

    #[must_use]
    pub const fn listed_at(self, path: &'static str, pointer: &'static str, schema: &'static str) -> Self {
        Self { listing: Some(Listing { path, pointer, schema }), ..self }
    }

    pub const fn loaded_by<S>(self, load: fn(S, Lookup) -> Loading) -> Editable<S> {
        Editable { resource: self, load }
    }

    pub(super) fn key(&self, states: &States, fields: &Fields) -> String {
        let spelled = match self.key {
            Some(key) => key(fields),
            None => self.name_field.map_or("", |name| fields.get(name)).to_owned(),
        };
        let canonical = states.get(&spelled).and_then(|state| state.get(SAME_AS)?.as_str());
        canonical.map_or(spelled, str::to_owned)
    }

    pub(super) fn is_listed_at(&self, path: &str) -> bool {
        self.listing.is_some_and(|listing| listing.path == path)
    }
}

/// A resource with the function that loads it from a product's state `S`.
pub struct Editable<S> {
    pub resource: Resource,
    pub(super) load: fn(S, Lookup) -> Loading,
}
