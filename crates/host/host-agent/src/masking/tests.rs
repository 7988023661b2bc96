//! The check, on dumps from before and after a mask.

use std::fmt::Write as _;

use host_proto::task::masking::DumpFormat;
use serde_json::json;

use super::{Sample, Search, Verdict, dump};

const FIRST: [&str; 8] = ["John", "Maria", "Wei", "Amara", "Lars", "Priya", "José", "Noor"];
const LAST: [&str; 7] = ["Smith", "Okafor", "Tanaka", "Novak", "Haddad", "Larsen", "Moreau"];

/// The columns that fail.
fn check_with(mut sample: Sample, format: DumpFormat, mut before: &[u8], mut after: &[u8]) -> Vec<String> {
    dump::read(format, &mut before, &mut |row| sample.add("db", row)).unwrap();
    let mut search = Search::new(sample);
    dump::read(format, &mut after, &mut |row| search.add("db", row)).unwrap();
    match search.verdict() {
        Verdict::Masked => Vec::new(),
        Verdict::Unmasked(columns) => columns.into_values().flatten().collect(),
        Verdict::TooLarge => panic!("too large"),
    }
}

fn check_postgres(sample: Sample, before: &str, after: &str) -> Vec<String> {
    let [before, after] =
        [before, after].map(|tables| format!("{tables}-- PostgreSQL database dump complete\n"));
    check_with(sample, DumpFormat::Postgres, before.as_bytes(), after.as_bytes())
}

fn check(before: &str, after: &str) -> Vec<String> {
    check_postgres(Sample::new(&[]), before, after)
}

/// A table with a column `id`, and one more.
fn rows(count: usize, column: &str, value: impl Fn(usize) -> String) -> String {
    let (table, column) = column.rsplit_once('.').unwrap();
    let mut text = format!("COPY public.{table} (id, {column}) FROM stdin;\n");
    for id in 1..=count {
        writeln!(text, "{id}\t{}", value(id)).unwrap();
    }
    text + "\\.\n"
}

fn table(column: &str, value: impl Fn(usize) -> String) -> String {
    rows(50, column, value)
}

fn email(id: usize) -> String {
    format!("person{id}@customer.org")
}

fn fake_email(id: usize) -> String {
    format!("user{id}@example.com")
}

fn name(id: usize) -> String {
    format!("{} {}", FIRST[id % 8], LAST[id % 7])
}

fn bcrypt(id: usize) -> String {
    format!("$2b$12$N9qo8uLOickgx2ZMRZoMye{id:031}")
}

#[test]
fn a_job_that_does_nothing_fails_for_each_kind_of_private_value() {
    let by_value = [
        "Write to Ann.Lee+shop@mail.customer.org.",
        "メールはann@customer.jpです",
        "/unsubscribe?to=ann%40customer.org",
        "call +49 (30) 1234-5678 today",
        "(415) 555-0134",
        "078-05-1120",
        "paid with 4111 1111 1111 1111",
        "378282246310005",
        "to DE89 3704 0044 0532 0130 00, please",
        "$argon2id$v=19$m=65536,t=3,p=4$c29tZXNhbHQ$RdescudvJCsgt3ub",
        "pbkdf2_sha256$600000$salt$aGFzaGhhc2g=",
        "Bearer eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiIxIn0.c2lnbmF0dXJl",
        r#"{"customer": {"name": "Ann Lee"}}"#,
        r#"{"ann@customer.org": true}"#,
        r#"[{"address": {"line1": "12 Harbour Road"}}]"#,
        "{ann@customer.org,bo@customer.org}",
        "\\\\x616e6e40637573746f6d65722e6f7267",
    ];
    let by_name = [
        ("users.name", "Ann"),
        ("orders.lastName", "Lee"),
        ("orders.billing_address", "12 Harbour Road"),
        ("orders.phone", "030 1234567"),
        ("users.date_of_birth", "1984-03-17"),
        ("users.password_hash", "5f4dcc3b5aa765d61d8327deb882cf99"),
        ("users.password", "hunter22"),
        ("sessions.ip_address", "203.0.113.9"),
    ];
    for (column, value) in by_value.map(|value| ("events.data", value)).into_iter().chain(by_name) {
        let dump = rows(1, column, |_| value.to_owned());
        assert_eq!(check(&dump, &dump), [column], "{value}");
    }
}

#[test]
fn ordinary_data_needs_no_mask() {
    for (column, value) in [
        ("products.name", "Blue Chair"),
        ("django_migrations.name", "0001_initial"),
        ("user_roles.name", "Editor"),
        ("users.password_changed_at", "2026-01-05 10:00:00.123456+00"),
        ("users.show_email", "t"),
        ("users.phone", ""),
        ("orders.address_id", "1234567890"),
        ("orders.billing_address", "41111111-1111-1111-9111-111111111111"),
        ("devices.mac_address", "ab:cd:ef:01:23:45"),
        ("pages.body", "Ask support@shop.com about logo@2x.png, left-pad@1.3.0 or git@github.com:a/b"),
        ("points.x", "0.4111111111111111"),
        ("commits.hash", "5f4dcc3b5aa765d61d8327deb882cf99"),
    ] {
        let dump = table(column, |_| value.to_owned());
        assert_eq!(check(&dump, &dump), [""; 0], "{value}");
    }
    let numbers = table("orders.number", |id| format!("4000000000000{id:03}"));
    assert_eq!(check(&numbers, &numbers), [""; 0]);
}

#[test]
fn a_column_that_the_job_does_not_know_is_named_alone() {
    let newer = table("invites.recipient", |id| email(id + 100));
    let before = table("users.email", email) + &newer;
    assert_eq!(check(&before, &(table("users.email", fake_email) + &newer)), ["invites.recipient"]);
}

#[test]
fn one_row_that_the_job_skips_fails() {
    let first_name = |id: usize| FIRST[id % 8].to_owned();
    let phone = |id: usize| format!("+1415555{id:04}");
    let cases: [(&str, &dyn Fn(usize) -> String); 5] = [
        ("users.email", &email),
        ("users.name", &name),
        ("users.first_name", &first_name),
        ("users.phone", &phone),
        ("users.pw", &bcrypt),
    ];
    for (column, real) in cases {
        let after = table(column, |id| if id == 37 { real(id) } else { "masked".to_owned() });
        assert_eq!(check(&table(column, real), &after), [column]);
    }
}

#[test]
fn a_copy_in_another_table_fails() {
    for (column, real) in [("users.email", email as fn(usize) -> String), ("users.name", name)] {
        let masked = table(column, |id| format!("masked {id}"));
        let json = table("audit.old_row", |id| json!({ "was": real(id) }).to_string());
        assert_eq!(check(&table(column, real), &(masked.clone() + &json)), ["audit.old_row"]);
        let text = rows(1, "notes.body", |id| format!("Spoke to\\n{}, who agreed", real(id).to_uppercase()));
        assert_eq!(check(&(table(column, real) + &text), &(masked + &text)), ["notes.body"]);
    }
    let before = table("users.first_name", |id| FIRST[id % 8].to_owned());
    let after = table("users.first_name", |_| "X".to_owned()) + &before.replace("users", "users_old");
    assert_eq!(check(&before, &after), ["users_old.first_name"]);
}

#[test]
fn shuffled_or_decorated_values_are_not_masked() {
    assert_eq!(
        check(&table("users.email", email), &table("users.email", |id| email(51 - id))),
        ["users.email"]
    );
    let decorated = table("users.name", |id| format!("{} (test)", name(id)));
    assert_eq!(check(&table("users.name", name), &decorated), ["users.name"]);
}

#[test]
fn a_correct_mask_passes_even_where_production_has_its_placeholders() {
    let with_test_account = table("users.email", |id| if id == 7 { fake_email(id) } else { email(id) });
    assert_eq!(check(&with_test_account, &table("users.email", fake_email)), [""; 0]);
    assert_eq!(check(&table("users.password", bcrypt), &table("users.password", |_| bcrypt(1))), [""; 0]);
    assert_eq!(check(&table("users.name", name), &table("users.name", |_| name(3))), [""; 0]);
    assert_eq!(check(&table("users.name", name), &table("users.name", |_| "\\N".to_owned())), [""; 0]);
    assert_eq!(check(&table("users.name", name), ""), [""; 0]);
}

#[test]
fn addresses_at_example_domains_are_checked_too() {
    let dump = table("users.email", fake_email);
    assert_eq!(check(&dump, &dump), ["users.email"]);
}

#[test]
fn other_common_names_pass_but_not_for_half_of_the_rows() {
    let drawn = |id: usize, seed: u64| {
        super::fingerprint::Fingerprint::of(&format!("{seed} {id}")).hash as usize >> 8
    };
    let first_name = |id: usize| FIRST[id % 8].to_owned();
    for (column, pick) in
        [("users.first_name", &first_name as &dyn Fn(usize) -> String), ("users.name", &name)]
    {
        let before = rows(200, column, |id| pick(drawn(id, 0)));
        for seed in 1..=10 {
            let greetings = rows(200, "mails.body", |id| format!("Dear {}", pick(drawn(id, seed))));
            let after = rows(200, column, |id| pick(drawn(id, seed))) + &greetings;
            assert_eq!(check(&before, &after), [""; 0], "{column} {seed}");
        }
        let half = rows(200, column, |id| pick(drawn(id, id as u64 % 2)));
        assert_eq!(check(&before, &half), [column]);
    }
}

#[test]
fn public_columns_are_left_alone() {
    let dump = table("shops.owner_email", email) + &table("Staff.name", name) + &table("users.email", email);
    let public = ["shops.owner_email".to_owned(), "staff*.*".to_owned()];
    assert_eq!(check_postgres(Sample::new(&public), &dump, &dump), ["users.email"]);
}

#[test]
fn a_large_table_is_sampled_from_all_of_its_rows() {
    let before = rows(3000, "users.email", email);
    let mut sample = Sample::with_field_limit(200);
    let dump = format!("{before}-- PostgreSQL database dump complete\n");
    dump::read(DumpFormat::Postgres, &mut dump.as_bytes(), &mut |row| sample.add("db", row)).unwrap();
    assert_eq!(sample.size(), 200);
    let newest_kept = rows(3000, "users.email", |id| if id > 2800 { email(id) } else { fake_email(id) });
    assert_eq!(check_postgres(sample, &before, &newest_kept), ["users.email"]);
    let masked = rows(3000, "users.email", fake_email);
    assert_eq!(check_postgres(Sample::with_field_limit(200), &before, &masked), [""; 0]);
}

#[test]
fn mysql_and_mariadb_dumps_are_read_by_column() {
    let dump = |email: &str, name: &str| {
        format!(
            "USE `shop`;\nCREATE TABLE `users` (\n  `id` int,\n  `bio` text,\n  `email` text,\n  PRIMARY KEY (`id`)\n);\n\
             INSERT INTO `users` VALUES (1,'it\\'s (a), b',NULL),(2,'','{email}');\n\
             CREATE TABLE `orders` (\n  `id` int,\n  `total` int,\n  `last_name` text,\n  `scan` blob\n);\n\
             INSERT INTO `orders` (`id`, `last_name`, `scan`) VALUES\n(1,'{name}',NULL),\n(2,NULL,0x{});\n\
             DELIMITER ;;\nINSERT INTO log SELECT 1;\nDELIMITER ;\n-- Dump completed\n",
            hex::encode(email)
        )
    };
    let before = dump("ann@customer.org", "Lee");
    let check =
        |after: &str| check_with(Sample::new(&[]), DumpFormat::Mysql, before.as_bytes(), after.as_bytes());
    assert_eq!(check(&before), ["orders.last_name", "orders.scan", "users.email"]);
    assert_eq!(check(&dump("user2@example.com", "Doe")), [""; 0]);
}

fn bson(fields: &[(u8, &str, Vec<u8>)]) -> Vec<u8> {
    let mut body = Vec::new();
    for (element_type, name, value) in fields {
        body.extend([&[*element_type][..], name.as_bytes(), &[0], value].concat());
    }
    [&(body.len() as u32 + 5).to_le_bytes()[..], &body, &[0]].concat()
}

fn bson_string<'a>(name: &'a str, text: &str) -> (u8, &'a str, Vec<u8>) {
    (2, name, [&(text.len() as u32 + 1).to_le_bytes()[..], text.as_bytes(), &[0]].concat())
}

fn archive(email: &str, name: &str) -> Vec<u8> {
    let header = bson(&[bson_string("db", "shop"), bson_string("collection", "users")]);
    let profile = bson(&[bson_string("name", name)]);
    let user = bson(&[(7, "_id", vec![9; 12]), (3, "profile", profile), (8, email, vec![1])]);
    let end = [0xff; 4];
    [&b"#member db:27017\n\x6d\xe2\x99\x81"[..], &bson(&[]), &end, &header, &user, &end, &header, &end]
        .concat()
}

#[test]
fn mongodb_archives_are_read_and_a_private_field_name_is_not_shown() {
    let before = archive("ann@customer.org", "Ann Lee");
    let check = |after: &[u8]| check_with(Sample::new(&[]), DumpFormat::Mongodb, &before, after);
    assert_eq!(check(&before), ["users.?", "users.profile"]);
    assert_eq!(check(&archive("user1@example.com", "Jo Doe")), [""; 0]);
}

#[test]
fn a_dump_that_cannot_be_read_is_an_error() {
    let archive = archive("a", "b");
    for (format, mut dump) in [
        (DumpFormat::Postgres, &b"COPY public.users (id) FROM stdin;\n1\n"[..]),
        (DumpFormat::Mysql, b""),
        (DumpFormat::Mongodb, &archive[..archive.len() - 6]),
        (DumpFormat::Unknown, b""),
    ] {
        assert!(dump::read(format, &mut dump, &mut |_| {}).is_err(), "{format:?}");
    }
}
