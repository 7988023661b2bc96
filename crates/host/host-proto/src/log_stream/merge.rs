//! Merges logs by time, holding one batch of each. A host merges its containers, and the server merges the hosts.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use crate::message::LogLine;

/// A log that is read from its oldest line on.
pub trait Source {
    type Error;

    /// The next lines. An empty batch or an error ends the log.
    fn next_batch(&mut self) -> impl Future<Output = Result<Vec<LogLine>, Self::Error>> + Send;
}

/// A k-way merge. The lines of one source keep their order, and a source that fails does not stop the others.
pub struct Merge<S: Source> {
    sources: Vec<(S, VecDeque<LogLine>)>,
    /// The time of each source's next line, with the source's index.
    heads: BinaryHeap<Reverse<(u64, usize)>>,
    /// Sources that must be read before the next line is known.
    drained: Vec<usize>,
    errors: Vec<S::Error>,
}

impl<S: Source> Merge<S> {
    pub fn new(sources: Vec<S>) -> Self {
        Self {
            drained: (0..sources.len()).collect(),
            sources: sources.into_iter().map(|source| (source, VecDeque::new())).collect(),
            heads: BinaryHeap::new(),
            errors: Vec::new(),
        }
    }

    /// The next lines, or `None` once every source has ended. Not cancel safe.
    pub async fn next_batch(&mut self) -> Option<Vec<LogLine>> {
        while let Some(index) = self.drained.pop() {
            let (source, queue) = &mut self.sources[index];
            match source.next_batch().await {
                Ok(lines) => *queue = lines.into(),
                Err(error) => self.errors.push(error),
            }
            if let Some(line) = queue.front() {
                self.heads.push(Reverse((line.ts_us, index)));
            }
        }
        let mut lines = Vec::new();
        while let Some(Reverse((_, index))) = self.heads.pop() {
            let (_, queue) = &mut self.sources[index];
            lines.extend(queue.pop_front());
            let Some(next) = queue.front() else {
                self.drained.push(index);
                return Some(lines);
            };
            self.heads.push(Reverse((next.ts_us, index)));
        }
        None
    }

    /// The errors of the sources that have failed.
    pub fn into_errors(self) -> Vec<S::Error> {
        self.errors
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::super::tests::line;
    use super::*;

    /// Batches of line times.
    struct Script(VecDeque<Result<Vec<u64>, &'static str>>);

    impl Source for Script {
        type Error = &'static str;

        async fn next_batch(&mut self) -> Result<Vec<LogLine>, &'static str> {
            let times = self.0.pop_front().expect("a source is not read after its end")?;
            Ok(times.into_iter().map(|time| line(time, "")).collect())
        }
    }

    fn next(merge: &mut Merge<Script>) -> Option<Vec<u64>> {
        let polled = pin!(merge.next_batch()).poll(&mut Context::from_waker(Waker::noop()));
        let Poll::Ready(lines) = polled else { panic!("no source waits") };
        Some(lines?.iter().map(|line| line.ts_us).collect())
    }

    #[test]
    fn logs_are_merged_a_batch_at_a_time_and_past_a_failure() {
        let mut merge = Merge::new(vec![
            Script([Ok(vec![1, 4]), Ok(vec![5, 9, 8]), Ok(vec![])].into()),
            Script([Ok(vec![2, 3, 6]), Err("lost")].into()),
            Script([Ok(vec![])].into()),
        ]);
        assert_eq!(next(&mut merge), Some(vec![1, 2, 3, 4]));
        assert_eq!(next(&mut merge), Some(vec![5, 6]));
        assert_eq!(next(&mut merge), Some(vec![9, 8]));
        assert_eq!(next(&mut merge), None);
        assert_eq!(merge.into_errors(), ["lost"]);
    }
}
