//! The part of a preview that names agents whose build lacks a component.

use agent_config::components::Required;
use agent_config::{ConfigFile, ConfigFiles};
use api::components::{AgentMissingComponents, MissingComponents};
use store::agents::components::{ComponentGap, ComponentGaps};
use store::{PreviewQuery, Store, StoreError};

/// Checks the agents that would get the query's revision.
pub(super) async fn find(store: &Store, query: PreviewQuery) -> Result<MissingComponents, StoreError> {
    let Some(id) = query.revision else { return Ok(MissingComponents::default()) };
    let stored = store.revision_by_id(id).await?.map(|(_, _, files)| files).unwrap_or_default();
    let parse = move || {
        let files = stored.into_iter().map(|file| ConfigFile::new(file.name, Some(file.content_type), String::from_utf8_lossy(&file.body)));
        ConfigFiles::try_new(files).map(|files| Required::of(&files)).unwrap_or_default()
    };
    let required = tokio::task::spawn_blocking(parse).await.unwrap_or_default();
    if required.is_empty() {
        return Ok(MissingComponents::default());
    }
    let ComponentGaps { total, unchecked, agents } = store.component_gaps(query, move |available| required.missing(available)).await?;
    let agent = |ComponentGap { uid, name, host, components }| AgentMissingComponents { instance_uid: uid.to_string(), name, host, components };
    Ok(MissingComponents { total, unchecked, agents: agents.into_iter().map(agent).collect() })
}
