//! Fragments of configuration in the middle of a message: `password: x`, Go's `map[password:x]`, and flow collections.

use super::flow::{self, Policy, Role};
use super::patterns::{name_before, value_after};
use super::{Marks, names};

pub(super) fn scan(text: &str, marks: &mut Marks<'_>) {
    let (mut parent, mut scanned_until, mut flow_end) = ("", 0, 0);
    for (at, mark) in text.match_indices([':', '{']) {
        if mark == "{" {
            if at >= flow_end {
                flow_end = flow::scan(text, at, (Policy::Show, Role::of_key(parent)), marks).0;
            }
            continue;
        }
        let Some((name, _)) = name_before(text, at) else { continue };
        let value = text[at + 1..].trim_start_matches(' ');
        let is_secret = names::secrecy_under(parent, name) != names::Secrecy::None;
        let is_pair = !text[..at].ends_with("${secret") && !value.starts_with([':', '/']);
        let is_sentence = text[at + 1..].starts_with(' ') && starts_sentence(value);
        if at >= scanned_until && is_secret && is_pair && !is_sentence {
            scanned_until = value_after(text, at + 1, marks);
        }
        // `Authorization: Splunk x`
        if name.to_ascii_lowercase().ends_with("authorization") && value.starts_with(char::is_uppercase) {
            let scheme = value.bytes().take_while(|byte| byte.is_ascii_alphabetic() || *byte == b'-').count();
            if value[scheme..].starts_with(' ') {
                scanned_until = value_after(text, text.len() - value.len() + scheme, marks);
            }
        }
        parent = name;
    }
}

/// Whether `text` starts with an ordinary word that more words follow, as the cause in a wrapped error does.
fn starts_sentence(text: &str) -> bool {
    let Some(rest) = text.strip_prefix(|c: char| c.is_ascii_alphabetic()) else { return false };
    let length = rest.bytes().take(12).take_while(u8::is_ascii_lowercase).count();
    rest[length..].starts_with(' ')
}
