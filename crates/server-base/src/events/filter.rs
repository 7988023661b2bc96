//! What a follower that has a scope is told.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::{AssignmentId, Scope};
use store::{Store, StoreError};

use super::hub::{Next, Noun};

/// A scope, and what was in it at the last look: whoever saw something is also told that it has gone.
pub(super) struct Filter {
    pub(super) scope: Scope,
    assignments: BTreeSet<AssignmentId>,
    hosts: BTreeSet<String>,
}

impl Filter {
    pub(super) async fn new(store: &Store, scope: &Scope) -> Result<Self, StoreError> {
        let assignments = store.assignments_in(scope.clone()).await?;
        Ok(Self { scope: scope.clone(), assignments, hosts: hosts(store, scope).await? })
    }

    /// The part of a change that is in the scope; `None` if there is none.
    pub(super) async fn apply(&mut self, store: &Store, next: Next) -> Result<Option<Next>, StoreError> {
        let scope = &self.scope;
        Ok(match next {
            Next::Agents(id, uids) => {
                let labels = store.labels_of(uids.to_vec()).await?;
                let own = labels.into_iter().filter(|(_, labels)| scope.allows_agent(labels));
                let own: Arc<[_]> = own.map(|(uid, _)| uid).collect();
                (!own.is_empty()).then_some(Next::Agents(id, own))
            }
            Next::Assignments(id, ids) => {
                let before =
                    std::mem::replace(&mut self.assignments, store.assignments_in(scope.clone()).await?);
                kept(&ids, |it| before.contains(it) || self.assignments.contains(it))
                    .map(|it| Next::Assignments(id, it))
            }
            Next::Named(id, noun, names) => {
                let own = match noun {
                    _ if names.is_empty() => Some(names),
                    Noun::Hosts => {
                        let before = std::mem::replace(&mut self.hosts, hosts(store, scope).await?);
                        kept(&names, |it| before.contains(it) || self.hosts.contains(it))
                    }
                    Noun::Configs => kept(&names, |it| scope.allows_config(it)),
                    _ => kept(&names, |it| noun == Noun::Projects && scope.allows_project(it)),
                };
                own.map(|names| Next::Named(id, noun, names))
            }
            reset @ Next::Reset(_) => Some(reset),
        })
    }
}

fn kept<T: Clone>(all: &[T], keep: impl Fn(&T) -> bool) -> Option<Arc<[T]>> {
    Some(all.iter().filter(|it| keep(it)).cloned().collect::<Arc<[T]>>()).filter(|own| !own.is_empty())
}

async fn hosts(store: &Store, scope: &Scope) -> Result<BTreeSet<String>, StoreError> {
    let all = store.hosts().await?.into_iter();
    Ok(all.filter(|host| scope.allows_host(&host.labels)).map(|host| host.id.to_string()).collect())
}
