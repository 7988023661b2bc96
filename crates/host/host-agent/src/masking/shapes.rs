//! Recognises private values by their shape, anywhere in a text: e-mail addresses, phone, card and bank numbers,
//! password hashes and tokens. Each begins and ends at the edge of a word, so that a search finds it again.

use super::Kind;
use super::fingerprint::is_in_word;

/// How password hashes and tokens begin.
const SECRET_PREFIXES: [&str; 33] = [
    "$1$",
    "$2a$",
    "$2b$",
    "$2y$",
    "$5$",
    "$6$",
    "$y$",
    "$P$",
    "$S$",
    "$argon2",
    "$pbkdf2",
    "$scrypt$",
    "{SSHA",
    "SCRAM-SHA-",
    "argon2$",
    "bcrypt_sha256$",
    "pbkdf2:",
    "pbkdf2_sha",
    "scrypt:",
    "AIza",
    "AKIA",
    "eyJ",
    "gho_",
    "ghp_",
    "ghs_",
    "github_pat_",
    "glpat-",
    "rk_live_",
    "sk_live_",
    "sk_test_",
    "whsec_",
    "xoxb-",
    "xoxp-",
];
const MIN_SECRET_BYTES: usize = 20;
/// Mailboxes that a company publishes, and `git@HOST`.
const ROLES: [&str; 9] =
    ["contact", "git", "hello", "help", "info", "no-reply", "noreply", "sales", "support"];
/// As in `logo@2x.png`.
const FILE_TYPES: [&str; 9] = ["avif", "css", "gif", "jpeg", "jpg", "js", "png", "svg", "webp"];
/// North American phone and social security numbers.
const NUMBER_FORMATS: [&str; 3] = ["(999) 999-9999", "999-999-9999", "999-99-9999"];
/// The length of an IBAN in each country.
const IBAN_LENGTHS: [(usize, &str); 14] = [
    (15, "NO"),
    (16, "BE"),
    (18, "DK FI NL"),
    (19, "SI"),
    (20, "AT EE LT LU"),
    (21, "CH HR LI LV"),
    (22, "BG DE GB IE RS"),
    (23, "AE IL"),
    (24, "CZ ES RO SA SE SK"),
    (25, "PT"),
    (26, "IS TR"),
    (27, "FR GR IT MC"),
    (28, "CY HU PL"),
    (29, "BR UA"),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    Private(Kind),
    /// A card number but for its checksum.
    CardLookalike,
}

/// The parts of a text that have a known shape.
pub(super) fn find(text: &str) -> Vec<(&str, Shape)> {
    if text.contains("PRIVATE KEY-----") {
        return vec![(text, Shape::Private(Kind::Unique))];
    }
    let mut found: Vec<_> = emails(text).map(|email| (email, Shape::Private(Kind::Unique))).collect();
    let mut previous = ' ';
    let mut next_start = 0;
    for (start, character) in text.char_indices() {
        if start >= next_start
            && character.is_ascii_graphic()
            && !is_in_word(previous)
            && let Some((length, shape)) = at_start(&text[start..], previous)
        {
            next_start = start + length;
            found.push((&text[start..next_start], shape));
        }
        previous = character;
    }
    found
}

/// The length and the shape of the value with which a text begins.
fn at_start(text: &str, previous: char) -> Option<(usize, Shape)> {
    if let Some(length) = secret(text).or_else(|| iban(text)) {
        return ends_word(text, length).then_some((length, Shape::Private(Kind::Unique)));
    }
    // These digits are a fraction, or a part of a UUID or a path.
    if matches!(previous, '.' | '-' | '/' | '_') {
        return None;
    }
    let number = phone(text).map(|length| (length, Shape::Private(Kind::Number)));
    number.or_else(|| card(text)).filter(|(length, _)| ends_word(text, *length))
}

fn ends_word(text: &str, length: usize) -> bool {
    let rest = &text[length..];
    !rest.strip_prefix('-').unwrap_or(rest).starts_with(is_in_word)
}

fn emails(text: &str) -> impl Iterator<Item = &str> {
    let is_in_domain =
        |character: char| character != '@' && (is_in_word(character) || "-.".contains(character));
    let is_in_mailbox = move |character: char| is_in_domain(character) || "_+".contains(character);
    text.match_indices('@').filter_map(move |(at, _)| {
        let start = text[..at].trim_end_matches(is_in_mailbox).len();
        let after = &text[at + 1..];
        let domain =
            after[..after.len() - after.trim_start_matches(is_in_domain).len()].trim_end_matches(['.', '-']);
        let (_, top_level) = domain.rsplit_once('.')?;
        let mailbox = text[start..at].to_ascii_lowercase();
        let is_domain = top_level.len() >= 2 && top_level.chars().all(char::is_alphabetic);
        let is_personal = !mailbox.is_empty() && !ROLES.contains(&mailbox.as_str());
        (is_domain && is_personal && !FILE_TYPES.contains(&top_level))
            .then(|| &text[start..=at + domain.len()])
    })
}

/// For an address at a domain that RFC 2606 reserves, what it has in common with `user1@example.com`, `user2@example.com`
/// and so on.
pub(super) fn placeholder_pattern(text: &str) -> Option<String> {
    let (_, domain) = text.split_once('@').filter(|_| text.len() <= 254)?;
    let is_reserved = |label: &str| ["example", "invalid", "localhost", "test"].contains(&label);
    domain
        .rsplit('.')
        .take(2)
        .any(is_reserved)
        .then(|| text.replace(|digit: char| digit.is_ascii_digit(), ""))
}

fn secret(text: &str) -> Option<usize> {
    let first = text.as_bytes().first()?;
    let is_prefix = |prefix: &&&str| prefix.as_bytes().first() == Some(first) && text.starts_with(**prefix);
    let prefix = SECRET_PREFIXES.iter().find(is_prefix)?;
    let is_in_secret =
        |character: char| character.is_ascii_alphanumeric() || "$./+=:,_-{}".contains(character);
    let length = text.len() - text.trim_start_matches(is_in_secret).len();
    let secret = &text[..length];
    // Any JSON in base64 begins like a JWT.
    if *prefix == "eyJ" && secret.matches('.').count() < 2 {
        return None;
    }
    (length >= MIN_SECRET_BYTES).then_some(length)
}

fn iban(text: &str) -> Option<usize> {
    let [first, second, b'0'..=b'9', b'0'..=b'9', ..] = *text.as_bytes() else { return None };
    let has_country =
        |countries: &str| countries.split(' ').any(|country| country.as_bytes() == [first, second]);
    let (count, _) = IBAN_LENGTHS.iter().find(|(_, countries)| has_country(countries))?;
    let characters: Vec<_> =
        text.char_indices().filter(|(_, character)| *character != ' ').take(*count).collect();
    let (last, _) = characters.get(count - 1)?;
    let mut remainder = 0;
    for (_, character) in characters[4..].iter().chain(&characters[..4]) {
        let value = character.to_digit(36)?;
        remainder = (remainder * if value < 10 { 10 } else { 100 } + value) % 97;
    }
    (remainder == 1).then_some(last + 1)
}

/// The digits with which a text begins, each with the position after it. At most two `separators` may lie between two.
fn leading_digits(text: &str, separators: &str, limit: usize) -> Vec<(u32, usize)> {
    let mut digits = Vec::new();
    let mut end = 0;
    for (position, character) in text.char_indices() {
        match character.to_digit(10) {
            Some(digit) if digits.len() < limit => {
                end = position + 1;
                digits.push((digit, end));
            }
            None if separators.contains(character) && position - end < 2 => {}
            _ => break,
        }
    }
    digits
}

fn phone(text: &str) -> Option<usize> {
    if let Some(international) = text.strip_prefix('+') {
        let digits = leading_digits(international, " -()", 15);
        let (_, end) = digits.last().filter(|_| digits.len() >= 9)?;
        return Some(end + 1);
    }
    let matches =
        |(expected, byte): (u8, u8)| if expected == b'9' { byte.is_ascii_digit() } else { byte == expected };
    let has_format =
        |format: &&str| text.len() >= format.len() && format.bytes().zip(text.bytes()).all(matches);
    NUMBER_FORMATS.into_iter().find(has_format).map(str::len)
}

fn card(text: &str) -> Option<(usize, Shape)> {
    let count = match text.as_bytes() {
        [b'3', b'4' | b'7', ..] => 15,
        [b'4', ..] | [b'5', b'1'..=b'5', ..] | [b'2', b'2'..=b'7', ..] | [b'6', b'0' | b'5', ..] => 16,
        _ => return None,
    };
    let digits = leading_digits(text, " -", count);
    let (_, end) = *digits.get(count - 1)?;
    // A card has at most four groups. More are a list of numbers.
    if end > count + 3 {
        return None;
    }
    let mut checksum = 0;
    for (index, (digit, _)) in digits.iter().rev().enumerate() {
        let weighted = if index % 2 == 1 { digit * 2 } else { *digit };
        checksum += weighted / 10 + weighted % 10;
    }
    Some((end, if checksum % 10 == 0 { Shape::Private(Kind::Card) } else { Shape::CardLookalike }))
}
