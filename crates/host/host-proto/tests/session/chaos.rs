//! Random fault sequences: no generation is reused, no state is applied twice, no session busy-loops, and the host
//! converges once the network recovers.

use std::time::Duration;

use proptest::prelude::*;

use crate::fixture::Simulation;

#[derive(Debug, Clone)]
enum Fault {
    Wait(u32),
    Change,
    Disconnect,
    Blackhole,
    RestartHost { silent: bool },
    Reboot,
    RestartServer,
    RestoreStore,
    Backup,
    Unreachable(bool),
    Refuse(bool),
    DiskFull(bool),
    InvalidMessage { to_server: bool },
    ReplayState,
}

fn fault() -> impl Strategy<Value = Fault> {
    prop_oneof![
        6 => (1u32..120_000).prop_map(Fault::Wait),
        6 => Just(Fault::Change),
        3 => Just(Fault::Disconnect),
        3 => Just(Fault::Blackhole),
        2 => any::<bool>().prop_map(|silent| Fault::RestartHost { silent }),
        1 => Just(Fault::Reboot),
        2 => Just(Fault::RestartServer),
        1 => Just(Fault::RestoreStore),
        1 => Just(Fault::Backup),
        2 => any::<bool>().prop_map(Fault::Unreachable),
        1 => any::<bool>().prop_map(Fault::Refuse),
        1 => any::<bool>().prop_map(Fault::DiskFull),
        1 => any::<bool>().prop_map(|to_server| Fault::InvalidMessage { to_server }),
        1 => Just(Fault::ReplayState),
    ]
}

fn inject_faults(sim: &mut Simulation, faults: &[Fault]) {
    let mut backup = sim.control.store.clone();
    for fault in faults {
        let now = sim.now;
        match fault {
            Fault::Wait(millis) => sim.run_for(Duration::from_millis(u64::from(*millis))),
            Fault::Change => sim.control.change_desired_state(now),
            Fault::Disconnect => sim.reset_connection(0),
            Fault::Blackhole => sim.blackhole(0),
            Fault::RestartHost { silent } => sim.restart_host(0, *silent),
            Fault::Reboot => {
                // Space reboots realistically: three within five minutes suggest a clone (R13).
                sim.run_for(Duration::from_secs(200));
                sim.host().boot_id.push('x');
                sim.restart_host(0, true);
            }
            Fault::RestartServer => sim.restart_server(),
            Fault::Backup => backup = sim.control.store.clone(),
            Fault::RestoreStore => {
                // Only the version is rolled back; tokens and ratchet stay current. Epochs are never reused.
                sim.control.store.version = backup.version.clone();
                sim.restart_server();
            }
            Fault::Unreachable(unreachable) => sim.unreachable = *unreachable,
            Fault::Refuse(refuse) => sim.reject_with = refuse.then_some((503, None)),
            Fault::DiskFull(full) => sim.host().disk.full = *full,
            Fault::InvalidMessage { to_server } => sim.inject(0, *to_server, r#"{"type":"pong","data":7}"#),
            Fault::ReplayState => {
                sim.control.expects_failed_delta = true;
                let epoch = sim.control.store.version.epoch.clone();
                let state = Box::new(host_proto::DesiredState::empty(epoch, 1));
                let frame =
                    host_proto::Frame::notification(host_proto::message::ToAgent::DesiredState(state));
                sim.inject(0, false, &frame.encode().unwrap());
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    #[test]
    fn host_converges_after_any_fault_sequence(
        faults in prop::collection::vec(fault(), 0..60)
    ) {
        let mut world = Simulation::new();
        inject_faults(&mut world, &faults);
        world.unreachable = false;
        world.reject_with = None;
        world.host().disk.full = false;
        // The longest delays follow a rejection, which a restored store may have caused.
        world.run_for(Duration::from_secs(20 * 60));
        let wanted = world.control.desired;
        prop_assert!(world.hosts[0].runs(wanted), "{:#?}", world.hosts[0]);
        prop_assert!(world.hosts[0].session.is_fresh());
    }
}
