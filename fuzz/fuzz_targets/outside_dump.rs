//! An uploaded dump. The size of its parts must not matter, and no name that it states can break a shell command.
#![no_main]

use std::io::{self, Read};

use dumps::{Contents, Server, convert};
use libfuzzer_sys::fuzz_target;

struct Parts<'a> {
    rest: &'a [u8],
    size: usize,
}

impl Read for Parts<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let size = self.size.min(buffer.len());
        self.rest.read(&mut buffer[..size])
    }
}

fn converted(file: &[u8], server: Server, size: usize) -> Option<(Contents, Vec<u8>)> {
    // Bounds what a small compressed file can grow to.
    let mut output = io::Cursor::new(vec![0; 1 << 20].into_boxed_slice());
    let contents = convert(Parts { rest: file, size }, server, &mut output).ok()?;
    Some((contents, output.get_ref()[..output.position() as usize].to_vec()))
}

fuzz_target!(|file: &[u8]| {
    for server in [Server::Postgres, Server::MariaDb, Server::MongoDb] {
        let whole = converted(file, server, usize::MAX);
        assert_eq!(whole, converted(file, server, 3));
        let Some((contents, _)) = whole else { continue };
        assert!(!contents.databases.is_empty());
        assert!(
            contents.databases.iter().chain(&contents.roles).all(|name| !name.contains(char::is_control))
        );
    }
});
