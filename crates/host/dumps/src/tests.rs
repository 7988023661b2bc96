//! Dumps as the tools write them, and as they arrive after their way through other programs.

use super::*;

const POSTGRES: &str = "--
-- PostgreSQL database dump
--

\\restrict abc123

SET transaction_timeout = 0;
SET client_encoding = 'UTF8';
ALTER TABLE ONLY public.orders DROP CONSTRAINT orders_pkey;
DROP TABLE public.orders;
SELECT pg_catalog.lo_unlink('16720');
CREATE SCHEMA public;
CREATE TABLE public.orders (
    note text
);
ALTER TABLE public.orders OWNER TO u8heroku;
CREATE FUNCTION public.clean() RETURNS void AS $$
DROP TABLE scratch;
$$ LANGUAGE sql;
COPY public.orders (note) FROM stdin;
caf\u{e9}
DROP TABLE row;
-- PostgreSQL database dump complete
\\.

CREATE POLICY own ON public.orders TO anon, \"Read Only\" USING ((note = ' TO nobody'));
GRANT SELECT ON TABLE public.orders TO PUBLIC;

--
-- PostgreSQL database dump complete
--

\\unrestrict abc123
";

const CLUSTER: &str = "--
-- PostgreSQL database cluster dump
--
DROP ROLE IF EXISTS app;
CREATE ROLE app;
ALTER ROLE app WITH LOGIN PASSWORD 'old';
GRANT pg_monitor TO app GRANTED BY postgres;
ALTER DATABASE early SET work_mem TO '1MB';
UPDATE pg_catalog.pg_database SET datistemplate = false WHERE datname = 'template1';
\\connect template1
CREATE TABLE public.seed (id integer);
CREATE DATABASE \"it's\" WITH TEMPLATE = template0 LOCALE = 'English_United States.1252';
\\encoding SQL_ASCII
\\connect -reuse-previous=on \"dbname='it\\'s'\"
ALTER DATABASE \"it's\" SET search_path TO 'shop';
CREATE TABLE shop.orders (id integer);
ALTER TABLE shop.orders OWNER TO app;
-- PostgreSQL database dump complete
\\connect postgres
-- PostgreSQL database dump complete
-- PostgreSQL database cluster dump complete
";

const MYSQL: &str = "/*M!999999\\- enable the sandbox mode */
-- MySQL dump 10.13
-- Host: localhost    Database:
/*!40101 SET @OLD_CHARACTER_SET_CLIENT=@@CHARACTER_SET_CLIENT */;
SET @@GLOBAL.GTID_PURGED=/*!80000 '+'*/ 'a:1-5,
b:1-9';
CREATE DATABASE /*!32312 IF NOT EXISTS*/ `mysql`;
USE `mysql`;
CREATE TABLE `user` (`name` text);
INSERT INTO `user` VALUES ('root');
USE `old shop`;
CREATE TABLE `orders` (`note` text) COLLATE=utf8mb4_0900_ai_ci;
INSERT INTO `orders` VALUES ('DEFINER=`a`@`b` utf8mb4_0900_ai_ci');
/*!50003 SET sql_mode = 'STRICT_ALL_TABLES,NO_AUTO_CREATE_USER' */ ;
DELIMITER ;;
CREATE DEFINER=`ad``min`@`%` PROCEDURE `share`()
GRANT SELECT ON `orders` TO `reader` ;;
DELIMITER ;
/*!50013 DEFINER=`admin`@`10.%` SQL SECURITY DEFINER */;
GRANT ALL ON *.* TO `app`@`%` IDENTIFIED BY PASSWORD 'old';
-- Dump completed on 2027-01-09
";

fn converted(file: &[u8], server: Server) -> Result<(Contents, String), Refusal> {
    let mut output = Vec::new();
    let contents = convert(file, server, &mut output)?;
    Ok((contents, String::from_utf8_lossy(&output).into_owned()))
}

fn refusal(file: &[u8], server: Server) -> Refusal {
    converted(file, server).unwrap_err()
}

fn gzip(content: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(content).unwrap();
    encoder.finish().unwrap()
}

fn compressed(content: &[u8]) -> [Vec<u8>; 3] {
    let mut bzip2 = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::fast());
    bzip2.write_all(content).unwrap();
    [gzip(content), zstd::encode_all(content, 1).unwrap(), bzip2.finish().unwrap()]
}

fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn document(database: &str, has_ended: bool) -> Vec<u8> {
    let length = u32::try_from(database.len() + 1).unwrap().to_le_bytes();
    let end = [u8::from(has_ended), 0];
    let elements = [&b"\x02db\0"[..], &length, database.as_bytes(), b"\0\x08EOF\0", &end].concat();
    [&u32::try_from(elements.len() + 4).unwrap().to_le_bytes()[..], &elements].concat()
}

fn mongodb() -> Vec<u8> {
    let end_of_block = vec![0xff; 4];
    let mut parts = vec![mongodb::MAGIC.to_vec(), document("", false)];
    parts.extend([document("admin", false), document("old", false), end_of_block.clone()]);
    for database in ["admin", "old"] {
        // The second document is data, whatever its fields are.
        parts.extend([document(database, false), document("other", true), end_of_block.clone()]);
        parts.extend([document(database, true), end_of_block.clone()]);
    }
    parts.concat()
}

#[test]
fn a_postgres_dump_loses_its_owners_and_keeps_its_rows_and_functions() {
    let (contents, script) = converted(POSTGRES.as_bytes(), Server::Postgres).unwrap();
    assert_eq!(Vec::from_iter(contents.databases), [""]);
    for gone in [
        "restrict",
        "transaction_timeout",
        "u8heroku",
        "orders_pkey",
        "lo_unlink",
        "DROP TABLE public",
        "ROLE \"nobody",
    ] {
        assert!(!script.contains(gone), "{gone}: {script}");
    }
    for kept in [
        "CREATE SCHEMA IF NOT EXISTS public;",
        "$$\nDROP TABLE scratch;\n$$",
        "stdin;\ncaf\u{e9}\nDROP TABLE row;\n-- PostgreSQL database dump complete\n\\.\n",
        "CREATE ROLE \"anon\";",
        "CREATE ROLE \"Read Only\";",
    ] {
        assert!(script.contains(kept), "{kept}: {script}");
    }
    assert_eq!(script.matches("CREATE ROLE").count(), 2);
}

#[test]
fn a_cluster_dump_changes_no_existing_role_and_names_its_databases() {
    let (contents, script) = converted(CLUSTER.as_bytes(), Server::Postgres).unwrap();
    assert_eq!(Vec::from_iter(contents.databases), ["it's"]);
    for gone in ["ALTER ROLE", "DROP ROLE", "GRANTED BY", "LOCALE", "work_mem", "datistemplate", "\\encoding"]
    {
        assert!(!script.contains(gone), "{gone}: {script}");
    }
    for kept in [
        "CREATE ROLE app WITH LOGIN PASSWORD 'old';\n EXCEPTION WHEN duplicate_object",
        "WHEN E'it''s' = :'source'",
        "ALTER DATABASE :\"muster_database\" SET search_path TO 'shop';",
        "OWNER TO app;",
    ] {
        assert!(script.contains(kept), "{kept}: {script}");
    }
}

#[test]
fn an_archive_passes_unchanged_and_names_the_roles_of_its_grants() {
    let archive =
        b"PGDMP\x01\x0e\0GRANT ALL ON TABLE a TO anon;\nREVOKE ALL ON TABLE a FROM \"B c\";\n\0".to_vec();
    let (contents, output) = converted(&gzip(&archive), Server::Postgres).unwrap();
    assert_eq!(contents.format, Format::PostgresArchive);
    assert_eq!(Vec::from_iter(contents.roles), ["B c", "anon"]);
    assert_eq!(output.as_bytes(), archive);
}

#[test]
fn a_mysql_dump_loses_its_accounts_and_definers_and_keeps_its_rows() {
    let (contents, script) = converted(MYSQL.as_bytes(), Server::MariaDb).unwrap();
    assert_eq!(Vec::from_iter(contents.databases), ["old shop"]);
    for gone in ["sandbox", "GTID", "b:1-9", "`mysql`", "root", "IDENTIFIED", "admin", "NO_AUTO_CREATE_USER"]
    {
        assert!(!script.contains(gone), "{gone}: {script}");
    }
    for kept in [
        "CREATE DATABASE IF NOT EXISTS `old shop`;\nUSE `old shop`;",
        "COLLATE=utf8mb4_unicode_520_ci;",
        "('DEFINER=`a`@`b` utf8mb4_0900_ai_ci')",
        "CREATE DEFINER=CURRENT_USER PROCEDURE `share`()\nGRANT SELECT",
        "DEFINER=CURRENT_USER SQL SECURITY",
    ] {
        assert!(script.contains(kept), "{kept}: {script}");
    }
}

#[test]
fn an_export_of_heidisql_from_mariadb_loads_into_mysql() {
    let start = "/*!40101 SET @OLD_CHARACTER_SET_CLIENT=@@CHARACTER_SET_CLIENT */;
CREATE TABLE `orders` (`note` text COLLATE utf8mb3_uca1400_ai_ci) COLLATE=utf8mb4_uca1400_ai_ci;
";
    assert!(matches!(refusal(start.as_bytes(), Server::MySql), Refusal::CutOff));
    let whole = format!("{start}/*!40111 SET SQL_NOTES=IFNULL(@OLD_SQL_NOTES, 1) */;\n");
    let (_, script) = converted(whole.as_bytes(), Server::MySql).unwrap();
    assert!(script.contains("utf8mb3_unicode_520_ci) COLLATE=utf8mb4_unicode_520_ci;"), "{script}");
}

#[test]
fn a_mongodb_archive_passes_unchanged() {
    let mut output = Vec::new();
    let contents = convert(&gzip(&mongodb())[..], Server::MongoDb, &mut output).unwrap();
    assert_eq!(Vec::from_iter(contents.databases), ["old"]);
    assert_eq!(output, mongodb());
}

#[test]
fn compression_powershell_and_a_terminal_make_no_difference() {
    for (dump, server) in [(POSTGRES, Server::Postgres), (CLUSTER, Server::Postgres), (MYSQL, Server::MySql)]
    {
        let expected = converted(dump.as_bytes(), server).unwrap();
        let crlf = dump.replace('\n', "\r\n");
        let mut files = vec![utf16(&crlf), gzip(&utf16(dump)), format!("\u{feff}{dump}").into_bytes()];
        files.push(format!("Password: \r\n{crlf}").into_bytes());
        files.extend(compressed(dump.as_bytes()));
        let (first, second) = dump.as_bytes().split_at(100);
        files.push([gzip(first), gzip(second)].concat());
        for (index, file) in files.iter().enumerate() {
            assert_eq!(converted(file, server).unwrap(), expected, "file {index}");
        }
    }
}

#[test]
fn xz_is_read_to_its_end() {
    let file = include_bytes!("tests/orders.sql.xz");
    assert!(converted(file, Server::Postgres).unwrap().1.contains("CREATE TABLE orders"));
    assert!(converted(&file[..file.len() - 5], Server::Postgres).is_err());
}

#[test]
fn a_dump_that_is_cut_off_anywhere_is_refused() {
    let texts = [
        (POSTGRES, Server::Postgres, "dump complete"),
        (CLUSTER, Server::Postgres, "cluster dump complete"),
        (MYSQL, Server::MySql, "-- Dump completed"),
    ];
    for (dump, server, end) in texts {
        for length in 100..dump.rfind(end).unwrap() + end.len() {
            let refusal = refusal(&dump.as_bytes()[..length], server);
            assert!(matches!(refusal, Refusal::CutOff), "{length}: {refusal}");
        }
        for file in compressed(dump.as_bytes()) {
            for length in [file.len() / 2, file.len() - 1] {
                assert!(matches!(refusal(&file[..length], server), Refusal::CutOff), "{length}");
            }
        }
    }
    let archive = mongodb();
    for length in 4..archive.len() {
        assert!(matches!(refusal(&archive[..length], Server::MongoDb), Refusal::CutOff), "{length}");
    }
}

#[test]
fn a_wrong_file_is_refused_with_its_cause() {
    let postgres = |file: &[u8]| refusal(file, Server::Postgres);
    assert!(matches!(postgres(b""), Refusal::Empty));
    assert!(matches!(postgres(&gzip(b"\n")), Refusal::Empty));
    assert!(matches!(postgres(b"<html>403 Forbidden</html>"), Refusal::NotADump));
    assert!(matches!(postgres(b"PK\x03\x04"), Refusal::Packed("zip")));
    assert!(matches!(postgres(MYSQL.as_bytes()), Refusal::OtherEngine(Format::MySql)));
    assert!(matches!(postgres(&mongodb()), Refusal::OtherEngine(Format::MongoDb)));
    assert!(matches!(
        refusal(POSTGRES.as_bytes(), Server::MariaDb),
        Refusal::OtherEngine(Format::PostgresSql)
    ));
    assert!(matches!(postgres(&utf16("PGDMP\u{1}")), Refusal::SavedAsText));
    let nothing = "-- PostgreSQL database dump\nSET a = 1;\n-- PostgreSQL database dump complete\n";
    assert!(matches!(postgres(nothing.as_bytes()), Refusal::NoData));
    let shell = POSTGRES.replace("\\restrict abc123", "\\! id");
    assert!(matches!(postgres(shell.as_bytes()), Refusal::PsqlCommand(_)));
    let mut damaged = gzip(POSTGRES.as_bytes());
    let checksum = damaged.len() - 8;
    damaged[checksum] ^= 1;
    assert!(matches!(postgres(&damaged), Refusal::Damaged(_)));
}
