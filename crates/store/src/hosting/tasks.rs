//! Storage of tasks.
