//! Agent-reported health, including components (HEALTH-1 and following). For the connection state, see `crate::state`.

use model::WallTime;
use model::attribute::Attribute;
use opamp_proto::wire;

/// The health of an agent or of one of its components.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct HealthTree {
    pub healthy: bool,
    /// Free-form status from the agent (HEALTH-7).
    pub status: String,
    /// The last error; empty when there is none.
    pub last_error: String,
    /// `None` while it is not running (HEALTH-5).
    pub start_time: Option<WallTime>,
    /// When the status was observed.
    pub status_time: Option<WallTime>,
    /// Attributes of the component.
    pub attributes: Vec<Attribute>,
    /// Sub-components, sorted by name.
    pub components: Vec<(String, HealthTree)>,
}

/// The paths of the innermost unhealthy components, such as `pipeline:logs / receiver:otlp`.
pub fn unhealthy_components(health: &wire::ComponentHealth) -> Vec<String> {
    let mut paths = Vec::new();
    for (name, part) in &health.component_health_map {
        let inner = unhealthy_components(part);
        paths.extend((inner.is_empty() && !part.healthy).then(|| name.clone()));
        // A long name would be copied for every component below it.
        let name: String = name.chars().take(if inner.is_empty() { 0 } else { 128 }).collect();
        paths.extend(inner.into_iter().take(64).map(|path| format!("{name} / {path}")));
    }
    paths
}

impl From<wire::ComponentHealth> for HealthTree {
    fn from(health: wire::ComponentHealth) -> Self {
        let wire::ComponentHealth {
            healthy,
            start_time_unix_nano,
            last_error,
            status,
            status_time_unix_nano,
            component_health_map,
            attributes,
        } = health;
        Self {
            healthy,
            status,
            last_error,
            start_time: WallTime::from_wire_nanos(start_time_unix_nano),
            status_time: WallTime::from_wire_nanos(status_time_unix_nano),
            attributes: attributes.into_iter().map(crate::attribute::from_wire).collect(),
            components: component_health_map.into_iter().map(|(name, part)| (name, part.into())).collect(),
        }
    }
}
