//! Finds the roles that a dump defines or refers to, so that its grants and policies load on a server without them.

use std::collections::BTreeSet;

use memchr::memmem;

use crate::{MAX_NAME_BYTES, after, find, starts_with_any, unquote};

/// The roles of an archive become part of a shell command.
const MAX_ROLES: usize = 300;
const MAX_GRANT_BYTES: usize = 4096;
const STATEMENTS: [&str; 4] = ["GRANT ", "REVOKE ", "ALTER DEFAULT PRIVILEGES ", "CREATE POLICY "];
const KEYWORDS: [&str; 3] = ["PUBLIC", "CURRENT_USER", "SESSION_USER"];

pub(super) struct Role {
    pub(super) name: String,
    /// A statement that leaves an existing role and its password alone.
    pub(super) creation: Vec<u8>,
}

/// The role whose attributes and password a statement of `pg_dumpall` sets.
pub(super) fn defined_by(statement: &[u8]) -> Option<Role> {
    let definition = statement.strip_prefix(b"ALTER ROLE ")?;
    let (name, rest) = identifier(definition)?;
    rest.starts_with(b" WITH ").then(|| Role { name, creation: create_unless_exists(definition) })
}

/// A statement that creates a role which cannot log in.
pub(super) fn placeholder(name: &str) -> Vec<u8> {
    create_unless_exists(format!("\"{}\";", name.replace('"', "\"\"")).as_bytes())
}

fn create_unless_exists(definition: &[u8]) -> Vec<u8> {
    let handler = b" EXCEPTION WHEN duplicate_object OR insufficient_privilege THEN NULL; END$muster$;\n";
    [&b"DO $muster$BEGIN CREATE ROLE "[..], definition, &handler[..]].concat()
}

/// The role to which a statement gives an object.
pub(super) fn owner_in(statement: &[u8]) -> Option<String> {
    let start = memmem::rfind(statement.strip_prefix(b"ALTER ")?, b" OWNER TO ")? + "ALTER  OWNER TO ".len();
    let (name, rest) = identifier(&statement[start..])?;
    (rest.trim_ascii_end() == b";").then_some(name)
}

/// The roles that must exist for a statement.
pub(super) fn named_in(statement: &[u8]) -> Vec<String> {
    let mut roles = Vec::from_iter(owner_in(statement));
    if starts_with_any(statement, &STATEMENTS) {
        // A policy's conditions follow its roles.
        let end = [" USING (", " WITH CHECK ("].iter().filter_map(|clause| find(statement, clause)).min();
        let head = &statement[..end.unwrap_or(statement.len())];
        for preposition in [" FOR ROLE ", " TO ", " FROM "] {
            roles.extend(after(head, preposition).map(list).unwrap_or_default());
        }
    }
    // The server has its own roles, and reserves their prefix.
    roles.retain(|role| !KEYWORDS.contains(&role.as_str()) && !role.starts_with("pg_"));
    roles
}

/// An archive's table of contents has its statements as plain text, each after its length or another statement.
pub(super) fn in_archive(contents: &[u8]) -> BTreeSet<String> {
    let mut roles = BTreeSet::new();
    for keyword in STATEMENTS {
        for start in memmem::find_iter(contents, keyword) {
            if !matches!(contents[..start].last(), Some(0 | b'\n')) {
                continue;
            }
            let text = &contents[start..contents.len().min(start + MAX_GRANT_BYTES)];
            let named = named_in(&text[..find(text, ";\n").unwrap_or(text.len())]);
            roles.extend(named.into_iter().take(MAX_ROLES - roles.len()));
        }
    }
    roles
}

fn list(mut text: &[u8]) -> Vec<String> {
    let mut names = Vec::new();
    while let Some((name, rest)) = identifier(text) {
        names.push(name);
        let Some(next) = rest.strip_prefix(b", ") else { break };
        text = next;
    }
    names
}

/// Splits `text` after the name that it begins with.
fn identifier(text: &[u8]) -> Option<(String, &[u8])> {
    let is_plain = |byte: &&u8| byte.is_ascii_alphanumeric() || b"_$".contains(byte);
    let (plain, rest) = text.split_at(text.iter().take_while(is_plain).count());
    let (name, rest) = if plain.is_empty() { unquote(text, b'"')? } else { (plain.to_vec(), rest) };
    let name = String::from_utf8(name).ok()?;
    let is_valid = (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.contains(char::is_control);
    is_valid.then_some((name, rest))
}
