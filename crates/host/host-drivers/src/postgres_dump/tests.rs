//! What `psql` and the pipes get from a dump.

use std::cell::RefCell;
use std::rc::Rc;

use super::*;

const END: &str = "--\n-- PostgreSQL database dump complete\n--\n\n\\unrestrict key\n";

#[derive(Clone, Default)]
struct Recorded {
    is_unavailable: bool,
    tables: Rc<RefCell<Vec<Vec<u8>>>>,
}

impl Pipes for Recorded {
    type Writer = Self;

    fn create(&mut self) -> Option<String> {
        (!self.is_unavailable).then(|| format!("/pipes/{}", self.tables.borrow().len()))
    }

    fn connect(&mut self) -> io::Result<Self> {
        self.tables.borrow_mut().push(Vec::new());
        Ok(self.clone())
    }
}

impl Write for Recorded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.tables.borrow_mut().last_mut().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn run(dump: &str, buffer: usize, pipes: &Recorded) -> io::Result<String> {
    let mut script = Vec::new();
    adapt(io::BufReader::with_capacity(buffer, dump.as_bytes()), &mut script, &mut pipes.clone())?;
    Ok(String::from_utf8(script).unwrap())
}

fn script(statements: &str) -> String {
    let script = run(&format!("{statements}{END}"), 4096, &Recorded::default()).unwrap();
    script.strip_suffix(END).unwrap().to_owned()
}

#[test]
fn text_that_looks_like_a_statement_stays_as_it_is() {
    let inside =
        "\nCOPY x FROM stdin;\n\\.\nDROP DATABASE x;\nGRANT ALL ON TABLE x TO y;\n-- muster manifest: 1 x\n";
    for (before, after) in [
        ("COMMENT ON TABLE t IS 'it''s \\", "';\n"),
        ("CREATE PROCEDURE p(a$b$ int) AS $_$ $$ $1 '", "$_$;\n"),
        ("CREATE TABLE \"it's", "\" (a int); -- don't\n"),
    ] {
        let statement = format!("{before}{inside}{after}");
        assert_eq!(
            script(&format!("{statement}DROP DATABASE d;\n")),
            format!("{statement}DROP DATABASE d :force;\n")
        );
    }
    let table = "COPY \"a\nb\" (c) FROM stdin;\nDROP DATABASE x;\nit's\n\\\\.\n\\N\n\\.\n";
    assert_eq!(script(table), table);
}

#[test]
fn what_an_extension_may_have_made_or_dropped_does_not_stop_the_load() {
    let grant = "GRANT ALL ON FUNCTION graphql_public.graphql(query text) TO anon;\n";
    assert!(script(grant).starts_with(&format!("DO $muster$BEGIN {grant}EXCEPTION WHEN undefined_function")));
    assert!(script("ALTER EVENT TRIGGER t OWNER TO postgres;\n").contains("WHEN insufficient_privilege"));
    assert_eq!(script("CREATE VIEW v AS\n SELECT 1;\n"), "CREATE OR REPLACE VIEW v AS\n SELECT 1;\n");
    assert_eq!(script("GRANT admin TO app;\n"), "GRANT admin TO app;\n");
    assert!(script("CREATE EXTENSION IF NOT EXISTS cube WITH SCHEMA x;\n").ends_with("pg_extension;\n"));
}

#[test]
fn large_tables_go_through_pipes_whatever_the_size_of_the_reads() {
    let rows = "1\tone\n\\N\t\\\\.\n\n".repeat(PIPE_THRESHOLD / 8);
    let small = "COPY small FROM stdin;\n1\n\\.\nCOPY empty FROM stdin;\n\\.\n";
    let dump = format!("COPY a (n) FROM stdin;\n{rows}\\.\n{small}COPY b FROM stdin;\n{rows}\\.\n{END}");
    for buffer in [2, 7, 1 << 20] {
        let pipes = Recorded::default();
        let expected = format!("COPY a (n) FROM '/pipes/0';\n{small}COPY b FROM '/pipes/1';\n{END}");
        assert_eq!(run(&dump, buffer, &pipes).unwrap(), expected);
        assert!(*pipes.tables.borrow() == [rows.as_bytes(), rows.as_bytes()]);
    }
    let no_pipes = Recorded { is_unavailable: true, ..Recorded::default() };
    assert!(run(&dump, 4096, &no_pipes).unwrap() == dump);
}

#[test]
fn only_a_table_that_the_dump_has_just_created_is_truncated_to_be_frozen() {
    let fill = format!("COPY s.\"a b\" (n) FROM stdin;\n{}\\.\n", "1\n".repeat(PIPE_THRESHOLD));
    let create = "CREATE TABLE s.\"a b\" (\n    n int\n);\n";
    let frozen = "BEGIN; TRUNCATE ONLY s.\"a b\"; COPY s.\"a b\" (n) FROM '/pipes/0' (FREEZE); COMMIT;\n";
    let second = "COPY s.\"a b\" (n) FROM '/pipes/1';\n";
    assert_eq!(script(&format!("{create}{fill}{fill}")), format!("{create}{frozen}{second}"));
    for before in
        ["", &format!("{create}\\connect other\n"), &create.replace(");", ")\nPARTITION BY HASH (n);")]
    {
        assert!(!script(&format!("{before}{fill}")).contains("TRUNCATE"), "{before}");
    }
}

#[test]
fn a_dump_that_is_cut_anywhere_is_refused_even_with_its_manifest() {
    let dump = "SET a = 'b';\nCOPY t FROM stdin;\n1\n\\.\n-- PostgreSQL database dump complete\n";
    let manifest = "\n-- muster manifest: 1 shop.é'\n-- muster manifest ends; dump complete\n";
    for length in 0..dump.len() - 1 {
        let error = run(&format!("{}{manifest}", &dump[..length]), 16, &Recorded::default()).unwrap_err();
        assert_eq!(error.to_string(), "the dump is truncated", "{length}");
    }
    let script = run(&format!("{dump}{manifest}"), 16, &Recorded::default()).unwrap();
    assert_eq!(script, format!("{dump}\n\\echo '1 shop.\\303\\251\\047'\n"));
}
