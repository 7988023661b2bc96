//! The Bridge in standalone mode: one agent per workload, whose files are ConfigMap keys. It rejects an unknown file
//! name or an offer with a missing file, but only after it has applied the other files.

use model::Attributes;
use opamp_proto::wire::AgentConfigFile;

use super::{Files, MODE_ATTRIBUTE};
use crate::{document, yaml};

/// Whether an agent is a workload of a Bridge in standalone mode.
pub fn is_workload(attributes: &Attributes) -> bool {
    attributes.get(MODE_ATTRIBUTE).is_some_and(|value| value.text_equals("standalone"))
}

/// Maps `desired` onto the file names that a workload has `reported`. A workload with one file gets all of `desired`
/// merged into it. Returns `None` if `desired` configures nothing, since a ConfigMap cannot be cleared.
///
/// # Errors
/// The names cannot be matched, or the files cannot be merged.
pub fn offer(mut desired: Files, reported: &Files) -> Result<Option<Files>, String> {
    desired.retain(|_, file| yaml::parse(&file.body).map_or(true, |root| root.is_some()));
    let Some(unknown) = desired.keys().find(|name| !reported.contains_key(*name)) else {
        return Ok((!desired.is_empty()).then(|| reported.clone().into_iter().chain(desired).collect()));
    };
    let names: Vec<_> = reported.keys().collect();
    let [name] = names[..] else {
        return Err(format!("the workload has no file {unknown:?}; name each file after one of {names:?}"));
    };
    let file = match desired.first_key_value() {
        Some((_, file)) if desired.len() == 1 => file.clone(),
        _ => merged(desired)?,
    };
    Ok(Some([(name.clone(), file)].into()))
}

fn merged(mut files: Files) -> Result<AgentConfigFile, String> {
    let unnamed = files.remove_entry("");
    let parse = |(name, file): (String, AgentConfigFile)| {
        yaml::parse(&file.body)
            .map_err(|_| format!("the workload takes one file, and {name:?} is not a YAML map"))
    };
    let roots = files.into_iter().chain(unnamed).map(parse).collect::<Result<Vec<_>, _>>()?;
    let body = document::merge(roots.into_iter().flatten()).map(|root| yaml::print(&root)).transpose()?;
    Ok(AgentConfigFile {
        body: body.unwrap_or_default().into(),
        content_type: "text/yaml".into(),
        ..Default::default()
    })
}
