//! Filters events for a subscriber with a scope.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::{AssignmentId, Scope};
use store::{Store, StoreError};

use super::hub::{HubEvent, ResourceKind};

/// A scope and its contents at the last check, so that a subscriber is also notified when something leaves the scope.
pub(super) struct Filter {
    pub(super) scope: Scope,
    assignments: BTreeSet<AssignmentId>,
    hosts: BTreeSet<String>,
}

impl Filter {
    pub(super) async fn new(store: &Store, scope: &Scope) -> Result<Self, StoreError> {
        let assignments = store.assignments_in_scope(scope.clone()).await?;
        Ok(Self { scope: scope.clone(), assignments, hosts: store.hosts_in_scope(scope.clone()).await? })
    }

    /// The part of a change that is in the scope; `None` if there is none.
    pub(super) async fn apply(
        &mut self,
        store: &Store,
        event: HubEvent,
    ) -> Result<Option<HubEvent>, StoreError> {
        let scope = &self.scope;
        Ok(match event {
            HubEvent::Agents(id, uids) => {
                let visible: Arc<[_]> = store.agents_in_scope(scope.clone(), uids.to_vec()).await?.into();
                (!visible.is_empty()).then_some(HubEvent::Agents(id, visible))
            }
            HubEvent::Assignments(id, ids) => {
                let before = std::mem::replace(
                    &mut self.assignments,
                    store.assignments_in_scope(scope.clone()).await?,
                );
                filter_nonempty(&ids, |it| before.contains(it) || self.assignments.contains(it))
                    .map(|it| HubEvent::Assignments(id, it))
            }
            HubEvent::Named(id, kind, names) => {
                let visible = match kind {
                    _ if names.is_empty() => Some(names),
                    ResourceKind::Hosts => {
                        let before =
                            std::mem::replace(&mut self.hosts, store.hosts_in_scope(scope.clone()).await?);
                        filter_nonempty(&names, |it| before.contains(it) || self.hosts.contains(it))
                    }
                    ResourceKind::Configs => filter_nonempty(&names, |it| scope.allows_config(it)),
                    _ => filter_nonempty(&names, |it| {
                        kind == ResourceKind::Projects && scope.allows_project(it)
                    }),
                };
                visible.map(|names| HubEvent::Named(id, kind, names))
            }
            reset @ HubEvent::Reset(_) => Some(reset),
        })
    }
}

fn filter_nonempty<T: Clone>(all: &[T], keep: impl Fn(&T) -> bool) -> Option<Arc<[T]>> {
    Some(all.iter().filter(|it| keep(it)).cloned().collect::<Arc<[T]>>())
        .filter(|visible| !visible.is_empty())
}
