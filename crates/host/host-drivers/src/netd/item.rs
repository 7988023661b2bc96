//! Status of a single netd listener, with human-readable errors.

use std::io;
use std::net::SocketAddr;

use host_proto::desired::Section;
use serde::{Deserialize, Serialize};

/// Status of one gateway or port.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ItemStatus {
    /// `dns` for a gateway, `routes` for a port.
    pub section: Section,
    /// ID of the network or route.
    pub id: String,
    /// Display name, such as `port 8080/tcp` or `names on 10.208.1.1`.
    pub name: String,
    /// The listen address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<SocketAddr>,
    /// The OS error if binding failed. netd retries automatically.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

impl ItemStatus {
    pub(super) fn new(section: Section, id: &str, name: String, listening: io::Result<SocketAddr>) -> Self {
        let (address, error) = match listening {
            Ok(address) => (Some(address), None),
            Err(error) => (None, Some(format_os_error(&error))),
        };
        Self { section, id: id.to_owned(), name, address, error }
    }
}

/// Formats an OS error in lowercase and without its code: `address already in use`.
fn format_os_error(error: &io::Error) -> String {
    let text = error.to_string();
    let text = text.split(" (os error").next().unwrap_or_default();
    let mut chars = text.chars();
    match chars.next() {
        Some(first) => first.to_lowercase().chain(chars).collect(),
        None => "unknown error".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn os_error_is_lowercased_without_code() {
        let in_use = io::Error::from_raw_os_error(98);
        let item = ItemStatus::new(Section::Routes, "rte_1", "port 8080/tcp".to_owned(), Err(in_use));
        assert_eq!(
            format!("{}: {}", item.name, item.error.unwrap()),
            "port 8080/tcp: address already in use"
        );
    }
}
