//! The variables that Muster defines: databases, addresses and generated values.

use hosting_model::database::{Database, Engine};
use hosting_model::service::domain;

use super::*;
use crate::app::Settings;
use crate::variables::{MANUAL_DOMAINS_VARIABLE, has_only_references, manual_domains_value};

/// A worker whose variable `V` is `value`, beside the service `my-web` with these domains.
fn file(value: &str, domains: &str) -> String {
    format!(
        "services:\n  my-web: {{image: web, expose: [80], x-muster: {{domains: [{domains}]}}}}\n  \
         worker: {{image: web, environment: {{V: '{value}'}}}}\n"
    )
}

fn value_in(fixture: &Fixture, texts: &[&str]) -> String {
    let project = fixture.parse(texts).unwrap_or_else(|problems| panic!("{}", lines(&problems)));
    let worker = project.services.iter().find(|service| service.name == "worker").unwrap();
    worker.spec.container.env["V"].clone()
}

#[test]
fn any_service_gets_the_parts_of_an_added_database() {
    let fixture = Fixture::env(&[
        ("MUSTER_POSTGRES_PASSWORD", "pg"),
        ("MUSTER_MONGODB_PASSWORD", "mo"),
        ("MUSTER_VALKEY_PASSWORD", "vk"),
    ]);
    for (name, value) in [
        ("POSTGRES_URL", "postgresql://app:pg@postgres:5432/app"),
        ("POSTGRES_HOST", "postgres"),
        ("POSTGRES_PORT", "5432"),
        ("POSTGRES_USER", "app"),
        ("POSTGRES_PASSWORD", "pg"),
        ("POSTGRES_DATABASE", "app"),
        ("POSTGRES_JDBC_URL", "jdbc:postgresql://postgres:5432/app"),
        ("MONGODB_URL", "mongodb://app:mo@mongodb:27017/app?authSource=admin"),
        ("VALKEY_URL", "redis://default:vk@valkey:6379"),
        ("VALKEY_JDBC_URL", "unset"),
        ("MARIADB_URL", "unset"),
    ] {
        assert_eq!(value_in(&fixture, &[&file(&format!("${{MUSTER_{name}-unset}}"), "")]), value, "{name}");
    }
}

#[test]
fn mongodb_can_be_added() {
    let mut settings = Settings::default();
    settings.add_database("mongodb").unwrap();
    let text = settings.image_file(&"nginx".parse().unwrap()).text;
    let project = Fixture::env(&[("MUSTER_MONGODB_PASSWORD", "pw")]).parse(&[&text]).unwrap();
    let [database, web] = &project.services[..] else { panic!("{text}") };
    assert_eq!(web.spec.container.env["MONGODB_URI"], "mongodb://app:pw@mongodb:27017/app?authSource=admin");
    let recognised = Database::of(&database.spec.container).map(|database| database.engine);
    assert_eq!(recognised, Some(Engine::MongoDb));
    assert!(database.spec.container.health.is_some() && database.spec.backup_schedule().is_some());
    assert_eq!(project.warnings, []);
}

#[test]
fn an_address_follows_from_the_domains_of_the_files_and_then_from_manual_ones() {
    let all = "${MUSTER_MY_WEB_URL-none} ${MUSTER_MY_WEB_HOST-none} ${MUSTER_MY_WEB_HOSTS-none}";
    let manual = domain::parse("b.test").unwrap();
    let manual = manual_domains_value([("my-web", &manual), ("worker", &domain::parse("w.test").unwrap())]);
    for (domains, manual, expected) in [
        ("", "", "none none none"),
        ("'*.shop.test'", "", "none none none"),
        (
            "admin.shop.test, shop.test, shop.test/api",
            "",
            "https://shop.test shop.test shop.test,admin.shop.test",
        ),
        ("{name: shop.test/app, https: false}", "", "http://shop.test/app shop.test shop.test"),
        ("'${NAME}'", "", "https://named.test named.test named.test"),
        ("", manual.as_str(), "https://b.test b.test b.test"),
        ("shop.test", manual.as_str(), "https://shop.test shop.test shop.test,b.test"),
    ] {
        let fixture = Fixture::env(&[(MANUAL_DOMAINS_VARIABLE, manual), ("NAME", "named.test")]);
        assert_eq!(value_in(&fixture, &[&file(all, domains)]), expected, "{domains}");
    }
    let origins = file("${MUSTER_MY_WEB_URLS:?}", "shop.test/app, {name: plain.test, https: false}");
    assert_eq!(value_in(&Fixture::default(), &[&origins]), "http://plain.test,https://shop.test");
}

#[test]
fn a_staging_or_a_preview_gets_its_own_address() {
    let (fixture, text) = (Fixture::default(), file("${MUSTER_MY_WEB_URL:?}", "shop.test"));
    let settings =
        Settings { domain: Some("pr-7.shop.test".to_owned()), is_copy: true, ..Settings::default() };
    let copy = fixture.with_input(&[&text], |input| settings.copy_file(input)).unwrap();
    assert_eq!(value_in(&fixture, &[&text, &copy.text]), "https://pr-7.shop.test");
}

#[test]
fn a_required_address_can_come_from_the_domain_that_a_source_adds() {
    let (fixture, text) = (Fixture::default(), file("${MUSTER_MY_WEB_URL:?}", ""));
    let problems = fixture.parse(&[&text]).unwrap_err();
    assert_eq!(problems[0].unset_variable.as_deref(), Some("MUSTER_MY_WEB_URL"));
    let (service, domain) = (Some("my-web".to_owned()), Some("shop.test".to_owned()));
    let settings = Settings { service, domain, ..Settings::default() };
    let added = fixture.with_input(&[&text], |input| settings.override_file(input, |_| None)).unwrap();
    assert_eq!(value_in(&fixture, &[&text, &added.text]), "https://shop.test");
}

#[test]
fn a_value_refers_only_to_the_variables_of_muster() {
    for (value, expected) in [
        ("${MUSTER_MY_WEB_URL}/callback", "https://shop.test/callback"),
        ("${MUSTER_WORKER_HOSTS:-*},${MUSTER_MY_WEB_HOST}", "*,shop.test"),
        ("${MUSTER_WORKER_URL}", "${MUSTER_WORKER_URL}"),
        (
            "pa$$word ${OTHER} $OTHER ${MUSTER_OTHER} ${MUSTER_",
            "pa$$word ${OTHER} $OTHER ${MUSTER_OTHER} ${MUSTER_",
        ),
        ("${MUSTER_LOOP_URL}", "${MUSTER_LOOP_URL}"),
    ] {
        let fixture =
            Fixture::env(&[("V", value), ("OTHER", "x"), ("MUSTER_LOOP_URL", "${MUSTER_LOOP_URL}")]);
        assert_eq!(value_in(&fixture, &[&file("${V}", "shop.test")]), expected);
    }
}

#[test]
fn a_file_of_project_variables_keeps_its_references() {
    let text = "A=${MUSTER_WEB_URL}/a\nB=\"${MUSTER_POSTGRES_URL}\"\nC='${MUSTER_WEB_HOSTS:-*}'\n";
    let expected =
        [("A", "${MUSTER_WEB_URL}/a"), ("B", "${MUSTER_POSTGRES_URL}"), ("C", "${MUSTER_WEB_HOSTS:-*}")];
    assert_eq!(dotenv::parse_variables(text).unwrap(), map(&expected));
}

#[test]
fn a_value_with_any_text_of_its_own_may_hold_a_secret() {
    for (value, expected) in [
        ("${MUSTER_GENERATED_KEY}", true),
        ("https://${MUSTER_WEB_HOST}/", true),
        ("${MUSTER_WEB_HOSTS:-*}", true),
        ("${MUSTER_POSTGRES_HOST}:${MUSTER_POSTGRES_PORT}", true),
        ("${MUSTER_WEB_URL}/hook/s3cret", false),
        ("https://ann:s3cret@${MUSTER_WEB_HOST}", false),
        ("${MUSTER_POSTGRES_URL:-postgres://ann:s3cret@db}", false),
        ("${STRIPE_KEY}", false),
        ("*", false),
        ("", false),
    ] {
        assert_eq!(has_only_references(value), expected, "{value}");
    }
}
