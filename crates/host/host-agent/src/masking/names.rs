//! Recognises private values by the name of their column or JSON key. Only the end of a name counts, so
//! `password_changed_at` and `address_id` are not private.

use super::Kind;

/// What a name says about its values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Class {
    /// A person's name or street address.
    Text,
    Number,
    Secret,
    BirthDate,
    IpAddress,
}

/// Endings of names, without separators.
const ENDINGS: [(Class, &str); 5] = [
    (
        Class::Text,
        "firstname lastname surname forename givenname familyname middlename maidenname fullname realname \
         legalname fname lname namefirst namelast cardholder nameoncard address addr addressline street streetname",
    ),
    (
        Class::Number,
        "phone phonenumber phoneno telephone tel mobile mobilenumber cellphone fax msisdn ssn socialsecuritynumber \
         taxid taxnumber nationalid passport passportnumber passportno licensenumber licencenumber cardnumber \
         creditcard ccnumber accountnumber bankaccount iban",
    ),
    (
        Class::Secret,
        "email emailaddress password passwd pwd passwordhash passworddigest passhash pwhash token tokenhash \
         tokendigest tokenkey secret apikey secretkey accesskey privatekey sessionkey recoverycode recoverycodes",
    ),
    (Class::BirthDate, "dob birthday birthdate dateofbirth bornon"),
    (Class::IpAddress, "ip ipaddress ipaddr remoteaddr"),
];
/// Whose `name` is a person's.
const PEOPLE: &str = "user customer person people member employee staff contact patient student subscriber guest \
                      profile recipient sender holder buyer billing shipping applicant candidate passenger";
/// Whose `address` is not a person's.
const MACHINES: &str = "mac wallet contract server host bind listen web network";

fn is_among(list: &str, word: &str) -> bool {
    list.split(' ').any(|entry| entry == word)
}

/// The lowercase words of a name in snake case or camel case, without digits.
fn words(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    let mut previous = ' ';
    for character in name.chars() {
        if character.is_uppercase() && previous.is_lowercase() {
            spaced.push(' ');
        }
        spaced.push(if character.is_alphabetic() { character.to_ascii_lowercase() } else { ' ' });
        previous = character;
    }
    spaced.split_whitespace().map(str::to_owned).collect()
}

/// Whether a column makes its table one of people.
pub(super) fn is_email(name: &str) -> bool {
    ["email", "email_address", "emailaddress"].iter().any(|known| name.eq_ignore_ascii_case(known))
}

/// `parent` is the table, or the key of the enclosing object. A bare `name` is private only beside an e-mail address or
/// under a parent that means people, because products and roles have one too.
pub(super) fn classify(parent: &str, name: &str, has_email: bool) -> Option<Class> {
    let mut own = words(name);
    own.retain(|word| word != "display");
    let is_bare_name = own == ["name"];
    let last = own.last()?.clone();
    let mut all = words(parent);
    all.append(&mut own);
    let owner = all.len().checked_sub(2).map_or("", |index| all[index].as_str());
    let is_person = is_among(PEOPLE, owner) || is_among(PEOPLE, owner.trim_end_matches('s'));
    if last == "name" && (is_person || (is_bare_name && has_email)) {
        return Some(Class::Text);
    }
    if last == "address" && is_among(MACHINES, owner.trim_end_matches('s')) {
        return None;
    }
    // The longest ending decides, as in `ip_address`.
    for length in (1..=all.len().min(3)).rev() {
        let ending = all[all.len() - length..].concat();
        if let Some((class, _)) = ENDINGS.iter().find(|(_, endings)| is_among(endings, &ending)) {
            return Some(*class);
        }
    }
    None
}

impl Class {
    /// `None` for what such a column holds besides private values: flags, foreign keys and placeholders.
    pub(super) fn kind_of(self, text: &str) -> Option<Kind> {
        let digits = text.chars().filter(char::is_ascii_digit).count();
        let letters = text.chars().filter(|character| character.is_alphabetic()).count();
        match self {
            Self::Text if letters < 2 || is_placeholder(text) || is_identifier(text) => None,
            Self::Text if text.split_whitespace().nth(1).is_some() => Some(Kind::Phrase),
            Self::Text => Some(Kind::Word),
            Self::Number if digits >= 9 => Some(Kind::Number),
            Self::Number => (digits >= 6).then_some(Kind::Word),
            Self::Secret if digits + letters >= 16 => Some(Kind::Unique),
            Self::Secret => (digits + letters >= 6 && !is_placeholder(text)).then_some(Kind::Word),
            // A mask that rounds dates down leaves the first of a month as it is.
            Self::BirthDate => (digits >= 6 && text.get(7..10) != Some("-01")).then_some(Kind::Word),
            Self::IpAddress => {
                let address: std::net::IpAddr = text.split('/').next()?.parse().ok()?;
                (!address.is_loopback() && !address.is_unspecified()).then_some(Kind::Word)
            }
        }
    }
}

fn is_placeholder(text: &str) -> bool {
    ["n/a", "none", "null", "unknown", "anonymous", "deleted", "redacted"]
        .iter()
        .any(|placeholder| text.eq_ignore_ascii_case(placeholder))
}

/// A UUID or an object ID, which refers to a row of another table.
fn is_identifier(text: &str) -> bool {
    text.len() >= 24 && text.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-')
}
