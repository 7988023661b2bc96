//! Scripts: one step per line, such as `deploy shop good`. A script does not depend on the state that it meets, so
//! any of its steps can be removed.

mod generate;
mod mutate;

use std::fmt;
use std::str::FromStr;

pub(crate) use generate::expand;

use crate::operation::{self, Operation};

/// An operation with its arguments.
#[derive(Debug, Clone)]
pub struct Step {
    pub operation: &'static Operation,
    pub arguments: Vec<&'static str>,
}

/// A run's input. The seed also determines the randomness of the server and the models.
#[derive(Debug, Clone)]
pub struct Script {
    pub seed: u64,
    pub steps: Vec<Step>,
}

impl fmt::Display for Step {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&[&[self.operation.name], &self.arguments[..]].concat().join(" "))
    }
}

impl fmt::Display for Script {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(formatter, "seed {}", self.seed)?;
        self.steps.iter().try_for_each(|step| writeln!(formatter, "{step}"))
    }
}

impl FromStr for Step {
    type Err = String;

    fn from_str(line: &str) -> Result<Self, String> {
        let words: Vec<_> = line.split_whitespace().collect();
        let operation = operation::all().find(|it| words.first() == Some(&it.name));
        let operation = operation.ok_or_else(|| format!("{line:?}: unknown operation"))?;
        let choose =
            |(choices, word): (&&[&'static str], &&str)| choices.iter().find(|it| *it == word).copied();
        let arguments: Option<Vec<_>> = operation.arguments.iter().zip(&words[1..]).map(choose).collect();
        let arguments = arguments.filter(|_| words.len() == operation.arguments.len() + 1);
        let arguments =
            arguments.ok_or_else(|| format!("{line:?}: the choices are {:?}", operation.arguments))?;
        Ok(Self { operation, arguments })
    }
}

impl FromStr for Script {
    type Err = String;

    /// Ignores empty lines and those that begin with `#`.
    fn from_str(text: &str) -> Result<Self, String> {
        let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
        let seed = lines.next().and_then(|line| line.strip_prefix("seed ")?.parse().ok());
        let seed = seed.ok_or("a script begins with `seed NUMBER`")?;
        Ok(Self { seed, steps: lines.map(str::parse).collect::<Result<_, _>>()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_script_parses_to_the_same_steps() {
        for seed in 0..100 {
            let text = Script::generate(seed).to_string();
            assert_eq!(text.parse::<Script>().unwrap().to_string(), text);
        }
        assert!("seed 1\nwait".parse::<Script>().unwrap_err().contains("the choices are"));
    }
}
