//! Operator-set agent labels, as opposed to agent-reported attributes. A selector treats a label as an additional value
//! of its key; see `Selector::matches_labelled`.

use std::collections::{BTreeMap, BTreeSet};

use crate::hash::sha256;

use crate::name::is_invisible;

/// The labels of an agent, by key.
pub type Labels = BTreeMap<String, String>;

/// Maximum number of labels per agent.
pub const MAX_LABELS: usize = 64;
/// Maximum key length, in characters.
pub const MAX_KEY: usize = 63;
/// Maximum value length, in bytes.
pub const MAX_VALUE: usize = 63;

/// Label validation error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidLabel {
    #[error(
        "invalid label key {0:?}; use up to {MAX_KEY} letters, digits and . _ / -, starting with a letter \
         or digit"
    )]
    Key(String),
    /// The value is too long or has a non-printable character.
    #[error("the value of {0:?} exceeds {MAX_VALUE} bytes or has a non-printable character")]
    Value(String),
    /// The key is both set and removed.
    #[error("cannot both set and remove {0:?}")]
    Both(String),
    /// More than [`MAX_LABELS`].
    #[error("an agent can have at most {MAX_LABELS} labels")]
    TooMany,
}

/// Returns a hash of the labels, for `ETag` and `If-Match`.
pub fn version(labels: &Labels) -> u64 {
    let mut text = Vec::new();
    for (key, value) in labels {
        text.extend_from_slice(key.as_bytes());
        // Keys and values contain no control characters, so NUL is a safe separator.
        text.push(0);
        text.extend_from_slice(value.as_bytes());
        text.push(0);
    }
    let [a, b, c, d, e, f, g, ..] = sha256(&text);
    u64::from_be_bytes([0, a, b, c, d, e, f, g])
}

/// Labels to set and remove.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LabelChange {
    set: Labels,
    remove: BTreeSet<String>,
    /// Whether labels not in `set` are removed.
    replaces: bool,
}

impl LabelChange {
    /// Sets some labels and removes others.
    pub fn try_new(set: Labels, remove: impl IntoIterator<Item = String>) -> Result<Self, InvalidLabel> {
        let remove: BTreeSet<_> = remove.into_iter().collect();
        check(&set)?;
        for key in &remove {
            check_key(key)?;
            if set.contains_key(key) {
                return Err(InvalidLabel::Both(key.clone()));
            }
        }
        Ok(Self { set, remove, replaces: false })
    }

    /// Sets these labels and removes all others.
    pub fn replacing(set: Labels) -> Result<Self, InvalidLabel> {
        check(&set)?;
        Ok(Self { set, remove: BTreeSet::new(), replaces: true })
    }

    /// Whether it is a no-op.
    pub fn is_empty(&self) -> bool {
        self.set.is_empty() && self.remove.is_empty() && !self.replaces
    }

    /// Returns the resulting labels, or `InvalidLabel::TooMany` if they exceed the limit.
    pub fn apply(&self, before: &Labels) -> Result<Labels, InvalidLabel> {
        let is_retained = |key: &String| !self.replaces && !self.remove.contains(key);
        let retained = before.iter().filter(|(key, _)| is_retained(key));
        let mut after: Labels = retained.map(|(key, value)| (key.clone(), value.clone())).collect();
        after.extend(self.set.iter().map(|(key, value)| (key.clone(), value.clone())));
        if after.len() > MAX_LABELS { Err(InvalidLabel::TooMany) } else { Ok(after) }
    }
}

fn check(labels: &Labels) -> Result<(), InvalidLabel> {
    if labels.len() > MAX_LABELS {
        return Err(InvalidLabel::TooMany);
    }
    for (key, value) in labels {
        check_key(key)?;
        if value.len() > MAX_VALUE || value.chars().any(is_invisible) {
            return Err(InvalidLabel::Value(key.clone()));
        }
    }
    Ok(())
}

fn check_key(key: &str) -> Result<(), InvalidLabel> {
    let is_valid = key.len() <= MAX_KEY
        && key.starts_with(|c: char| c.is_ascii_alphanumeric())
        && key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._/-".contains(&byte));
    if is_valid { Ok(()) } else { Err(InvalidLabel::Key(key.chars().take(64).collect())) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(list: &[(&str, &str)]) -> Labels {
        list.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn labels_are_set_removed_and_replaced() {
        let before = labels(&[("a", "1"), ("b", "2")]);
        let change = LabelChange::try_new(labels(&[("b", "3"), ("c", "4")]), ["a".to_owned()]).unwrap();
        assert_eq!(change.apply(&before).unwrap(), labels(&[("b", "3"), ("c", "4")]));
        let change = LabelChange::replacing(labels(&[("c", "4")])).unwrap();
        assert_eq!(change.apply(&before).unwrap(), labels(&[("c", "4")]));
        assert_eq!(LabelChange::replacing(Labels::new()).unwrap().apply(&before).unwrap(), Labels::new());
    }

    #[test]
    fn invalid_labels_are_rejected() {
        let key = |key: &str| LabelChange::replacing(labels(&[(key, "")])).err();
        for bad in ["", "-a", "a b", "ä", &"a".repeat(64)] {
            assert_eq!(key(bad), Some(InvalidLabel::Key(bad.to_owned())));
        }
        for good in ["a", "0", "team/a.b_c-d", &"a".repeat(63)] {
            assert_eq!(key(good), None);
        }
        let value = |value: &str| LabelChange::replacing(labels(&[("a", value)])).err();
        assert_eq!(value(&"é".repeat(31)), None);
        assert_eq!(value(&"é".repeat(32)), Some(InvalidLabel::Value("a".to_owned())));
        assert_eq!(value("a\nb"), Some(InvalidLabel::Value("a".to_owned())));
        let both = LabelChange::try_new(labels(&[("a", "1")]), ["a".to_owned()]);
        assert_eq!(both, Err(InvalidLabel::Both("a".to_owned())));
    }

    #[test]
    fn label_count_is_limited() {
        let many: Labels = (0..64).map(|n| (format!("k{n}"), String::new())).collect();
        let one = LabelChange::try_new(labels(&[("x", "")]), []).unwrap();
        assert_eq!(one.apply(&many), Err(InvalidLabel::TooMany));
        let swap = LabelChange::try_new(labels(&[("x", "")]), ["k0".to_owned()]).unwrap();
        assert_eq!(swap.apply(&many).unwrap().len(), 64);
    }
}
