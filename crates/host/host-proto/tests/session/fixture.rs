//! A simulated network between agents and one server. Frames take ten milliseconds. A connection can be reset, which
//! both sides notice, or blackholed, which neither does.

use std::collections::BTreeMap;
use std::time::Duration;

use host_proto::Moment;
use host_proto::agent::Failure;
use host_proto::message::CloseCode;

use crate::control::SimulatedServer;
use crate::host::Host;

const LATENCY: Duration = Duration::from_millis(10);

/// A WebSocket frame.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum WireFrame {
    Text(String),
    Ping,
    Pong,
    Close(CloseCode),
}

#[derive(Debug)]
enum Arrival {
    AtServer(u32, WireFrame),
    AtAgent(u32, WireFrame),
}

#[derive(Debug)]
pub(crate) struct Pipe {
    pub(crate) agent: usize,
    blackholed: bool,
}

pub(crate) struct Simulation {
    pub(crate) now: Moment,
    pub(crate) control: SimulatedServer,
    pub(crate) hosts: Vec<Host>,
    pub(crate) pipes: BTreeMap<u32, Pipe>,
    /// Rejects upgrades with this status and `Retry-After`.
    pub(crate) reject_with: Option<(u16, Option<Duration>)>,
    /// Whether connection attempts fail.
    pub(crate) unreachable: bool,
    pub(crate) attempts: u32,
    arrivals: BTreeMap<(Moment, u64), Arrival>,
    next_seq: u64,
    next_pipe: u32,
}

impl Simulation {
    pub(crate) fn new() -> Self {
        let mut sim = Self {
            // Late enough for tokens that are months old.
            now: Moment(10_000_000_000),
            control: SimulatedServer::new(),
            hosts: vec![Host::new("boot-1", 7)],
            pipes: BTreeMap::new(),
            reject_with: None,
            unreachable: false,
            attempts: 0,
            arrivals: BTreeMap::new(),
            next_seq: 0,
            next_pipe: 1,
        };
        sim.start(0);
        sim
    }

    /// Returns a simulation whose only host is connected and has applied its first state.
    pub(crate) fn connected() -> Self {
        let mut sim = Self::new();
        sim.settle();
        sim
    }

    pub(crate) fn host(&mut self) -> &mut Host {
        &mut self.hosts[0]
    }

    pub(crate) fn start(&mut self, agent: usize) {
        self.hosts[agent].start(self.now);
        self.drain();
    }

    /// Runs until the first host has applied the desired state.
    pub(crate) fn settle(&mut self) {
        let desired = self.control.desired;
        let at = self.now;
        assert!(
            self.run_until(Duration::from_secs(120), |world| {
                world.hosts[0].session.is_fresh() && world.hosts[0].runs(desired)
            }),
            "from {at:?} to {:?}: the host does not get what it should run\n{:#?}",
            self.now,
            self.hosts[0]
        );
    }

    pub(crate) fn run_for(&mut self, duration: Duration) {
        self.run_until(duration, |_| false);
    }

    /// Runs until `done` holds. Returns `false` on timeout.
    pub(crate) fn run_until(&mut self, duration: Duration, done: impl Fn(&Self) -> bool) -> bool {
        let end = self.now + duration;
        self.drain();
        loop {
            if done(self) {
                return true;
            }
            let Some(next) = self.next_deadline().filter(|next| *next <= end) else {
                self.now = end;
                return false;
            };
            self.now = self.now.max(next);
            self.step();
        }
    }

    fn next_deadline(&self) -> Option<Moment> {
        let arrival = self.arrivals.keys().next().map(|(at, _)| *at);
        let hosts = self.hosts.iter().filter_map(Host::deadline);
        hosts.chain(arrival).chain(self.control.deadline()).min()
    }

    fn step(&mut self) {
        let due = self.arrivals.first_key_value().filter(|((at, _), _)| *at <= self.now).map(|(key, _)| *key);
        match due.and_then(|key| self.arrivals.remove(&key)) {
            Some(Arrival::AtServer(pipe, frame)) => self.deliver_to_server(pipe, frame),
            Some(Arrival::AtAgent(pipe, frame)) => self.deliver_to_agent(pipe, frame),
            None => {
                self.control.tick(self.now);
                for host in &mut self.hosts {
                    host.tick(self.now);
                }
            }
        }
        self.drain();
    }

    fn deliver_to_server(&mut self, pipe: u32, frame: WireFrame) {
        match frame {
            WireFrame::Close(_) => {
                self.control.disconnect(self.now, pipe);
                self.close_pipe(pipe, Failure::Closed { code: Some(1000), reason: String::new() });
            }
            frame => {
                if frame == WireFrame::Ping {
                    self.send(pipe, false, WireFrame::Pong);
                }
                self.control.receive(self.now, pipe, frame);
            }
        }
    }

    fn deliver_to_agent(&mut self, pipe: u32, frame: WireFrame) {
        let Some(agent) = self.pipes.get(&pipe).map(|pipe| pipe.agent) else { return };
        match frame {
            WireFrame::Close(code) => {
                let failure = Failure::Closed { code: Some(code.number()), reason: code.reason().to_owned() };
                self.close_pipe(pipe, failure);
            }
            frame => {
                if frame == WireFrame::Ping {
                    self.send(pipe, true, WireFrame::Pong);
                }
                self.hosts[agent].receive(self.now, frame);
            }
        }
    }

    fn close_pipe(&mut self, pipe: u32, failure: Failure) {
        if let Some(pipe) = self.pipes.remove(&pipe) {
            self.hosts[pipe.agent].failed(self.now, failure);
        }
    }

    /// Handles the outputs of all sessions until none are left.
    fn drain(&mut self) {
        loop {
            let mut idle = true;
            for agent in 0..self.hosts.len() {
                for action in self.hosts[agent].drain(self.now) {
                    idle = false;
                    self.handle_host_action(agent, action);
                }
            }
            for (pipe, frame) in self.control.drain(self.now) {
                idle = false;
                self.send(pipe, false, frame);
            }
            if idle {
                return;
            }
        }
    }

    fn handle_host_action(&mut self, agent: usize, action: crate::host::NetworkAction) {
        use crate::host::NetworkAction;
        match action {
            NetworkAction::Connect(token) => self.connect(agent, &token),
            NetworkAction::Send(frame) => {
                if let Some(pipe) = self.pipe_of(agent) {
                    self.send(pipe, true, frame);
                }
            }
            NetworkAction::Abort => {
                if let Some(pipe) = self.pipe_of(agent) {
                    self.pipes.remove(&pipe);
                    self.control.disconnect(self.now, pipe);
                }
            }
        }
    }

    fn connect(&mut self, agent: usize, token: &str) {
        self.attempts += 1;
        if self.unreachable {
            return self.hosts[agent].failed(self.now, Failure::Broken("no route".to_owned()));
        }
        let refused = self
            .reject_with
            .or_else(|| (!self.control.accepts_token(self.now, token)).then_some((401, None)));
        if let Some((code, retry_after)) = refused {
            let failure =
                Failure::Status { code, retry_after, is_duplicate_host: false, text: "no".to_owned() };
            return self.hosts[agent].failed(self.now, failure);
        }
        let pipe = self.next_pipe;
        self.next_pipe += 1;
        self.pipes.insert(pipe, Pipe { agent, blackholed: false });
        self.control.upgraded(self.now, pipe, token);
        self.hosts[agent].connected(self.now);
    }

    fn send(&mut self, pipe: u32, to_server: bool, frame: WireFrame) {
        let Some(state) = self.pipes.get(&pipe) else { return };
        if state.blackholed {
            return;
        }
        self.next_seq += 1;
        let arrival = if to_server { Arrival::AtServer(pipe, frame) } else { Arrival::AtAgent(pipe, frame) };
        self.arrivals.insert((self.now + LATENCY, self.next_seq), arrival);
    }

    pub(crate) fn pipe_of(&self, agent: usize) -> Option<u32> {
        self.pipes.iter().rev().find(|(_, pipe)| pipe.agent == agent).map(|(pipe, _)| *pipe)
    }

    /// Silently drops all of the agent's traffic.
    pub(crate) fn blackhole(&mut self, agent: usize) {
        for pipe in self.pipes.values_mut().filter(|pipe| pipe.agent == agent) {
            pipe.blackholed = true;
        }
        self.arrivals.retain(|_, arrival| {
            let (Arrival::AtServer(pipe, _) | Arrival::AtAgent(pipe, _)) = arrival;
            self.pipes.get(pipe).is_some_and(|pipe| !pipe.blackholed)
        });
    }

    /// Resets the agent's connections, which both sides notice.
    pub(crate) fn reset_connection(&mut self, agent: usize) {
        while let Some(pipe) = self.pipe_of(agent) {
            self.control.disconnect(self.now, pipe);
            self.close_pipe(pipe, Failure::Broken("reset".to_owned()));
        }
        self.drain();
    }

    /// Crashes the agent and restarts it from its disk. If `silent`, the server does not notice the disconnect.
    pub(crate) fn restart_host(&mut self, agent: usize, silent: bool) {
        while let Some(pipe) = self.pipe_of(agent) {
            self.pipes.remove(&pipe);
            if !silent {
                self.control.disconnect(self.now, pipe);
            }
        }
        self.hosts[agent].restart();
        self.start(agent);
    }

    /// Crashes the server and restarts it from its store.
    pub(crate) fn restart_server(&mut self) {
        self.control.restart();
        let pipes: Vec<u32> = self.pipes.keys().copied().collect();
        for pipe in pipes {
            self.close_pipe(pipe, Failure::Broken("reset".to_owned()));
        }
        self.drain();
    }

    /// Injects a text frame into the agent's connection.
    pub(crate) fn inject(&mut self, agent: usize, to_server: bool, text: &str) {
        if let Some(pipe) = self.pipe_of(agent) {
            self.send(pipe, to_server, WireFrame::Text(text.to_owned()));
        }
    }
}
