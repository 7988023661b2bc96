//! Client calls: webhooks.
