//! The warning about missing components in the preview of an assignment.

use cli_base::output;
use cli_base::output::{pluralize, sanitize};
use fleet_api::components::MissingComponents;

use super::agent_commands::cell;

/// Names the agents whose build cannot run the configuration.
pub(super) fn warn(missing: &MissingComponents) {
    if missing.total == 0 {
        return;
    }
    let rows = missing.agents.iter().map(|agent| {
        vec![
            cell(&agent.name),
            cell(&agent.host),
            sanitize(&agent.components.join(", ")),
            agent.instance_uid.clone(),
        ]
    });
    let subject = pluralize(missing.total, "agent lacks", "agents lack");
    output::warning(&format!("{subject} components that this configuration needs:"));
    output::table(&["name", "host", "missing", "instance_uid"], rows).lines().for_each(output::note);
}
