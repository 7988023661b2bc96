//! Replicas that leave their host: failover (OFF-2), the return of a host (OFF-3) and drain (R86).

use hosting_model::hosting::{Phase, Replica};
use hosting_model::service::Order;

use super::{ServiceContext, Step};
use crate::host_view::Presence;
use crate::mobility::{Pin, pin};

impl ServiceContext<'_> {
    /// The service's replicas, excluding those abandoned by failover.
    pub(super) fn replicas(&self) -> impl Iterator<Item = &Replica> {
        self.snapshot.replicas_of(&self.service.id).filter(|replica| !self.is_abandoned(replica))
    }

    /// Whether a replica is stateless and its host failed over. Its number is then vacant.
    fn is_abandoned(&self, replica: &Replica) -> bool {
        let Some(view) = self.host_of(replica) else { return false };
        view.failed_over && pin(self.snapshot, replica, &view.host).is_none()
    }

    /// How a replica is replaced because its host is draining; `None` if it stays.
    pub(super) fn eviction(&self, replica: &Replica) -> Option<Order> {
        if replica.phase != Phase::Serving {
            return None;
        }
        let host = &self.host_of(replica)?.host;
        if !host.mode.is_draining() {
            return None;
        }
        match pin(self.snapshot, replica, host) {
            None => Some(Order::StartFirst),
            Some(Pin::Singleton) => Some(Order::StopFirst),
            Some(_) => None,
        }
    }

    /// The order in which `old` is replaced. A move of the same release never stops first unless it is a singleton.
    pub(super) fn order_for(&self, old: &[&Replica]) -> Order {
        let mut move_order = None;
        for replica in old {
            match self.eviction(replica) {
                Some(order) if self.runs_desired(replica) => move_order = Some(order),
                _ => return self.order(),
            }
        }
        move_order.unwrap_or_else(|| self.order())
    }

    /// An abandoned replica stays on record while it could still serve, so that its host's return stops nothing
    /// needlessly. The others are removed when the host is back.
    pub(super) fn retire_abandoned(&self, step: &mut Step) {
        let replicas = self.snapshot.replicas_of(&self.service.id);
        for replica in replicas.filter(|replica| self.is_abandoned(replica)) {
            if replica.phase != Phase::Removing && !self.may_serve_again(replica) {
                self.stop(step, replica);
            }
        }
    }

    fn may_serve_again(&self, abandoned: &Replica) -> bool {
        if abandoned.phase != Phase::Serving || !self.has_slot(abandoned) {
            return false;
        }
        let is_replaced =
            self.replicas().any(|other| other.number == abandoned.number && self.serves_current(other));
        if !is_replaced {
            return true;
        }
        if self.desired.is_some_and(|release| release.spec.placement.keep_replacement) {
            return false;
        }
        self.is_current(abandoned)
    }

    /// Whether another copy is kept instead, as when a host returned or a drain was cancelled.
    pub(super) fn is_surplus(&self, replica: &Replica) -> bool {
        let is_copy =
            |other: &&Replica| other.number == replica.number && other.is_active() && self.is_current(other);
        let copies: Vec<_> = self.replicas().filter(is_copy).collect();
        self.survivor(&copies).is_some_and(|kept| kept.id != replica.id)
    }

    /// Chooses which of the copies with one number to keep: healthy first, then longest running (OFF-3). Returns `None`
    /// while none serves, or while the only promising copy is still starting.
    pub(super) fn survivor<'r>(&self, copies: &[&'r Replica]) -> Option<&'r Replica> {
        let is_healthy = |copy: &Replica| copy.is_ready() && self.is_online(copy);
        let started_at =
            |copy: &'r Replica| copy.report.as_ref().and_then(|report| report.started_at.as_deref());
        let serving = copies.iter().copied().filter(|copy| copy.phase == Phase::Serving);
        let best = serving.min_by_key(|copy| (!is_healthy(copy), started_at(copy), copy.created_at))?;
        if copies.len() == 1 || is_healthy(best) {
            return Some(best);
        }
        if copies.iter().any(|copy| self.may_become_healthy(copy)) {
            return None;
        }
        Some(best)
    }

    fn may_become_healthy(&self, replica: &Replica) -> bool {
        replica.phase == Phase::Starting
            || self.host_of(replica).is_some_and(|view| view.presence == Presence::Awaited)
    }
}
