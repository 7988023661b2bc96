//! Replicas that leave their host: failover (OFF-2), the return of a host (OFF-3) and drain (R86).

use hosting_model::hosting::{Host, Phase, Replica};
use hosting_model::service::Order;

use super::{ServiceContext, Step};
use crate::host_view::{HostView, Presence};
use crate::mobility::{Pin, pin};

impl ServiceContext<'_> {
    /// The service's replicas, excluding those abandoned by failover.
    pub(super) fn replicas(&self) -> impl Iterator<Item = &Replica> {
        self.snapshot.replicas_of(&self.service.id).filter(|it| !self.is_abandoned(it))
    }

    fn host_matching(&self, replica: &Replica, test: impl Fn(&HostView) -> bool) -> Option<&Host> {
        self.hosts.iter().find(|view| view.host.id == replica.host_id && test(view)).map(|view| &view.host)
    }

    /// Whether a replica is stateless and its host failed over. Its number is then vacant.
    fn is_abandoned(&self, replica: &Replica) -> bool {
        self.host_matching(replica, |view| view.failed_over)
            .is_some_and(|host| pin(self.snapshot, replica, host).is_none())
    }

    /// How a replica is replaced because its host is draining; `None` if it stays.
    pub(super) fn eviction(&self, replica: &Replica) -> Option<Order> {
        let host = self
            .host_matching(replica, |view| view.host.mode.is_draining() && replica.phase == Phase::Serving)?;
        match pin(self.snapshot, replica, host) {
            None => Some(Order::StartFirst),
            Some(Pin::Singleton) => Some(Order::StopFirst),
            Some(_) => None,
        }
    }

    /// The order in which `old` is replaced. A move of the same release never stops first unless it is a singleton.
    pub(super) fn order_for(&self, old: &[&Replica]) -> Order {
        let moved = old.iter().map(|it| self.eviction(it).filter(|_| self.runs_desired(it)));
        moved.reduce(|one, other| one.and(other)).flatten().unwrap_or_else(|| self.order())
    }

    /// An abandoned replica stays on record while it could still serve, so that its host's return stops nothing
    /// needlessly. The others are removed when the host is back.
    pub(super) fn retire_abandoned(&self, step: &mut Step) {
        let keeps_replacement = self.desired.release.is_some_and(|it| it.spec.placement.keep_replacement);
        for replica in self.snapshot.replicas_of(&self.service.id).filter(|it| self.is_abandoned(it)) {
            let replaced = self
                .replicas()
                .any(|it| it.number == replica.number && it.phase == Phase::Serving && self.is_current(it));
            let obsolete =
                !self.has_slot(replica) || (replaced && (keeps_replacement || !self.is_current(replica)));
            if replica.phase != Phase::Removing && (replica.phase != Phase::Serving || obsolete) {
                step.set_phase(replica, Phase::Removing);
            }
        }
    }

    /// Whether another copy is kept instead, as when a host returned or a drain was cancelled.
    pub(super) fn is_surplus(&self, replica: &Replica) -> bool {
        let is_copy = |it: &&Replica| it.number == replica.number && it.is_active() && self.is_current(it);
        let copies: Vec<_> = self.replicas().filter(is_copy).collect();
        self.survivor(&copies).is_some_and(|kept| kept.id != replica.id)
    }

    /// Chooses which of the copies with one number to keep: healthy first, then longest running (OFF-3). Returns `None`
    /// while none serves, or while the only promising copy is still starting.
    pub(super) fn survivor<'r>(&self, copies: &[&'r Replica]) -> Option<&'r Replica> {
        let is_healthy = |it: &Replica| it.is_ready() && self.is_online(it);
        let started = |it: &'r Replica| it.report.as_ref().and_then(|report| report.started_at.as_deref());
        let serving = copies.iter().copied().filter(|it| it.phase == Phase::Serving);
        let best = serving.min_by_key(|it| (!is_healthy(it), started(it), it.created_at))?;
        let undecided = |it: &&Replica| {
            it.phase == Phase::Starting
                || self.host_matching(it, |view| view.presence == Presence::Awaited).is_some()
        };
        (copies.len() == 1 || is_healthy(best) || !copies.iter().any(undecided)).then_some(best)
    }
}
