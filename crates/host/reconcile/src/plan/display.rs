//! Formats a plan for logs, and for tests that compare whole plans.

use std::fmt;

use super::{Held, HoldReason, Plan, Step};
use crate::action::Action;
use crate::item::Phase;

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_satisfied() {
            return writeln!(f, "nothing to do");
        }
        for phase in Phase::ALL {
            let mut steps = self.steps.iter().filter(|step| step.phase == phase).peekable();
            if steps.peek().is_some() {
                writeln!(f, "{phase}:")?;
            }
            for step in steps {
                writeln!(f, "  {step}")?;
            }
        }
        if !self.held.is_empty() {
            writeln!(f, "deferred:")?;
        }
        for held in &self.held {
            writeln!(f, "  {held}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let removes = self.actions.iter().any(Action::is_destructive);
        let adds = self.actions.iter().any(|action| !action.is_destructive());
        let sign = match (removes, adds) {
            (true, true) => '~',
            (true, false) => '-',
            (false, _) => '+',
        };
        write!(f, "{sign} {}: ", self.title)?;
        for (index, action) in self.actions.iter().enumerate() {
            let comma = if index == 0 { "" } else { ", " };
            write!(f, "{comma}{action}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Held {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "! {}: {}", self.title, self.reason)
    }
}

impl fmt::Display for HoldReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotFresh => {
                f.write_str("not removed until the control plane confirms it on this connection")
            }
            Self::Adopt => f.write_str("not removed while the host is adopting"),
            Self::Budget => f.write_str("not removed: the desired state announced fewer removals"),
            Self::Fenced => f.write_str("not allowed to start on this host"),
            Self::InUse { resource, by, adopting } => {
                write!(f, "{resource} is in use by {by}, which is unknown to this server")?;
                if !adopting {
                    return f.write_str("; it must be removed first");
                }
                f.write_str(
                    "; `muster hosts set HOST --adopting=false` lets this host remove it and everything else \
                     unknown to this server",
                )
            }
            Self::WaitingFor(names) => write!(f, "waiting for {}", names.join(", ")),
            Self::Needs { title, reason } => match &**reason {
                Self::Retry { error, .. } => write!(f, "needs {title}: {error}"),
                reason => write!(f, "needs {title}: {reason}"),
            },
            Self::Retry { failures: 1, in_ms, error } => {
                write!(f, "failed, retrying in {} s: {error}", in_ms.div_ceil(1000))
            }
            Self::Retry { failures, in_ms, error } => {
                write!(f, "failed {failures} times, retrying in {} s: {error}", in_ms.div_ceil(1000))
            }
            Self::Refused(reason) => write!(f, "{reason}"),
            Self::Unknown(reason) => write!(f, "unknown: {reason}"),
            Self::Busy => f.write_str("in progress"),
        }
    }
}
