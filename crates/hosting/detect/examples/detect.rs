//! Prints the proposal for a directory as JSON, or `{"stop": "…"}` with exit code 1.
//!
//! `detect DIR [--directory D] [--version V] [--build-command C] [--start-command C] [--variable NAME]...`

#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::print_stdout, clippy::print_stderr)]

use std::fs::{self, File};
use std::io::Read;
use std::path::PathBuf;
use std::process::ExitCode;

use detect::{Entry, Options, Tree};
use serde_json::json;

struct Directory(PathBuf);

impl Tree for Directory {
    fn list(&self, directory: &str) -> Vec<Entry> {
        let entries = fs::read_dir(self.0.join(directory)).into_iter().flatten().flatten();
        let entry = |entry: fs::DirEntry| {
            let kind = entry.file_type().ok().filter(|kind| !kind.is_symlink())?;
            Some(Entry { name: entry.file_name().into_string().ok()?, is_directory: kind.is_dir() })
        };
        entries.filter_map(entry).collect()
    }

    fn read(&self, path: &str, limit: usize) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        File::open(self.0.join(path)).ok()?.take(limit as u64).read_to_end(&mut bytes).ok()?;
        Some(bytes)
    }
}

fn parse_arguments() -> Option<(Directory, Options)> {
    let mut arguments = std::env::args().skip(1);
    let directory = Directory(arguments.next()?.into());
    let mut options = Options::default();
    while let Some(flag) = arguments.next() {
        let value = arguments.next()?;
        match flag.as_str() {
            "--directory" => options.directory = Some(value),
            "--version" => options.version = Some(value),
            "--build-command" => options.build_command = Some(value),
            "--start-command" => options.start_command = Some(value),
            "--variable" => options.variables.extend([value]),
            _ => return None,
        }
    }
    Some((directory, options))
}

fn main() -> ExitCode {
    let Some((directory, options)) = parse_arguments() else {
        eprintln!(
            "usage: detect DIR [--directory|--version|--build-command|--start-command|--variable VALUE]..."
        );
        return ExitCode::from(2);
    };
    match detect::detect(&directory, &options) {
        Ok(proposal) => {
            println!("{:#}", json!(proposal));
            ExitCode::SUCCESS
        }
        Err(stop) => {
            println!("{:#}", json!({ "stop": stop.to_string() }));
            ExitCode::FAILURE
        }
    }
}
