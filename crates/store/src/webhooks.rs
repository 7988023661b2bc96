//! Storage of webhooks.
