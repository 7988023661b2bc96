//! What one stage asks of its supervisors. Only a supervisor can see which services it has, so each is asked. A few
//! report in full. The others answer only with a finding, so the results that a server handles do not grow with the fleet.

use std::time::Duration;

use super::{Baseline, CompareRequest, Edit};

/// How many supervisors of a stage report in full, on each server.
pub const MAX_REPORTING: usize = 8;
/// No supervisor collects for longer, unless it waits for a slow source.
const MAX_SECONDS: u64 = 30;
/// The time for the replays of a supervisor that may never answer.
const REPLAY_SECONDS: u8 = 15;

stored_states! {
    /// Why an agent's content is not compared.
    pub enum Skipped {
        NoConfiguration = "no configuration",
        NoSupervisor = "no supervisor",
        NoBase = "no base",
    }
}

impl Skipped {
    pub(super) const fn describe(self) -> &'static str {
        match self {
            Self::NoConfiguration => {
                "the content, because this rollout changes no configuration to replay it through"
            }
            Self::NoSupervisor => {
                "the content on agents that run without `muster supervisor`, or with an old one"
            }
            Self::NoBase => "the content on agents that ran a revision whose rollout had stopped",
        }
    }
}

#[derive(Debug)]
pub struct Enlistment {
    request: CompareRequest,
    known: Vec<u32>,
    may_change_data: bool,
    reporting: usize,
}

impl Enlistment {
    /// `known` has the sources that earlier stages compared.
    pub fn new(id: u32, window: Duration, known: Vec<u32>, edit: &Edit) -> Self {
        let seconds = window.as_secs().min(MAX_SECONDS) as u32;
        let request = CompareRequest { id, seconds, ..CompareRequest::default() };
        Self {
            request,
            known,
            may_change_data: !edit.keeps_receivers || !edit.keeps_processing,
            reporting: 0,
        }
    }

    /// Asks an agent's supervisor, and records that in its baseline. `send` returns whether it has one.
    pub fn ask(
        &mut self,
        baseline: &mut Baseline,
        base: Option<u32>,
        send: impl FnOnce(&CompareRequest) -> bool,
    ) {
        let is_quiet = self.reporting >= MAX_REPORTING;
        if is_quiet && !self.may_change_data {
            return;
        }
        let (known, compared) =
            if is_quiet { (Some(self.known.clone()), Vec::new()) } else { (None, self.known.clone()) };
        let request = CompareRequest { known, compared, base, ..self.request };
        if !send(&request) {
            baseline.skipped = Some(Skipped::NoSupervisor);
            return;
        }
        self.reporting += usize::from(!is_quiet);
        baseline.comparison = Some(request.id);
        baseline.quiet_seconds = is_quiet.then_some(request.seconds as u8 + REPLAY_SECONDS);
    }
}
