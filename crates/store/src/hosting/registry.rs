//! Storage of registry.
