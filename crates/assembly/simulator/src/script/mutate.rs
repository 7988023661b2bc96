//! Derives scripts from a corpus, as a fuzzer does. A fix often misses the cases that are a few steps from its script.

use fastrand::Rng;

use super::Script;

impl Script {
    /// Changes a few arguments and steps of one script of the corpus. New steps come from scripts that share an
    /// operation with it. Returns `None` if the corpus has no steps.
    pub fn mutate(corpus: &[Self], seed: u64) -> Option<Self> {
        let random = &mut Rng::with_seed(seed);
        let original = random.choice(Vec::from_iter(corpus.iter().filter(|it| !it.steps.is_empty())))?;
        let related = corpus.iter().filter(|it| it.shares_operation(original)).chain([original]);
        let pool: Vec<_> = related.flat_map(|it| &it.steps).collect();
        let mut steps = original.steps.clone();
        for _ in 0..random.usize(2..=7) {
            let index = random.usize(..steps.len());
            let choices = steps[index].operation.arguments;
            let step = match random.u32(..6) {
                0 | 1 if !choices.is_empty() => {
                    let position = random.usize(..choices.len());
                    steps[index].arguments[position] = random.choice(choices[position])?;
                    continue;
                }
                2 => steps.remove(index),
                _ => (*random.choice(&pool)?).clone(),
            };
            steps.insert(random.usize(..=steps.len()), step);
        }
        Some(Self { seed, steps })
    }

    fn shares_operation(&self, other: &Self) -> bool {
        let mut own = self.steps.iter().map(|it| it.operation).filter(|it| it.feature != "time");
        own.any(|one| other.steps.iter().any(|it| it.operation.name == one.name))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn mutations_are_repeatable_and_mix_only_related_scripts() {
        let corpus =
            ["back-up-server\nwait 1s", "back-up-server\ncrash-server 1s", "release-history\nwait 1s", ""]
                .map(|steps| format!("seed 1\n{steps}").parse::<Script>().unwrap());
        let steps = |seed| Script { seed: 0, ..Script::mutate(&corpus, seed).unwrap() }.to_string();
        let all: BTreeSet<_> = (0..100).map(steps).collect();
        assert_eq!(all, (0..100).map(steps).collect());
        assert!(all.len() > 50 && all.iter().all(|it| it.parse::<Script>().is_ok()));
        assert!(all.iter().any(|it| it.contains("crash-server") && it.contains("wait")));
        assert!(!all.iter().any(|it| it.contains("release-history") && it.contains("server")));
        assert!(Script::mutate(&corpus[3..], 1).is_none());
    }
}
