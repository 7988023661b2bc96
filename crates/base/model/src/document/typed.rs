//! Deserializes a document tree into a Rust type. Errors name the line and the key.

use std::fmt;

use serde::de::value::{MapAccessDeserializer, StrDeserializer};
use serde::de::{
    self, DeserializeOwned, DeserializeSeed, Deserializer, Expected, MapAccess, SeqAccess, Unexpected,
    Visitor,
};

use super::tree::{Entry, Node, ResolvedScalar, Value};

/// A value that does not fit its field. It omits the value, which may be a secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TypedError {
    /// One-based; 0 if unknown.
    line: u32,
    /// Such as `.configs.web.files[0]`; empty for the root.
    path: String,
    reason: String,
}

/// Deserializes a tree. A string field takes any scalar but null, so `version: 1.3` needs no quotes.
pub fn from_node<T: DeserializeOwned>(node: &Node) -> Result<T, TypedError> {
    T::deserialize(Reader { node, allows_quoted_numbers: false })
}

/// Like [`from_node`], but a number may be in quotes.
pub fn from_node_with_quoted_numbers<T: DeserializeOwned>(node: &Node) -> Result<T, TypedError> {
    T::deserialize(Reader { node, allows_quoted_numbers: true })
}

impl TypedError {
    /// Adds a step to the front of the path. The innermost line is kept.
    fn within(mut self, step: &str, line: u32) -> Self {
        self.path.insert_str(0, step);
        if self.line == 0 {
            self.line = line;
        }
        self
    }
}

impl fmt::Display for TypedError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.line > 0 {
            write!(f, "line {}: ", self.line)?;
        }
        if !self.path.is_empty() {
            write!(f, "{}: ", self.path.strip_prefix('.').unwrap_or(&self.path))?;
        }
        f.write_str(&self.reason)
    }
}

impl std::error::Error for TypedError {}

impl de::Error for TypedError {
    fn custom<T: fmt::Display>(reason: T) -> Self {
        Self { line: 0, path: String::new(), reason: reason.to_string() }
    }

    fn invalid_type(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        let expected = describe_expected(&expected.to_string());
        let found = match found {
            Unexpected::Str(text) if text.parse::<f64>().is_ok() || text.parse::<bool>().is_ok() => {
                "a string; remove the quotes"
            }
            Unexpected::Str(_) => "a string",
            Unexpected::Bool(_) => "a boolean",
            Unexpected::Signed(_) | Unexpected::Unsigned(_) => "a number",
            Unexpected::Float(_) => "a decimal number",
            Unexpected::Seq => "a list",
            Unexpected::Map => "a map",
            Unexpected::Unit => "no value",
            _ => "another type",
        };
        Self::custom(format!("expected {expected}, found {found}"))
    }

    fn invalid_value(_: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::custom(format!("out of range; expected {}", describe_expected(&expected.to_string())))
    }
}

/// Replaces the names of Rust types in serde's "expected …" with those of YAML and JSON.
pub fn describe_expected(expected: &str) -> String {
    let range = |max: u32| format!("a whole number from 0 to {max}");
    match expected {
        "u8" => range(u8::MAX.into()),
        "u16" => range(u16::MAX.into()),
        "u32" => range(u32::MAX),
        "u64" | "usize" => "a whole number, 0 or more".to_owned(),
        "i8" | "i16" | "i32" | "i64" => "a whole number".to_owned(),
        "f32" | "f64" => "a number".to_owned(),
        "a boolean" => "true or false".to_owned(),
        "a sequence" => "a list".to_owned(),
        _ if expected.starts_with("struct ") => "a map".to_owned(),
        _ => expected.to_owned(),
    }
}

#[derive(Clone, Copy)]
struct Reader<'n> {
    node: &'n Node,
    allows_quoted_numbers: bool,
}

impl<'n> Reader<'n> {
    fn is_null(self) -> bool {
        matches!(self.node.value, Value::Scalar(_)) && self.node.is_null_or_empty()
    }

    fn children(self) -> Children<'n> {
        Children { parent: self, next: 0 }
    }

    fn integer<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TypedError> {
        match self.node.text().filter(|_| self.allows_quoted_numbers).and_then(|text| text.parse().ok()) {
            Some(number) => visitor.visit_i64(number),
            None => self.deserialize_any(visitor),
        }
    }
}

macro_rules! integer_methods {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TypedError> {
            self.integer(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for Reader<'_> {
    type Error = TypedError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TypedError> {
        match &self.node.value {
            Value::List(_) => visitor.visit_seq(self.children()),
            Value::Map(_) => visitor.visit_map(self.children()),
            Value::Scalar(scalar) => match scalar.resolve() {
                ResolvedScalar::Null => visitor.visit_unit(),
                ResolvedScalar::Bool(value) => visitor.visit_bool(value),
                ResolvedScalar::Int(number) => {
                    visitor.visit_i64(i64::try_from(number).map_err(<TypedError as de::Error>::custom)?)
                }
                ResolvedScalar::Float(number) => visitor.visit_f64(number),
                ResolvedScalar::Text(text) => visitor.visit_str(text),
            },
        }
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TypedError> {
        match self.node.text().filter(|_| !self.is_null()) {
            Some(text) => visitor.visit_str(text),
            None => self.deserialize_any(visitor),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TypedError> {
        self.deserialize_str(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TypedError> {
        if self.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TypedError> {
        if self.is_null() { visitor.visit_seq(self.children()) } else { self.deserialize_any(visitor) }
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TypedError> {
        match &self.node.value {
            // A derived struct would take the items as its fields, in order.
            Value::List(_) => Err(de::Error::invalid_type(Unexpected::Seq, &visitor)),
            _ if self.is_null() => visitor.visit_map(self.children()),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, TypedError> {
        self.deserialize_map(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, TypedError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, TypedError> {
        match self.node.text() {
            Some(text) => visitor.visit_enum(StrDeserializer::<TypedError>::new(text)),
            None => visitor.visit_enum(MapAccessDeserializer::new(self.children())),
        }
    }

    integer_methods!(deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_i32 deserialize_i64);

    serde::forward_to_deserialize_any! {
        bool i8 i16 f32 f64 char bytes byte_buf unit unit_struct tuple tuple_struct identifier ignored_any
    }
}

/// The items of a list, or the entries of a map.
struct Children<'n> {
    parent: Reader<'n>,
    next: usize,
}

impl<'de> SeqAccess<'de> for Children<'_> {
    type Error = TypedError;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, TypedError> {
        let index = self.next;
        let Some(node) = self.parent.node.items().get(index) else { return Ok(None) };
        self.next += 1;
        let item = seed.deserialize(Reader { node, ..self.parent });
        item.map(Some).map_err(|error| error.within(&format!("[{index}]"), node.position.line))
    }
}

impl<'de> MapAccess<'de> for Children<'_> {
    type Error = TypedError;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, TypedError> {
        let Some(entry) = self.parent.node.entries().get(self.next) else { return Ok(None) };
        let key = seed.deserialize(StrDeserializer::<TypedError>::new(&entry.key));
        key.map(Some).map_err(|error| error.within("", entry.position.line))
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, TypedError> {
        let Some(Entry { key, position, value }) = self.parent.node.entries().get(self.next) else {
            return Err(de::Error::custom("a key has no value"));
        };
        self.next += 1;
        let value = seed.deserialize(Reader { node: value, ..self.parent });
        value.map_err(|error| error.within(&format!(".{key:.64}"), position.line))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use serde::Deserialize;

    use super::*;
    use crate::document::yaml;

    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Item {
        name: String,
        size: Option<u8>,
        #[serde(default)]
        tags: Vec<String>,
    }

    type Items = BTreeMap<String, Vec<Item>>;

    fn tree(item: &str) -> Arc<Node> {
        yaml::parse(&format!("items:\n  - {item}\n"), 0, &mut Default::default()).unwrap().root.unwrap()
    }

    #[test]
    fn a_string_takes_any_scalar_and_null_is_empty() {
        let items: Items = from_node(&tree("{name: 1.30, size: ~, tags: ~}")).unwrap();
        assert_eq!(items["items"], [Item { name: "1.30".to_owned(), size: None, tags: Vec::new() }]);
        let items: Items = from_node_with_quoted_numbers(&tree("{name: a, size: '7'}")).unwrap();
        assert_eq!(items["items"][0].size, Some(7));
    }

    #[test]
    fn errors_name_the_line_and_the_key() {
        for (item, error) in [
            (
                "name: a\n    size: \"100\"",
                "line 3: items[0].size: expected a whole number from 0 to 255, found a string; remove the quotes",
            ),
            ("size: 300", "line 2: items[0].size: out of range; expected a whole number from 0 to 255"),
            ("tags: a", "line 2: items[0].tags: expected a list, found a string"),
            ("name:", "line 2: items[0].name: expected a string, found no value"),
            ("[a]", "line 2: items[0]: expected a map, found a list"),
            ("size: 1", "line 2: items[0]: missing field `name`"),
            (
                "name: a\n    sise: 1",
                "line 3: items[0]: unknown field `sise`, expected one of `name`, `size`, `tags`",
            ),
        ] {
            assert_eq!(from_node::<Items>(&tree(item)).unwrap_err().to_string(), error);
        }
    }
}
