//! Reduces a failing script to one in which every step and argument matters.

use crate::script::Script;

/// Returns the smallest script that it finds for which `fails` holds.
pub fn shrink(mut script: Script, mut fails: impl FnMut(&Script) -> bool) -> Script {
    let mut size = script.steps.len().div_ceil(2);
    while size > 0 {
        let mut end = script.steps.len();
        while end > 0 {
            let (start, mut candidate) = (end.saturating_sub(size), script.clone());
            candidate.steps.drain(start..end);
            if fails(&candidate) {
                script = candidate;
            }
            end = start;
        }
        size /= 2;
    }
    for index in 0..script.steps.len() {
        for (position, choices) in script.steps[index].operation.arguments.iter().enumerate() {
            let mut candidate = script.clone();
            let before = std::mem::replace(&mut candidate.steps[index].arguments[position], choices[0]);
            if before != choices[0] && fails(&candidate) {
                script = candidate;
            }
        }
    }
    script
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_steps_that_cause_the_failure_remain() {
        let mut script = Script::generate(1);
        script.steps.insert(3, "crash-server 1s".parse().unwrap());
        script.steps.insert(7, "wait 2m".parse().unwrap());
        let fails = |script: &Script| {
            script.to_string().split_once("crash-server").is_some_and(|it| it.1.contains("wait"))
        };
        let names: Vec<_> = shrink(script, fails).steps.iter().map(|step| step.operation.name).collect();
        assert_eq!(names, ["crash-server", "wait"]);
    }
}
