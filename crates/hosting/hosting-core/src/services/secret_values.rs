//! Tells which of a project's values are secret, and masks them in what its containers print.

use std::collections::BTreeSet;

use api_base::client::percent_encode;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use redact::MASK;

/// Masking a shorter value would hide ordinary words and numbers, and show the value by where it is missing.
const MIN_MASKED_BYTES: usize = 6;
/// Frameworks send the variables with these prefixes to browsers.
const BROWSER_PREFIXES: [&str; 6] = ["VITE_", "REACT_APP_", "VUE_APP_", "GATSBY_", "NG_APP_", "STORYBOOK_"];

/// Whether a name says that its value is meant to be seen.
pub(crate) fn is_public_name(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    BROWSER_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        || name.split('_').any(|word| ["PUBLIC", "PUBLISHABLE"].contains(&word))
}

/// Whether a variable's name, or the form of its value, marks it as a credential.
pub(crate) fn is_credential(name: &str, value: &str) -> bool {
    if is_public_name(name) || is_switch_or_version(value) {
        return false;
    }
    name.eq_ignore_ascii_case("key")
        || name.starts_with(compose::variables::GENERATED_PREFIX)
        || redact::names::is_secret(name)
        || redact::redact_message(value) != value
}

fn is_switch_or_version(value: &str) -> bool {
    let is_switch =
        ["true", "false", "yes", "no", "on", "off"].iter().any(|word| value.eq_ignore_ascii_case(word));
    let is_small = |number: &str| number.len() <= 5 && number.bytes().all(|byte| byte.is_ascii_digit());
    is_switch || value.trim_start_matches('v').split('.').all(is_small)
}

/// Whether a run of letters and digits is neither a word nor a number.
fn is_opaque(token: &str) -> bool {
    let count = |class: fn(&u8) -> bool| token.bytes().filter(class).count();
    let (digits, capitals) = (count(u8::is_ascii_digit), count(u8::is_ascii_uppercase));
    match token.len() {
        0..8 => false,
        length if digits == length => length > 12,
        // `CamelCase` has few capitals.
        length @ 8..=20 => digits > 0 || (capitals < length && capitals * 3 > length),
        _ => true,
    }
}

fn opaque_tokens(text: &str) -> impl Iterator<Item = &str> {
    text.split(|character: char| !character.is_ascii_alphanumeric()).filter(|token| is_opaque(token))
}

/// The password in `scheme://user:password@host`.
fn url_password(value: &str) -> Option<&str> {
    let (user_info, _) = value.split_once("://")?.1.rsplit_once('@')?;
    Some(user_info.split_once(':')?.1)
}

/// The texts to mask. It has no `Debug`, so that it cannot be logged.
#[derive(Clone, Default)]
pub struct SecretValues(BTreeSet<String>);

impl SecretValues {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a variable, unless its value is plain.
    pub fn add_variable(&mut self, name: &str, value: &str) {
        if is_credential(name, value) || (!is_public_name(name) && opaque_tokens(value).next().is_some()) {
            self.add_secret(value);
        }
    }

    /// Adds a value, and the parts that a program may print by themselves.
    pub(crate) fn add_secret(&mut self, value: &str) {
        let value = value.trim();
        self.add(value);
        // A log has one line at a time.
        for line in value.lines().map(str::trim) {
            let assigned = line
                .split_once(['=', ':'])
                .map(|(name, value)| (name, value.trim_matches([' ', '"', '\'', ','])));
            if let Some((_, value)) = assigned.filter(|(name, _)| redact::names::is_secret(name)) {
                self.add(value);
            }
            if opaque_tokens(line).next().is_some() {
                self.add(line);
            }
            url_password(line).into_iter().for_each(|password| self.add(password));
            self.0.extend(opaque_tokens(line).filter(|token| token.len() >= 16).map(str::to_owned));
        }
    }

    /// Adds a text as it is, and as it stands in JSON, in a URL and in base64.
    fn add(&mut self, text: &str) {
        if text.len() < MIN_MASKED_BYTES {
            return;
        }
        let quoted = serde_json::Value::from(text).to_string();
        let escaped = quoted[1..quoted.len() - 1].to_owned();
        self.0.extend([text.to_owned(), escaped, percent_encode(text), STANDARD_NO_PAD.encode(text)]);
    }

    /// The texts that fit on a line, for a program that replaces one after the other. A text precedes its parts.
    pub fn lines(&self) -> Vec<&str> {
        let mut lines = Vec::from_iter(self.0.iter().map(String::as_str).filter(|text| !text.contains('\n')));
        lines.sort_by_key(|line| std::cmp::Reverse(line.len()));
        lines
    }

    pub fn mask(&self, text: &mut String) {
        let mut spans = Vec::new();
        for value in self.0.iter().filter(|value| text.contains(value.as_str())) {
            spans.extend(
                text.match_indices(value.as_str()).map(|(start, found)| (start, start + found.len())),
            );
        }
        if spans.is_empty() {
            return;
        }
        // Values can overlap, and replacing one after the other would leave the rest of the second.
        spans.sort_unstable();
        let mut masked = String::new();
        let mut done = 0;
        for (start, end) in spans {
            if start >= done {
                masked.push_str(&text[done..start]);
                masked.push_str(MASK);
            }
            done = done.max(end);
        }
        masked.push_str(&text[done..]);
        *text = masked;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn masked(values: &SecretValues, text: &str) -> String {
        let mut text = text.to_owned();
        values.mask(&mut text);
        text
    }

    #[test]
    fn plain_values_stay_readable() {
        let mut values = SecretValues::default();
        let plain = [
            ("DEBUG", "true"),
            ("SECRET_ROTATION", "false"),
            ("PORT", "80"),
            ("NODE_ENV", "production"),
            ("REGION", "eu-central-1"),
            ("SITE", "https://shop.example.com/cart"),
            ("TZ", "Europe/Amsterdam"),
            ("JAVA_OPTS", "-XX:+UseContainerSupport"),
            ("MAX_BYTES", "104857600"),
            ("VERSION", "v24.11.3"),
            ("NEXT_PUBLIC_STRIPE_KEY", "pk_live_51Habc9Xyz"),
        ];
        plain.iter().for_each(|(name, value)| values.add_variable(name, value));
        assert!(values.is_empty());
    }

    #[test]
    fn a_value_is_masked_in_part_and_encoded() {
        let mut values = SecretValues::default();
        values.add_variable("DATABASE_URL", "postgres://app:open-sesame@db/app");
        values.add_variable("UPSTREAM", "9f8e7d6c5b4a");
        values.add_variable("PASSWORD", "a \"b\"&c");
        values.add_secret("-----BEGIN KEY-----\nMIIEvQIBADANBgkqhkiG9w0B\n-----END KEY-----\n");
        values.add_secret("user=app\npassword=letmein\n");
        for (text, expected) in [
            ("using postgres://app:open-sesame@db/app.", "using <redacted>."),
            ("bad password open-sesame for app", "bad password <redacted> for app"),
            ("é 9f8e7d6c5b4a9f8e7d6c5b4a é", "é <redacted><redacted> é"),
            (r#"{"p":"a \"b\"&c"}"#, r#"{"p":"<redacted>"}"#),
            ("/login?p=a%20%22b%22%26c", "/login?p=<redacted>"),
            ("MIIEvQIBADANBgkqhkiG9w0B", "<redacted>"),
            ("app tried letmein", "app tried <redacted>"),
        ] {
            assert_eq!(masked(&values, text), expected);
        }
    }

    #[test]
    fn overlapping_values_leave_no_rest() {
        let mut values = SecretValues::default();
        values.add_secret("abcdef123");
        values.add_secret("f123456789");
        assert_eq!(masked(&values, "x abcdef123456789 y"), "x <redacted> y");
    }
}
