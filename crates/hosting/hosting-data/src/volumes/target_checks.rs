//! What a target's settings must pass before they are saved.

pub(super) mod change;
pub(super) mod probe;
#[cfg(test)]
mod tests;
