//! A PostgreSQL dump, as the host agent prepares it for `psql`. The size of the reads must not matter.
#![no_main]

use std::io::{self, BufReader};

use host_drivers::postgres_dump::{Pipes, adapt};
use libfuzzer_sys::fuzz_target;

struct NoPipes;

impl Pipes for NoPipes {
    type Writer = io::Sink;

    fn create(&mut self) -> Option<String> {
        None
    }

    fn connect(&mut self) -> io::Result<io::Sink> {
        Ok(io::sink())
    }
}

fn script(dump: &[u8], buffer: usize) -> (bool, Vec<u8>) {
    let mut script = Vec::new();
    let is_whole = adapt(BufReader::with_capacity(buffer, dump), &mut script, &mut NoPipes).is_ok();
    (is_whole, script)
}

fuzz_target!(|dump: &[u8]| {
    assert_eq!(script(dump, 2), script(dump, 4096));
});
