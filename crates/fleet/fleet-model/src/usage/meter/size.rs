//! The mean size of a source's records, from the requests that the Collector samples.

use std::time::Duration;

const HALF_LIFE: Duration = Duration::from_secs(10);
/// Samples this far apart would let one large request pass for a flood.
const SPARSE: Duration = Duration::from_mins(1);
/// Less than the factor of a flood.
const MAX_UNCONFIRMED_GROWTH: f64 = 4.0;

/// What one request held of a source.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Sampled {
    pub records: f64,
    /// As uncompressed OTLP, with their share of resources and scopes.
    pub bytes: f64,
}

#[derive(Debug, Default)]
pub(super) struct Size {
    mean: f64,
    /// The number of records behind the mean.
    weight: f64,
    /// The meter's uptime at the latest sample.
    pub(super) sampled_at: Duration,
    is_unconfirmed: bool,
}

impl Size {
    pub(super) fn add(&mut self, sample: Sampled, uptime: Duration) {
        let age = uptime.saturating_sub(self.sampled_at);
        let decayed = self.weight * 0.5_f64.powf(age.div_duration_f64(HALF_LIFE));
        // A request with a few records must not replace one with many, however old that is.
        let kept = decayed.max((self.weight - sample.records) / 2.0);
        let mean = (self.mean * kept + sample.bytes) / (kept + sample.records);
        let limit = self.mean * MAX_UNCONFIRMED_GROWTH;
        self.is_unconfirmed = self.weight > 0.0 && age > SPARSE && mean > limit && !self.is_unconfirmed;
        self.mean = if self.is_unconfirmed { limit } else { mean };
        self.weight = kept + sample.records;
        self.sampled_at = uptime;
    }

    pub(super) fn bytes(&self) -> u32 {
        self.mean.round() as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The size after each sample of these records and their size.
    fn sizes(interval_seconds: u64, samples: &[(f64, f64)]) -> Vec<u32> {
        let (mut size, mut all) = (Size::default(), Vec::new());
        for (number, (records, bytes)) in (1..).zip(samples) {
            let sample = Sampled { records: *records, bytes: records * bytes };
            size.add(sample, Duration::from_secs(number * interval_seconds));
            all.push(size.bytes());
        }
        all
    }

    #[test]
    fn one_large_request_among_rare_samples_is_no_flood_but_two_are_growth() {
        assert_eq!(sizes(300, &[(5.0, 200.0), (5.0, 6000.0), (5.0, 200.0)]), [200, 800, 200]);
        assert_eq!(sizes(300, &[(5.0, 200.0), (5.0, 6000.0), (5.0, 6000.0)]), [200, 800, 6000]);
        assert_eq!(sizes(300, &[(501.0, 200.0), (1.0, 25_300.0)]), [200, 300]);
    }
}
