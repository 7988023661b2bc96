//! The component types that a Collector configuration needs, compared with those in an agent's build.

use std::collections::BTreeSet;

use model::document::yaml::Budget;
use opamp_proto::wire::AvailableComponents;

use crate::collector::{self, Area};
use crate::{ConfigFiles, document};

/// Pairs of section and type, such as `receivers` and `otlp`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RequiredComponents(BTreeSet<(&'static str, String)>);

impl RequiredComponents {
    /// Every declared type counts: the Collector refuses an unknown one even if no pipeline uses it.
    pub fn of(files: &ConfigFiles) -> Self {
        let mut budget = Budget::default();
        let roots = files
            .in_merge_order()
            .filter_map(|file| document::read(file.format(), &file.body, 0, &mut budget).ok()?.root);
        let Some(root) = document::merge(roots) else { return Self::default() };
        let mut types = BTreeSet::new();
        for area in Area::COMPONENTS {
            let ids = collector::components(&root, area).iter();
            let names =
                ids.filter_map(|id| id.key.split('/').next()).filter(|name| !collector::is_template(name));
            types.extend(names.filter_map(|name| Some((area.section()?, name.trim().to_owned()))));
        }
        Self(types)
    }

    /// Whether the configuration declares no components.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the types that a build lacks, as `section/type`, or `None` if its report does not have a Collector's
    /// layout.
    pub fn missing(&self, available: &AvailableComponents) -> Option<Vec<String>> {
        let sections = &available.components;
        Area::COMPONENTS.iter().find_map(|area| sections.get(area.section()?))?;
        let missing = self.0.iter().filter(|(section, name)| {
            !sections.get(*section).is_some_and(|found| found.sub_component_map.contains_key(name))
        });
        Some(missing.map(|(section, name)| format!("{section}/{name}")).collect())
    }
}
