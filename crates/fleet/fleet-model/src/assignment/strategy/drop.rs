//! A drop in the volume of each signal: what the telemetry gate observed, or what an operator accepts for one revision.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::assignment::delivery::SIGNALS;

/// For each of [`SIGNALS`], the percentage by which less is sent than before. 100 is a signal that has ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeDrop(pub [u8; 4]);

/// A drop that names no signal or no valid percentage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("name traces, metrics, logs or profiles and a whole percentage from 0 to 100, such as logs=95%")]
pub struct InvalidDrop;

impl VolumeDrop {
    /// Parses the drop of one signal, such as `logs=95%`.
    pub fn parse_entry(text: &str) -> Result<(String, u32), InvalidDrop> {
        let (signal, percent) = text.split_once('=').ok_or(InvalidDrop)?;
        let signal = signal.trim().to_ascii_lowercase();
        let percent = percent
            .trim()
            .strip_suffix('%')
            .and_then(|digits| digits.trim().parse().ok())
            .ok_or(InvalidDrop)?;
        Self::default().with(&signal, percent).map(|_| (signal, percent))
    }

    /// Replaces the drop of one signal.
    pub fn with(mut self, signal: &str, percent: u32) -> Result<Self, InvalidDrop> {
        let index = SIGNALS.iter().position(|known| *known == signal).ok_or(InvalidDrop)?;
        self.0[index] = u8::try_from(percent).ok().filter(|percent| *percent <= 100).ok_or(InvalidDrop)?;
        Ok(self)
    }

    /// The larger drop of each signal.
    #[must_use]
    pub fn max(self, other: Self) -> Self {
        Self(std::array::from_fn(|index| self.0[index].max(other.0[index])))
    }

    /// The percentage of each signal that drops, by name.
    pub fn by_signal(self) -> BTreeMap<String, u32> {
        let dropping = SIGNALS.into_iter().zip(self.0).filter(|(_, percent)| *percent > 0);
        dropping.map(|(signal, percent)| (signal.to_owned(), percent.into())).collect()
    }

    pub fn is_none(self) -> bool {
        self == Self::default()
    }
}

impl fmt::Display for VolumeDrop {
    /// The value of `--accept-drop`, such as `logs=95%,traces=100%`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = self.by_signal().into_iter().map(|(signal, percent)| format!("{signal}={percent}%"));
        f.write_str(&entries.collect::<Vec<_>>().join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drop_names_a_signal_and_a_percentage() {
        assert_eq!(VolumeDrop::parse_entry(" Logs = 95 %"), Ok(("logs".to_owned(), 95)));
        for text in
            ["", "logs", "95%", "logs=0.95", "logs=95", "logs=101%", "logs=-1%", "logs=300%", "all=95%"]
        {
            assert_eq!(VolumeDrop::parse_entry(text), Err(InvalidDrop), "{text}");
        }
        assert_eq!(
            VolumeDrop([100, 0, 9, 0]).max(VolumeDrop([0, 0, 95, 0])).to_string(),
            "logs=95%,traces=100%"
        );
    }
}
