//! The OTTL that the demo's Collectors evaluate: any text is rejected, or runs on each of their records.

#![no_main]

use libfuzzer_sys::fuzz_target;

// The modules are private to their crate.
#[path = "../../crates/assembly/muster/src/dev"]
#[allow(dead_code)]
mod dev {
    mod ottl;
    mod records;

    pub(super) fn run(text: &str) {
        let Ok(program) = ottl::Program::parse(text) else { return };
        for signal in agent_config::records::Signal::ALL {
            for mut record in records::sample(signal, 3) {
                let _ = program.matches(&record);
                let _ = program.edit(&mut record);
            }
        }
    }
}

fuzz_target!(|text: &str| {
    dev::run(text);
});
