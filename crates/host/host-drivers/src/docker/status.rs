//! Parses the `Status` text of a container list. It is meant for display, but it is the only place where a list shows
//! the exit code and, up to API 1.51, the health. Parsing it avoids inspecting every container in every pass.

use host_proto::report::HealthState;

/// The exit code in `Exited (137) 2 hours ago` or `Restarting (1) 3 seconds ago`.
pub(crate) fn exit_code(status: &str) -> Option<i64> {
    let rest = status.strip_prefix("Exited (").or_else(|| status.strip_prefix("Restarting ("))?;
    rest.split_once(')')?.0.parse().ok()
}

/// Parses the health in `Up 5 minutes (healthy)`. Returns `HealthState::None` if there is no health check.
pub(crate) fn health(status: &str) -> HealthState {
    let Some((_, rest)) = status.rsplit_once(" (") else { return HealthState::None };
    match rest {
        "healthy)" => HealthState::Healthy,
        "unhealthy)" => HealthState::Unhealthy,
        "health: starting)" => HealthState::Starting,
        _ => HealthState::None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_exit_code_and_health() {
        assert_eq!(exit_code("Exited (137) 2 hours ago"), Some(137));
        assert_eq!(exit_code("Restarting (1) Less than a second ago"), Some(1));
        assert_eq!(exit_code("Up 5 minutes"), None);
        assert_eq!(exit_code("Exited (x) ago"), None);
        assert_eq!(health("Up 5 minutes (healthy)"), HealthState::Healthy);
        assert_eq!(health("Up 5 minutes (unhealthy)"), HealthState::Unhealthy);
        assert_eq!(health("Up 1 second (health: starting)"), HealthState::Starting);
        assert_eq!(health("Up 5 minutes (Paused)"), HealthState::None);
        assert_eq!(health("Up 5 minutes"), HealthState::None);
    }
}
