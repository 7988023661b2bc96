//! Lets the simulation scramble the sentences of plans and holds, to show that no decision reads them.

use std::sync::OnceLock;

static REWRITE: OnceLock<fn(&str) -> String> = OnceLock::new();

/// Rewrites every later [`sentence`] of this process.
pub fn rewrite_with(rewrite: fn(&str) -> String) {
    let _ = REWRITE.set(rewrite);
}

/// Marks text that is only for people.
pub fn sentence(text: String) -> String {
    match REWRITE.get() {
        Some(rewrite) => rewrite(&text),
        None => text,
    }
}
