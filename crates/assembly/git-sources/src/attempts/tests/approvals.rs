//! What an approval covers.

use hosting_model::hosting::{Risk, RiskKind};
use hosting_model::states::CheckState;
use model::RunningTime;

use crate::attempts::machine::{Action, Event, Poll, Rules, Task, next};
use crate::attempts::{Attempts, Question};
use crate::forge::checks::Check;
use crate::git::Tip;
use crate::running::Running;
use crate::{SyncRequest, ci};

fn step(attempts: &mut Attempts, event: Event<'_>) -> Action {
    next(attempts, event, &Rules { required_checks: Some(&[]), ..Rules::default() }, RunningTime(0))
}

/// Begins an attempt at `commit` after a person has approved these effects of the commit `a`.
fn fetch(attempts: &mut Attempts, commit: &str, approved: &[Risk]) -> Action {
    let request =
        SyncRequest { commit: "a".to_owned(), approved: approved.to_vec(), ..SyncRequest::default() };
    let tip = Tip { commit: commit.to_owned(), branch: "main".to_owned(), url: String::new() };
    let running = Running::default();
    let poll = Poll {
        tip: &tip,
        variables: None,
        has_new_variables: false,
        request: Some(&request),
        running: &running,
        is_deployed: false,
    };
    step(attempts, Event::Polled(poll));
    step(attempts, Event::Fetched { commit: tip.commit, subject: String::new(), request: Some(&request) })
}

#[test]
fn waiving_the_checks_after_a_build_does_not_renew_an_approval_beyond_the_scope() {
    let outside = RiskKind::OutsideScope.to(&["shop"], String::new());
    let mut attempts = Attempts::default();
    fetch(&mut attempts, "a", std::slice::from_ref(&outside));
    assert!(attempts.approves(&outside));
    let task = Task::Deploy { plans_again: true };
    assert_eq!(step(&mut attempts, Event::Prepared { has_waited: true }), Action::AskCi(task));
    step(&mut attempts, Event::Checked(Ok(vec![Check::new("test", CheckState::Failed)]), task));

    // Any operator may answer, so the question must be about the checks alone.
    let Question { risks, exceeds_scope, .. } = attempts.current.question().unwrap().clone();
    assert!(!exceeds_scope && !outside.is_among(&risks));
    assert_eq!(fetch(&mut attempts, "a", &risks), Action::Run(Task::Prepare));
    assert!(!attempts.approves(&outside));
}

#[test]
fn an_approval_is_void_if_the_branch_has_moved_on() {
    let secret = RiskKind::SecretInImage.to(&["web", "TOKEN"], String::new());
    let mut attempts = Attempts::default();
    let action = fetch(&mut attempts, "b", &[secret.clone(), ci::risk("a", "")]);
    assert_eq!(action, Action::AskCi(Task::Prepare));
    assert!(!attempts.approves(&secret));
}
