//! Partial decoding: reads selected fields of an encoded sub-message and skips the rest.

use prost::Message;

/// The subset of ComponentHealth that `healthy` decodes.
#[derive(Message)]
struct Health {
    #[prost(bool, tag = "1")]
    healthy: bool,
}

/// The `healthy` field of an encoded ComponentHealth; `None` if it is malformed.
pub fn healthy(health: &[u8]) -> Option<bool> {
    Health::decode(health).ok().map(|health| health.healthy)
}

/// A ComponentHealth without its attributes, and without the names and texts of its components.
#[derive(Message)]
pub struct HealthOutline {
    /// Whether it is healthy.
    #[prost(bool, tag = "1")]
    pub healthy: bool,
    /// When it started; 0 if it is not running.
    #[prost(fixed64, tag = "2")]
    pub start_time_unix_nano: u64,
    /// The last error.
    #[prost(string, tag = "3")]
    pub last_error: String,
    /// The status text.
    #[prost(string, tag = "4")]
    pub status: String,
    #[prost(message, repeated, tag = "6")]
    components: Vec<Entry>,
}

#[derive(Message)]
struct Entry {
    #[prost(message, required, tag = "2")]
    value: Component,
}

#[derive(Message)]
struct Component {
    #[prost(bool, tag = "1")]
    healthy: bool,
    #[prost(message, repeated, tag = "6")]
    components: Vec<Entry>,
}

impl HealthOutline {
    /// Whether its components are healthy at every depth; `None` if it has none.
    pub fn components_healthy(&self) -> Option<bool> {
        fn all(entries: &[Entry]) -> bool {
            entries.iter().all(|entry| entry.value.healthy && all(&entry.value.components))
        }
        (!self.components.is_empty()).then(|| all(&self.components))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::ComponentHealth;

    #[test]
    fn healthy_matches_the_encoded_field() {
        for is_healthy in [true, false] {
            let inner = ComponentHealth { healthy: !is_healthy, ..ComponentHealth::default() };
            let health = ComponentHealth {
                healthy: is_healthy,
                status: "fine".into(),
                component_health_map: [("inner".to_owned(), inner)].into(),
                ..ComponentHealth::default()
            };
            assert_eq!(healthy(&health.encode_to_vec()), Some(is_healthy));
        }
        assert_eq!(healthy(&[0xff]), None);
    }

    #[test]
    fn an_outline_finds_an_unhealthy_component_at_any_depth() {
        let node = |healthy, parts: Vec<ComponentHealth>| ComponentHealth {
            healthy,
            start_time_unix_nano: 7,
            last_error: "error".into(),
            status: "status".into(),
            component_health_map: (0..).map(|n: u8| n.to_string()).zip(parts).collect(),
            ..ComponentHealth::default()
        };
        let good = || node(true, vec![]);
        for (parts, expected) in [
            (vec![], None),
            (vec![good(), node(true, vec![good()])], Some(true)),
            (vec![ComponentHealth::default(), good()], Some(false)),
            (vec![good(), node(true, vec![node(false, vec![])])], Some(false)),
        ] {
            let outline = HealthOutline::decode(&node(true, parts).encode_to_vec()[..]).unwrap();
            assert_eq!(outline.components_healthy(), expected);
            assert_eq!((outline.healthy, outline.start_time_unix_nano), (true, 7));
            assert_eq!((&outline.last_error[..], &outline.status[..]), ("error", "status"));
        }
    }
}
