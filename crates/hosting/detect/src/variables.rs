//! What the name of a variable says about its value.

use crate::Value;
use crate::dockerfile::is_public;

/// The most variables that are taken from one file.
pub(crate) const MAX_VARIABLES: usize = 200;
/// The image and the platform set these.
const RESERVED: &[&str] =
    &["PORT", "HOST", "HOSTNAME", "NODE_ENV", "NODE_OPTIONS", "PATH", "HOME", "USER", "CI", "FLASK_APP"];
/// A secret whose name has only these words is the app's own. Any other word may name a provider who issues it.
const OWN_SECRET_WORDS: &[&str] = &[
    "ACCESS",
    "ACTIVATION",
    "ADMIN",
    "API",
    "APP",
    "AUTH",
    "BASE",
    "BETTER",
    "CONFIRM",
    "COOKIE",
    "CRON",
    "CRYPTO",
    "CSRF",
    "DJANGO",
    "EMAIL",
    "ENCRYPTION",
    "EXPRESS",
    "FIRST",
    "FLASK",
    "FORGOT",
    "HASH",
    "HMAC",
    "JWT",
    "KEY",
    "KEYS",
    "NEXT",
    "NEXTAUTH",
    "NUXT",
    "PASSWORD",
    "PAYLOAD",
    "PREVIEW",
    "REFRESH",
    "RESET",
    "SALT",
    "SECRET",
    "SECURITY",
    "SESSION",
    "SIGNING",
    "SUPERUSER",
    "TOKEN",
    "TRANSFER",
    "VERIFY",
];
/// These have only such words, and are half of a pair that a provider issues.
const ISSUED_SECRETS: &[&str] =
    &["SECRET_ACCESS_KEY", "ACCESS_KEY_SECRET", "API_SECRET", "API_SECRET_KEY", "API_KEY_SECRET"];
/// A key, a password or a token with one of these words is the app's own.
const OWN_KEY_WORDS: &[&str] =
    &["APP", "JWT", "SESSION", "COOKIE", "ENCRYPTION", "SIGNING", "HMAC", "ADMIN", "SUPERUSER"];
const CREDENTIAL_WORDS: &[&str] =
    &["SECRET", "KEY", "KEYS", "APIKEY", "TOKEN", "PASSWORD", "PASS", "PWD", "SALT", "DSN"];
/// Words before `URL`, `ORIGIN` or `DOMAIN` that mean the app itself.
const OWN_ADDRESS_WORDS: &[&str] = &[
    "APP",
    "APPLICATION",
    "BASE",
    "BETTER",
    "CANONICAL",
    "DEFAULT",
    "NEXT",
    "NEXTAUTH",
    "NUXT",
    "PUBLIC",
    "REACT",
    "ROOT",
    "SITE",
    "VITE",
    "WEB",
    "WEBSITE",
];
const OWN_URLS: &[&str] =
    &["AUTH_URL", "BETTER_AUTH_URL", "SITE_ROOT", "SERVER_URL", "NEXT_PUBLIC_SERVER_URL", "HOST_URL"];

pub(crate) fn is_reserved(name: &str) -> bool {
    RESERVED.contains(&name)
}

/// Whether the value is a secret that any random text serves for.
pub(crate) fn is_own_secret(name: &str) -> bool {
    if ISSUED_SECRETS.contains(&name) || !name.split('_').all(|word| OWN_SECRET_WORDS.contains(&word)) {
        return false;
    }
    name.split('_').any(|word| word == "SECRET" || word == "SALT")
        || (is_credential(name)
            && !name.contains("API")
            && name.split('_').any(|word| OWN_KEY_WORDS.contains(&word)))
}

/// Whether an example's value must not be used, because everyone knows it.
pub(crate) fn is_credential(name: &str) -> bool {
    let is_last = name.rsplit('_').next().is_some_and(|word| CREDENTIAL_WORDS.contains(&word));
    !is_public(name) && (is_last || name.contains("SECRET") || name.contains("KEY_ID"))
}

/// The app's own URL or host name, if the name asks for it.
pub(crate) fn own_address(name: &str) -> Option<Value> {
    if OWN_URLS.contains(&name) {
        return Some(Value::OwnUrl);
    }
    if name.ends_with("ALLOWED_HOSTS") {
        return Some(Value::OwnHost);
    }
    let mut words = name.rsplit('_');
    let value = match words.next()? {
        "URL" | "ORIGIN" => Value::OwnUrl,
        "DOMAIN" => Value::OwnHost,
        _ => return None,
    };
    words.all(|word| OWN_ADDRESS_WORDS.contains(&word)).then_some(value)
}
