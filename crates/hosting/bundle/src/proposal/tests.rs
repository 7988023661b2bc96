//! Directories without a Compose file, from their files to the services of a request.

use std::fs;

use compose::app::Purpose;
use hosting_api::services::Deploy;

use super::*;
use crate::{Options, Project};

const PACKAGE: &str = r#"{"dependencies": {"express": "5", "pg": "8"}}"#;
const WITHOUT_DRIVER: &str = r#"{"dependencies": {"express": "5"}}"#;
const PROCFILE: &str = "web: node server.js\nworker: node worker.js\nrelease: node migrate.js\n";
const DOCKERFILE: &str = "FROM node\nEXPOSE 3000\nVOLUME /data\nCMD [\"node\", \"server.js\"]\n";
static LOCAL: Origin = Origin::Local(|_| {});

/// A directory, and what a server has stored for it.
struct Site {
    directory: tempfile::TempDir,
    options: Options,
    choices: StoredChoices,
    variables: BTreeMap<String, String>,
}

struct Deployed {
    request: Deploy,
    services: BTreeMap<String, compose::Service>,
    text: String,
    warnings: String,
}

impl Site {
    fn new(files: &[(&str, &str)]) -> Self {
        let options = Options { project: Some("shop".to_owned()), ..Options::default() };
        let directory = tempfile::tempdir().unwrap();
        let site = Self { directory, options, choices: StoredChoices::default(), variables: BTreeMap::new() };
        for (name, text) in files {
            site.write(name, text);
        }
        site
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.directory.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn deploy(&mut self) -> Result<Deployed, Error> {
        let project = Project::open(&LOCAL, self.directory.path(), &self.options)?;
        let sources = project.with_choices(self.choices.clone()).read(self.variables.clone())?;
        let text = sources.proposal.iter().flat_map(|proposal| proposal.text.clone()).collect::<Vec<_>>();
        let warnings = sources.warnings.join("\n");
        let (request, _) = sources.pack(&LOCAL, &self.options, &[])?;
        self.choices.is_deployed = true;
        self.choices.proposal.clone_from(&request.proposal);
        let texts: Vec<&str> = request.files.iter().map(|file| file.text.as_str()).collect();
        let services = services_of(&texts);
        Ok(Deployed { request, services, text: text.join("\n"), warnings })
    }

    /// Changes what is stored, as if another release had detected the app.
    fn edit_record(&mut self, edit: impl FnOnce(&mut Record)) {
        let mut record = Record::parse(self.choices.proposal.as_ref().unwrap()).unwrap();
        edit(&mut record);
        self.choices.proposal = Some(record.text());
    }
}

fn services_of(texts: &[&str]) -> BTreeMap<String, compose::Service> {
    let files: Vec<_> = texts.iter().map(|text| compose::SourceFile { name: "compose.yaml", text }).collect();
    let env: BTreeMap<_, _> =
        AppDatabase::all().map(|it| (it.password_variable(), "pw".to_owned())).collect();
    let input =
        compose::Input { files: &files, env: &env, profiles: &[], project: Some("shop"), env_files: &env };
    let project =
        compose::parse(&input).unwrap_or_else(|problems| panic!("{problems:?} in {}", texts.concat()));
    assert_eq!(project.warnings, [], "{}", texts.concat());
    project.services.into_iter().map(|service| (service.name.clone(), service)).collect()
}

fn names(deployed: &Deployed) -> Vec<&str> {
    deployed.services.keys().map(String::as_str).collect()
}

fn has_job(deployed: &Deployed) -> bool {
    deployed.services["web"].spec.jobs.values().any(|job| job.pre_deploy)
}

#[test]
fn a_project_variable_with_a_sqlite_file_brings_its_volume() {
    let mut site = Site::new(&[("package.json", WITHOUT_DRIVER), ("Procfile", PROCFILE)]);
    site.variables.insert("DATABASE_URL".to_owned(), "file:/data/app.db".to_owned());
    assert_eq!(site.deploy().unwrap().services["worker"].spec.container.mounts[0].target, "/data");
}

#[test]
fn uploads_are_shared_a_scheduler_stays_single_and_sqlite_ends_the_sharing() {
    let procfile = "web: node server.js\nworker: node worker.js\nclock: node tick.js\n";
    let example = (".env.example", "UPLOAD_DIR=./uploads\n");
    let mut site = Site::new(&[("package.json", WITHOUT_DRIVER), ("Procfile", procfile), example]);
    let first = site.deploy().unwrap();
    // A record from before volumes had a kind.
    site.edit_record(|record| record.proposed.app.volumes[0].only_uploads = false);
    let deployed = site.deploy().unwrap();
    for (name, is_single) in [("web", false), ("worker", false), ("clock", true)] {
        let spec = &deployed.services[name].spec;
        assert!(spec.placement.share_volumes, "{name}");
        assert_eq!(spec.scale == hosting_model::service::Scale::Singleton, is_single, "{name}");
        assert_eq!(spec.update.order == hosting_model::service::Order::StopFirst, is_single, "{name}");
        assert_eq!(Vec::from_iter(spec.volumes()), ["web-app-uploads"]);
        assert_eq!(spec.container, first.services[name].spec.container);
    }
    site.variables.insert("DATABASE_URL".to_owned(), "file:/data/app.db".to_owned());
    assert!(!site.deploy().unwrap().services["web"].spec.placement.share_volumes);
}

#[test]
fn a_package_and_a_procfile_become_web_worker_job_and_database_from_one_build() {
    let deployed = Site::new(&[("package.json", PACKAGE), ("Procfile", PROCFILE)]).deploy().unwrap();
    assert_eq!(names(&deployed), ["postgres", "web", "worker"]);
    assert!(has_job(&deployed));
    for name in ["web", "worker"] {
        let container = &deployed.services[name].spec.container;
        assert_eq!(container.env["DATABASE_URL"], "postgresql://app:pw@postgres:5432/app");
        assert!(container.init);
    }
    assert_eq!(deployed.services["web"].build, deployed.services["worker"].build);
    let builds = &deployed.request.build.as_ref().unwrap().services;
    assert!(builds["web"] == builds["worker"] && builds["web"].dockerfile.contains("FROM node:"));
    assert!(deployed.request.variables.is_empty());
    let rows: Vec<_> =
        deployed.text.lines().map(|line| Vec::from_iter(line.split_whitespace()).join(" ")).collect();
    for row in
        ["+ worker node worker.js from Procfile", "+ postgres DATABASE_URL, daily backup pg is a dependency"]
    {
        assert!(rows.iter().any(|found| found == row), "{}", deployed.text);
    }
}

#[test]
fn an_own_dockerfile_wins_and_a_procfile_counts_beside_it() {
    let mut site =
        Site::new(&[("package.json", PACKAGE), ("Procfile", PROCFILE), ("Dockerfile", DOCKERFILE)]);
    let deployed = site.deploy().unwrap();
    assert_eq!(names(&deployed), ["web", "worker"]);
    assert!(has_job(&deployed));
    assert_eq!(deployed.request.build.unwrap().services["worker"].dockerfile, DOCKERFILE);
}

#[test]
fn an_app_from_before_proposals_stays_as_it_is_until_its_procfile_is_edited() {
    let addons = r#"{"addons": ["heroku-postgresql"]}"#;
    let mut site = Site::new(&[("Procfile", PROCFILE), ("Dockerfile", DOCKERFILE), ("app.json", addons)]);
    site.choices.is_deployed = true;
    let released = "services:\n  web:\n    build: .\n    ports: [\"3000\"]\n    x-muster:\n      project_variables: true\n      \
                    backup: daily\n      health: {tcp: 3000, interval: 3s, start_period: 60s}\n";
    for _ in 0..2 {
        let deployed = site.deploy().unwrap();
        assert_eq!(deployed.services["web"].spec, services_of(&[released])["web"].spec);
        assert_eq!(names(&deployed), ["web"]);
        assert!(deployed.warnings.contains("worker, release"), "{}", deployed.warnings);
    }
    site.write("Procfile", &PROCFILE.replace("worker.js", "queue.js"));
    let deployed = site.deploy().unwrap();
    assert_eq!(names(&deployed), ["web", "worker"]);
    assert!(has_job(&deployed));
}

#[test]
fn a_database_and_a_volume_outlast_the_commit_that_no_longer_asks_for_them() {
    let mut site = Site::new(&[("package.json", PACKAGE), ("Procfile", PROCFILE)]);
    site.deploy().unwrap();
    let reason = detect::Reason::File("server.js".to_owned());
    site.edit_record(|record| {
        record.proposed.app.volumes.push(detect::Volume {
            path: "/app/old".to_owned(),
            reason,
            only_uploads: false,
        })
    });
    site.write("package.json", WITHOUT_DRIVER);
    // Nor does the project's own Dockerfile take them.
    for file in ["README.md", "Dockerfile"] {
        site.write(file, DOCKERFILE);
        let deployed = site.deploy().unwrap();
        assert_eq!(names(&deployed), ["postgres", "web", "worker"]);
        for name in ["web", "worker"] {
            let spec = &deployed.services[name].spec;
            assert_eq!(Vec::from_iter(spec.volumes()), ["web-app-old"]);
            assert!(spec.container.env.contains_key("DATABASE_URL"));
        }
        assert!(deployed.warnings.contains("postgres") && deployed.warnings.contains("/app/old"));
    }
}

#[test]
fn a_secret_and_the_path_of_a_sqlite_file_outlast_the_example_that_named_them() {
    let example = "SESSION_SECRET=\nDATABASE_URL=file:./app.db\n";
    let mut site =
        Site::new(&[("package.json", WITHOUT_DRIVER), ("Procfile", PROCFILE), (".env.example", example)]);
    let before = site.deploy().unwrap();
    site.write(".env.example", "");
    let after = site.deploy().unwrap();
    for name in ["SESSION_SECRET", "DATABASE_URL"] {
        assert_eq!(
            after.services["web"].spec.container.env[name],
            before.services["web"].spec.container.env[name]
        );
    }
}

#[test]
fn an_invalid_procfile_stops_a_new_app_but_not_one_that_never_used_it() {
    let mut site = Site::new(&[("Procfile", "no process"), ("Dockerfile", DOCKERFILE)]);
    assert!(site.deploy().err().unwrap().message.contains("Procfile is invalid"));
    site.choices.is_deployed = true;
    for _ in 0..2 {
        assert!(site.deploy().unwrap().warnings.contains("Procfile is invalid"));
    }
}

#[test]
fn what_another_release_detected_stands_until_the_repository_changes() {
    let mut site = Site::new(&[("package.json", PACKAGE), ("Procfile", PROCFILE)]);
    site.deploy().unwrap();
    site.edit_record(|record| {
        let found = &mut record.detection.as_mut().unwrap().proposal;
        found.dockerfile = "FROM other".to_owned();
        found.choices.versions.insert("node".to_owned(), "20".to_owned());
    });
    let dockerfile =
        |site: &mut Site| site.deploy().unwrap().request.build.unwrap().services["web"].dockerfile.clone();
    assert_eq!(dockerfile(&mut site), "FROM other");
    site.write("package.json", WITHOUT_DRIVER);
    assert!(dockerfile(&mut site).contains("FROM node:20"));
}

#[test]
fn a_setting_holds_until_it_is_removed() {
    let mut site = Site::new(&[("package.json", PACKAGE), ("Procfile", PROCFILE)]);
    for (given, is_used) in
        [(Some("node other.js"), true), (None, true), (Some("none"), false), (None, false)]
    {
        site.options.app.build.start_command = given.map(str::to_owned);
        assert_eq!(site.deploy().unwrap().text.contains("node other.js"), is_used, "{given:?}");
    }
}

#[test]
fn a_database_elsewhere_is_not_added_but_one_on_a_developers_machine_is() {
    for (url, is_added) in [("postgres://u:localhost@db.test/a", false), ("postgres://u@localhost/a", true)] {
        let mut site = Site::new(&[("package.json", PACKAGE), ("Procfile", PROCFILE)]);
        site.variables.insert("DATABASE_URL".to_owned(), url.to_owned());
        assert_eq!(site.deploy().unwrap().services.contains_key("postgres"), is_added, "{url}");
    }
}

#[test]
fn a_database_that_a_user_adds_is_defined_once_and_reaches_the_workers() {
    for package in [PACKAGE, WITHOUT_DRIVER] {
        let mut site = Site::new(&[("package.json", package), ("Procfile", PROCFILE)]);
        site.options.app.add_database("postgres").unwrap();
        let deployed = site.deploy().unwrap();
        assert_eq!((names(&deployed), deployed.warnings.as_str()), (vec!["postgres", "web", "worker"], ""));
        assert!(deployed.services["worker"].spec.container.env.contains_key("DATABASE_URL"));
    }
}

#[test]
fn a_directory_publishes_no_port_beside_the_domain_that_its_source_added() {
    let mut site = Site::new(&[("package.json", PACKAGE), ("Procfile", PROCFILE)]);
    assert!(!site.deploy().unwrap().services["web"].spec.ports.is_empty());
    site.options.app.domain = Some("shop.example.com".to_owned());
    let files = site.deploy().unwrap().request.files;
    site.choices.added_domain =
        files.iter().find_map(|file| compose::app::added_domain(&file.name, &file.text));
    assert_eq!(site.choices.added_domain, site.options.app.domain.take());
    assert!(site.deploy().unwrap().services["web"].spec.ports.is_empty());
}

#[test]
fn the_file_to_keep_has_the_same_services_and_neither_takes_a_developers_values() {
    let mut site =
        Site::new(&[("package.json", PACKAGE), ("Procfile", PROCFILE), (".env", "SESSION_SECRET=dev")]);
    site.write(".env.example", "SESSION_SECRET=\n");
    let deployed = site.deploy().unwrap();
    assert!(deployed.request.variables.is_empty() && deployed.text.contains("SESSION_SECRET, generated"));
    let record = Record::parse(site.choices.proposal.as_ref().unwrap()).unwrap();
    let local = BTreeSet::from(["SESSION_SECRET".to_owned()]);
    let purpose = Purpose::Keep { is_deployed: true, local: &local, stored: &BTreeSet::new() };
    site.write("compose.yaml", &Settings::default().proposed_file(&record.proposed, purpose).unwrap().text);
    site.write("Dockerfile", &record.detection.unwrap().proposal.dockerfile);
    let kept = site.deploy().unwrap();
    assert!(kept.request.proposal.is_none() && kept.request.variables.is_empty());
    assert_eq!(names(&kept), names(&deployed));
    for (name, service) in &deployed.services {
        assert_eq!((&kept.services[name].spec, &kept.services[name].build), (&service.spec, &service.build));
    }
}

#[test]
fn a_compose_file_with_only_databases_does_not_stand_for_a_new_app() {
    let files = [
        ("package.json", PACKAGE),
        ("Procfile", PROCFILE),
        ("compose.yaml", "services: {db: {image: 'postgres:18'}}"),
    ];
    assert_eq!(names(&Site::new(&files).deploy().unwrap()), ["postgres", "web", "worker"]);
    let mut running = Site::new(&files);
    running.choices.is_deployed = true;
    assert_eq!(names(&running.deploy().unwrap()), ["db"]);
}

#[test]
fn a_link_out_of_the_directory_is_not_read() {
    let outside = Site::new(&[("package.json", PACKAGE)]);
    let mut site = Site::new(&[]);
    let [target, link] = [&outside, &site].map(|site| site.directory.path().join("package.json"));
    std::os::unix::fs::symlink(target, link).unwrap();
    assert_eq!(site.deploy().err().unwrap().kind, Kind::NotFound);
}

#[test]
fn a_path_of_the_tree_is_found_from_the_directory_that_is_deployed() {
    let directory = tempfile::tempdir().unwrap();
    let tree = DirectoryTree::new(&LOCAL, directory.path()).unwrap();
    let place = Place { tree, base: vec!["apps".to_owned(), "web".to_owned()] };
    let paths = ["", "apps/web", "apps/web/a", "apps/api"].map(|path| place.relative(path));
    assert_eq!(paths, ["../..", ".", "a", "../api"]);
}

#[test]
fn a_database_keeps_the_image_that_it_began_with() {
    let mut site = Site::new(&[("package.json", PACKAGE), ("Procfile", PROCFILE)]);
    site.deploy().unwrap();
    site.edit_record(|record| {
        let stored =
            record.proposed.database_images.insert("postgres".to_owned(), "postgres:18.0".to_owned());
        assert_eq!(stored.as_deref(), Some("postgres:18"));
    });
    for package in [PACKAGE, WITHOUT_DRIVER] {
        site.write("package.json", package);
        let image = site.deploy().unwrap().services["postgres"].spec.container.image.to_string();
        assert!(image.ends_with("postgres:18.0"), "{image}");
    }
}

#[test]
fn a_fixed_value_stays_text_and_an_app_without_a_domain_takes_any_host() {
    let mut site = Site::new(&[("package.json", WITHOUT_DRIVER), ("Procfile", PROCFILE)]);
    site.deploy().unwrap();
    let fixed = |text: &str| detect::Value::Fixed(text.to_owned());
    let cases = [
        ("HOSTS", detect::Value::OwnHosts, "*"),
        ("PRICE", fixed("$HOME 5$"), "$HOME 5$"),
        ("TEMPLATE", fixed("db://${DB_HOST}/a"), "db://${DB_HOST}/a"),
    ];
    site.edit_record(|record| {
        let app = &mut record.detection.as_mut().unwrap().proposal.app;
        for (name, value, _) in cases.clone() {
            app.variables.push(detect::Variable {
                name: name.to_owned(),
                value,
                reason: detect::Reason::Option,
            });
        }
    });
    let deployed = site.deploy().unwrap();
    for (name, _, expected) in cases {
        assert_eq!(deployed.services["worker"].spec.container.env[name], expected);
    }
}

#[test]
fn a_variable_that_the_app_needs_is_named_apart_from_the_message() {
    let code = "if (!process.env.MAPS_KEY) throw new Error()\napp.listen(process.env.PORT)";
    let mut site = Site::new(&[("package.json", WITHOUT_DRIVER), ("server.js", code)]);
    assert_eq!(site.deploy().err().unwrap().unset_variables.to_vec(), ["MAPS_KEY"]);
}

#[test]
fn data_that_is_not_kept_is_among_the_reasons() {
    let package = r#"{"dependencies": {"express": "5", "sqlite3": "5"}}"#;
    let deployed = Site::new(&[("package.json", package), ("Procfile", PROCFILE)]).deploy().unwrap();
    assert!(deployed.text.contains("not kept across deployments"), "{}", deployed.text);
}

#[test]
fn a_spring_apps_own_mysql_url_is_not_replaced() {
    let pom = "<artifactId>spring-boot-maven-plugin</artifactId><artifactId>mysql-connector-j</artifactId>";
    let mut site = Site::new(&[("pom.xml", pom), ("src/main/resources/application.properties", "")]);
    site.variables.insert("SPRING_DATASOURCE_URL".to_owned(), "jdbc:mysql://db.test/shop".to_owned());
    let deployed = site.deploy().unwrap();
    assert_eq!(names(&deployed), ["web"]);
    // The server passes the project's value only if the file has none.
    assert!(!deployed.services["web"].spec.container.env.contains_key("SPRING_DATASOURCE_URL"));
}
