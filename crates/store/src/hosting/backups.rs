//! Storage of backups.
