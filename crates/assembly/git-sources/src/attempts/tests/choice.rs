//! Which commit a source follows.

use std::collections::BTreeMap;

use hosting_model::states::{CheckState, SourcePhase};
use model::RunningTime;

use crate::attempts::machine::{Action, Choice, Event, Poll, Rules, choose, next};
use crate::attempts::{Attempts, Pin, Question, Stage};
use crate::forge::checks::Check;
use crate::git::{LogEntry, Tip};
use crate::running::Running;
use crate::{SyncError, SyncRequest, ci};

/// A source that waits for CI. A commit named `skip` skips CI, `bad` is rolled back, and `risky` needs approval.
#[derive(Default)]
struct Branch {
    /// Oldest first.
    commits: Vec<&'static str>,
    checks: BTreeMap<&'static str, Vec<CheckState>>,
    is_preview: bool,
    is_fork: bool,
    attempts: Attempts,
    request: Option<SyncRequest>,
    now: i64,
    deployed: Vec<String>,
}

impl Branch {
    /// It runs the commit `a`.
    fn running() -> Self {
        let mut branch = Self::default();
        branch.push("a", &[CheckState::Passed]);
        assert_eq!(branch.settle(), ["a"]);
        branch
    }

    fn push(&mut self, commit: &'static str, checks: &[CheckState]) {
        self.commits.push(commit);
        self.checks.insert(commit, checks.to_vec());
    }

    fn pass(&mut self, commit: &'static str) {
        self.checks.insert(commit, vec![CheckState::Passed]);
    }

    fn checks_of(&self, commit: &str) -> Vec<Check> {
        self.checks[commit].iter().map(|state| Check::new("test", *state)).collect()
    }

    fn rules(&self) -> Rules<'static> {
        Rules { required_checks: Some(&[]), is_preview: self.is_preview, is_fork: self.is_fork }
    }

    fn next(&mut self, event: Event<'_>) -> Action {
        let rules = self.rules();
        next(&mut self.attempts, event, &rules, RunningTime(self.now))
    }

    fn choose(&mut self, request: Option<&SyncRequest>) -> String {
        let (tip, rules) = (*self.commits.last().unwrap(), self.rules());
        loop {
            match choose(&mut self.attempts, tip, request, &rules, RunningTime(self.now)) {
                Choice::Follow(commit) => return commit,
                Choice::ReadHistory => {
                    let entry = |id: &&str| LogEntry { commit: (*id).to_owned(), skips_ci: *id == "skip" };
                    let history: Vec<_> = self.commits.iter().rev().map(entry).collect();
                    self.next(Event::Listed { history: &history, has_services: false });
                }
                Choice::AskCi(commit) => {
                    let answer = Ok(self.checks_of(&commit));
                    self.next(Event::Surveyed { commit: &commit, answer });
                }
            }
        }
    }

    fn poll(&mut self) {
        let request = self.request.take();
        let commit = self.choose(request.as_ref());
        let tip = Tip { commit: commit.clone(), branch: "main".to_owned(), url: String::new() };
        let running = Running::default();
        let poll = Poll {
            tip: &tip,
            variables: None,
            has_new_variables: false,
            request: request.as_ref(),
            running: &running,
            is_deployed: false,
        };
        if self.next(Event::Polled(poll)) == Action::Wait {
            return;
        }
        let mut event =
            Event::Fetched { commit: commit.clone(), subject: String::new(), request: request.as_ref() };
        loop {
            event = match self.next(event) {
                Action::AskCi(task) => Event::Checked(Ok(self.checks_of(&commit)), task),
                Action::Run(_) if commit == "risky" => {
                    Event::Stopped(SyncError::NeedsApproval(Question::default()))
                }
                Action::Run(_) => Event::Applied,
                _ => break,
            };
        }
        if *self.attempts.current.stage() == Stage::Deploying {
            self.finish(commit);
        }
    }

    fn finish(&mut self, commit: String) {
        let stage = match commit.as_str() {
            "bad" => Stage::Failed { reasons: Vec::new(), culprit: None, is_rolled_back: true },
            _ => Stage::Synced,
        };
        if !self.attempts.runs() {
            self.deployed.push(commit.clone());
        }
        self.attempts.services.get_or_insert_default().commit = Some(commit);
        self.next(Event::Observed { stage, deployment: None, is_paused: false });
    }

    /// Polls for a quarter of an hour, and returns what was deployed.
    fn settle(&mut self) -> Vec<String> {
        for _ in 0..15 {
            self.now += 60_000;
            self.poll();
        }
        std::mem::take(&mut self.deployed)
    }

    fn give(&mut self, commit: &str) {
        let pin = Pin { commit: commit.to_owned(), branch: "main".to_owned(), staging: None, images: None };
        self.next(Event::Pinned { by: "ann".to_owned(), pin, is_undone: false });
    }

    fn shows(&self) -> (&str, SourcePhase) {
        (self.attempts.current.commit.as_deref().unwrap(), self.attempts.state().1)
    }
}

const NOTHING: [&str; 0] = [];

#[test]
fn a_commit_that_turns_green_deploys_after_a_bot_has_pushed_skip_ci() {
    for was_seen_as_the_tip in [true, false] {
        let mut branch = Branch::running();
        branch.push("b", &[CheckState::Running]);
        if was_seen_as_the_tip {
            branch.poll();
        }
        branch.push("skip", &[]);
        assert_eq!(branch.settle(), NOTHING);
        assert_eq!(branch.shows(), ("b", SourcePhase::WaitingForCi));
        branch.pass("b");
        assert_eq!(branch.settle(), ["b"]);
        assert_eq!(branch.shows(), ("b", SourcePhase::Synced), "nobody is asked about the bot's commit");
        assert_eq!(branch.attempts.other_tip().unwrap(), "skip");
    }
}

#[test]
fn the_newest_green_commit_deploys_and_no_older_one_after_it() {
    let mut branch = Branch::running();
    branch.push("b", &[CheckState::Running]);
    branch.push("c", &[CheckState::Passed]);
    branch.push("d", &[CheckState::Passed]);
    branch.push("e", &[CheckState::Failed]);
    assert_eq!(branch.settle(), ["d"]);
    branch.pass("b");
    assert_eq!(branch.settle(), NOTHING);
    assert_eq!(branch.shows(), ("e", SourcePhase::CiFailed));
}

#[test]
fn a_commit_that_has_left_the_branch_or_is_not_known_to_be_newer_does_not_deploy() {
    let mut branch = Branch::running();
    branch.push("b", &[CheckState::Running]);
    branch.settle();
    branch.commits.pop();
    branch.push("c", &[CheckState::Running]);
    branch.pass("b");
    assert_eq!(branch.settle(), NOTHING);

    // A forced push has removed what runs.
    branch.commits.clear();
    branch.push("old", &[CheckState::Passed]);
    branch.push("d", &[CheckState::Running]);
    assert_eq!(branch.settle(), NOTHING);
    branch.push("skip", &[]);
    branch.pass("d");
    assert_eq!(branch.settle(), ["d"]);
}

#[test]
fn a_commit_that_was_rolled_back_does_not_return() {
    let mut branch = Branch::running();
    branch.push("b", &[CheckState::Running]);
    branch.push("bad", &[CheckState::Passed]);
    assert_eq!(branch.settle(), ["bad"]);
    branch.pass("b");
    assert_eq!(branch.settle(), NOTHING);

    branch.give("b");
    assert_eq!(branch.settle(), ["b"]);
    branch.next(Event::Resumed);
    assert_eq!(branch.settle(), NOTHING);
    branch.push("fix", &[CheckState::Running]);
    assert_eq!(branch.settle(), NOTHING);
    branch.pass("fix");
    assert_eq!(branch.settle(), ["fix"]);
}

#[test]
fn a_green_commit_keeps_its_question_until_a_newer_one_passes_or_is_let_through() {
    let mut branch = Branch::running();
    branch.push("risky", &[CheckState::Passed]);
    branch.settle();
    branch.push("c", &[CheckState::Running]);
    branch.settle();
    assert_eq!(branch.shows(), ("risky", SourcePhase::WaitingForApproval));
    let approved = vec![ci::risk("c", "")];
    branch.request = Some(SyncRequest { commit: "c".to_owned(), approved, ..SyncRequest::default() });
    assert_eq!(branch.settle(), ["c"]);
}

#[test]
fn a_paused_source_deploys_only_a_commit_that_it_is_given_and_that_has_passed() {
    let mut branch = Branch::running();
    branch.next(Event::Paused("ann".to_owned()));
    branch.push("b", &[CheckState::Running]);
    branch.push("c", &[CheckState::Passed]);
    assert_eq!(branch.settle(), NOTHING);
    assert_eq!(branch.shows(), ("a", SourcePhase::Paused));
    branch.give("b");
    assert_eq!(branch.settle(), NOTHING);
    branch.pass("b");
    assert_eq!(branch.settle(), ["b"]);
    branch.next(Event::Resumed);
    assert_eq!(branch.settle(), ["c"]);
}

#[test]
fn a_preview_waits_for_its_checks_to_end_but_not_to_pass() {
    let mut branch = Branch { is_preview: true, ..Branch::default() };
    branch.push("a", &[CheckState::Failed, CheckState::Running]);
    assert_eq!(branch.settle(), NOTHING);
    assert_eq!(branch.shows(), ("a", SourcePhase::WaitingForCi));
    branch.checks.insert("a", vec![CheckState::Failed, CheckState::Passed]);
    assert_eq!(branch.settle(), ["a"]);
}

#[test]
fn a_fork_without_ci_needs_one_approval() {
    let mut branch = Branch { is_preview: true, is_fork: true, ..Branch::default() };
    branch.push("a", &[]);
    branch.poll();
    assert_eq!(branch.shows(), ("a", SourcePhase::WaitingForApproval));
    let approved = branch.attempts.current.question().unwrap().risks.clone();
    branch.request = Some(SyncRequest { commit: "a".to_owned(), approved, ..SyncRequest::default() });
    assert_eq!(branch.settle(), ["a"]);
}
