//! The components that a revision changes, and the signals that pass through them. A finding names those components,
//! and a stage waits only for those signals.

use super::{Reading, Role, Signal, hash};
use crate::finding::{Change, Finding};
use crate::states::Area;

const MAX_NAMED: usize = 3;
/// An edit of more components is taken to reach every signal.
const MAX_TOUCHED: usize = 16;

/// A component or a pipeline that a revision adds, removes or configures differently.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangedComponent {
    pub area: Area,
    pub id: String,
    /// For each signal, whether the change can affect it.
    pub signals: [bool; 4],
}

/// What a revision changes, with the most likely causes of a finding first. The default knows nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChangedComponents {
    pub all: Vec<ChangedComponent>,
    /// Whether the revision changes nothing else, such as the Collector's own settings.
    pub is_complete: bool,
}

/// The signals that a revision leaves alone. The default leaves none alone.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Reach {
    spared: [bool; 4],
    touched: [Option<u16>; MAX_TOUCHED],
}

fn component_key(kind: &str, id: &str) -> u16 {
    (hash(&[kind, id]) >> 48) as u16
}

impl Reach {
    /// Whether the revision cannot affect a signal on the agent with this reading. Its layers or local files may use a
    /// changed component for more signals than the revision does.
    pub(super) fn spares(&self, signal: Signal, reading: &Reading) -> bool {
        let is_touched =
            |role: Role, id: &str| self.touched.contains(&Some(component_key(role.as_str(), id)));
        self.spared[signal as usize]
            && !reading
                .streams
                .iter()
                .any(|stream| stream.signal == signal && is_touched(stream.role, &stream.id))
    }
}

impl ChangedComponents {
    /// Whether the text of the revision shows that it cannot affect a signal.
    pub fn spares(&self, signal: Signal) -> bool {
        self.is_complete && !self.all.is_empty() && self.all.iter().all(|one| !one.signals[signal as usize])
    }

    pub fn reach(&self) -> Reach {
        if self.all.len() > MAX_TOUCHED {
            return Reach::default();
        }
        let key = |index: usize| self.all.get(index).map(|one| component_key(one.area.as_str(), &one.id));
        Reach { spared: Signal::ALL.map(|signal| self.spares(signal)), touched: std::array::from_fn(key) }
    }

    fn affecting(&self, signal: Option<Signal>) -> Vec<&ChangedComponent> {
        self.all.iter().filter(|one| signal.is_none_or(|signal| one.signals[signal as usize])).collect()
    }

    /// Such as ` (changed: processor filter)`, for one signal or for all; empty if nothing is known.
    pub fn suffix(&self, signal: Option<Signal>) -> String {
        suffix(&self.affecting(signal))
    }

    /// Adds the components that can have caused a finding to its text.
    pub fn name_in(&self, finding: &mut Finding) {
        let mut causes = self.affecting(Some(finding.signal));
        // Exporters and extensions can lose records, but do not filter or alter them.
        let shapes_data = |one: &&ChangedComponent| !matches!(one.area, Area::Exporter | Area::Extension);
        if finding.change != Change::Lost && causes.iter().any(shapes_data) {
            causes.retain(shapes_data);
        }
        finding.detail.push_str(&suffix(&causes));
    }
}

fn suffix(components: &[&ChangedComponent]) -> String {
    let names: Vec<_> =
        components.iter().take(MAX_NAMED).map(|one| format!("{} {}", one.area, one.id)).collect();
    match components.len() - names.len() {
        0 if names.is_empty() => String::new(),
        0 => format!(" (changed: {})", names.join(", ")),
        more => format!(" (changed: {} and {more} more)", names.join(", ")),
    }
}
