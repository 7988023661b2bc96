//! The dumps that a mask is checked on. Any rows can be sampled and searched, and a sample of no rows fails no mask.

#![no_main]

use host_agent::masking::{Sample, Search, Verdict, dump};
use host_proto::task::masking::DumpFormat;
use libfuzzer_sys::fuzz_target;

// The module is private to its crate.
#[path = "../../crates/host/host-agent/src"]
#[allow(dead_code)]
mod host_agent {
    pub(crate) mod masking;
}

/// Each format, with a beginning that gets the fuzzer to its rows.
const FORMATS: [(DumpFormat, &[u8]); 3] = [
    (DumpFormat::Postgres, b"COPY public.users (id, email, phone, full_name, notes) FROM stdin;\n"),
    (DumpFormat::Mysql, b"INSERT INTO `users` (`id`, `email`, `phone`, `full_name`, `notes`) VALUES ("),
    (
        DumpFormat::Mongodb,
        b"\x6d\xe2\x99\x81\xff\xff\xff\xff\x21\0\0\0\x02db\0\x02\0\0\0d\0\x02collection\0\x02\0\0\0c\0\0",
    ),
];

fuzz_target!(|input: (u8, &[u8], &[u8])| {
    let (index, before, after) = input;
    let (format, start) = FORMATS[usize::from(index) % FORMATS.len()];
    let [before, after] = [before, after].map(|rows| [start, rows].concat());

    // A dump that fails to read has passed on its rows up to there.
    let mut sample = Sample::new(&[]);
    let _ = dump::read(format, &mut before.as_slice(), &mut |row| sample.add("db", row));
    let mut search = Search::new(sample);
    let mut without_sample = Search::new(Sample::new(&[]));
    let _ = dump::read(format, &mut after.as_slice(), &mut |row| {
        search.add("db", row);
        without_sample.add("db", row);
    });
    let _ = search.verdict();
    assert!(matches!(without_sample.verdict(), Verdict::Masked));
});
