//! Spring Boot, and other Maven or Gradle projects whose Procfile says how to start them.

mod settings;

use crate::command::quote;
use crate::dockerfile::{APP, Dockerfile};
use crate::hints::version_numbers;
use crate::plan::Plan;
use crate::repo::{Repo, join, split};
use crate::version::{Runtime, Stated};
use crate::{Command, Process, Reason, Stop, procfile};

const JAVA: Runtime = Runtime { key: "java", name: "Java", versions: &["21", "25", "17", "11", "8"] };
const PORT: u16 = 8080;
const MAVEN_FILE: &str = "pom.xml";
const GRADLE_FILES: &[&str] = &["build.gradle", "build.gradle.kts"];
const GRADLE_WRAPPER: &str = "gradle/wrapper/gradle-wrapper.jar";
const BOOT_PLUGINS: &[&str] = &[
    "spring-boot-maven-plugin",
    "org.springframework.boot\"",
    "org.springframework.boot'",
    "plugins.spring.boot",
];
/// What precedes the version of Java on a line of a build file.
const VERSION_SETTINGS: &[&str] = &[
    "java.runtime.version",
    "<java.version>",
    "<maven.compiler.release>",
    "<maven.compiler.target>",
    "JavaLanguageVersion.of",
    "jvmToolchain",
    "sourceCompatibility",
];
const JAR: &str = "/app/app.jar";

/// The module that makes the executable jar.
struct Boot {
    directory: String,
    /// The text of its build file.
    build: String,
}

pub(crate) fn detect(repo: &Repo<'_>) -> Result<Option<Plan>, Stop> {
    let Some(file) = repo.first(&[MAVEN_FILE]).or_else(|| repo.first(GRADLE_FILES)) else { return Ok(None) };
    let boot = boot_module(repo, file)?;
    let start = repo.options.start_command.clone().or(procfile::read(repo)?.web);
    // The image has neither Maven nor Gradle.
    let start = start.filter(|line| !line.contains("mvn") && !line.contains("gradle"));
    if boot.is_none()
        && repo.has("package.json")
        && !start.as_ref().is_some_and(|line| line.contains("java "))
    {
        return Ok(None);
    }
    let version = java_version(repo, file)?;
    let title = if boot.is_some() { "Spring Boot on " } else { "" };
    let summary = format!("{title}Java {version}, from {}", repo.path(file));
    let mut plan = Plan::new(repo, summary, Dockerfile::default(), PORT);
    plan.ignore.extend(["target", "build", ".gradle"].map(str::to_owned));
    plan.writable.push(APP.to_owned());
    plan.without_web = Stop::NoStartCommand { fix: "add Spring Boot's build plugin" };

    let dockerfile = &mut plan.dockerfile;
    let output = compile(repo, file, &version, boot.is_some(), dockerfile);
    let jar_of = boot.as_ref().filter(|_| start.is_none());
    if let Some(boot) = jar_of {
        let directory = quote(&format!("./{}", join(&boot.directory, output).unwrap_or_default()));
        let script = format!("cp \"$(ls -S {directory}/*.[jw]ar | head -n 1)\" {JAR}");
        dockerfile.comment("The executable jar is the largest.").run(&Command::shell(&script));
    }
    dockerfile.stage(&format!("eclipse-temurin:{version}-jre"), "app").workdir(APP);
    let files = if jar_of.is_some() { JAR } else { APP };
    dockerfile.copy_from("compile", files, files);
    if jar_of.is_some() {
        let reason = Reason::file(repo.path(file));
        plan.app.web = Some(Process { command: Command::new(["java", "-jar", JAR]), reason });
        plan.is_web_final = true;
    }
    if let Some(boot) = &boot {
        settings::apply(repo, boot, &mut plan)?;
    }
    plan.versions.insert(JAVA.key.to_owned(), version);
    Ok(Some(plan))
}

fn boot_module(repo: &Repo<'_>, file: &str) -> Result<Option<Boot>, Stop> {
    let is_build_file =
        |name: &str| if file == MAVEN_FILE { name == file } else { GRADLE_FILES.contains(&name) };
    let mut modules = Vec::new();
    for path in repo.find("", 2, is_build_file) {
        let build = repo.text(&path)?.unwrap_or_default();
        let directory = split(&path).0.to_owned();
        let has_sources = join(&directory, "src/main").is_some_and(|main| repo.has_directory(&main));
        if has_sources && BOOT_PLUGINS.iter().any(|plugin| build.contains(plugin)) {
            modules.push(Boot { directory, build });
        }
    }
    if modules.len() > 1 && repo.options.start_command.is_none() && procfile::read(repo)?.web.is_none() {
        let names: Vec<&str> = modules.iter().map(|module| module.directory.as_str()).collect();
        return Err(Stop::Missing {
            what: format!("{} has several Spring Boot apps ({})", repo.path(file), names.join(", ")),
            fix: "give `java -jar` with the jar of one as the start command".to_owned(),
        });
    }
    Ok(modules.into_iter().next())
}

/// The oldest long-term release that is new enough, because build plugins often fail on newer ones.
fn java_version(repo: &Repo<'_>, build_file: &str) -> Result<String, Stop> {
    let mut stated = None;
    for file in ["system.properties", build_file] {
        let text = repo.text(file)?.unwrap_or_default();
        let mut values =
            VERSION_SETTINGS.iter().filter_map(|setting| text.split_once(setting)?.1.lines().next());
        if let Some(release) = values.find_map(release) {
            stated.get_or_insert(Stated { file: repo.path(file), range: release.to_string() });
        }
    }
    JAVA.choose(repo.options, stated.as_ref(), |range, version| {
        let wanted = version_numbers(range);
        let releases = JAVA.versions.iter().map(|release| version_numbers(release));
        releases.filter(|release| *release >= wanted).min() == Some(version_numbers(version))
    })
}

/// The release in text such as `=17`, `1.8</java.version>` or `JavaVersion.VERSION_1_8`.
fn release(text: &str) -> Option<u32> {
    text.split(|c: char| !c.is_ascii_digit())
        .filter_map(|number| number.parse().ok())
        .find(|number| *number > 1)
}

/// Writes the stage that builds the project, and returns the directory of a module's jars. The caches keep the
/// dependencies: neither tool can download all of them without the sources.
fn compile(
    repo: &Repo<'_>,
    file: &str,
    java: &str,
    is_boot: bool,
    dockerfile: &mut Dockerfile,
) -> &'static str {
    let task = if is_boot { "bootJar" } else { "assemble" };
    let has_stage = repo
        .source(file)
        .is_some_and(|text| ["task stage", "\"stage\""].iter().any(|task| text.contains(task)));
    let gradle =
        ["--no-daemon", "--gradle-user-home", "/root/.gradle", if has_stage { "stage" } else { task }];
    let (image, cache, build, output) = if file == MAVEN_FILE {
        // The build context has no Git directory.
        let maven =
            ["mvn", "--batch-mode", "-Dmaven.test.skip=true", "-Dmaven.gitcommitid.skip=true", "package"];
        (format!("maven:3-eclipse-temurin-{java}"), "/root/.m2", Command::new(maven), "target")
    } else if repo.has(GRADLE_WRAPPER) {
        // The wrapper's script often has CRLF line ends, or is not executable.
        let wrapper = ["java", "-cp", GRADLE_WRAPPER, "org.gradle.wrapper.GradleWrapperMain"];
        let build = Command::new(wrapper.into_iter().chain(gradle));
        (format!("eclipse-temurin:{java}-jdk"), "/root/.gradle", build, "build/libs")
    } else {
        let build = Command::new(["gradle"].into_iter().chain(gradle));
        (format!("gradle:jdk{java}"), "/root/.gradle", build, "build/libs")
    };
    let build = repo.options.build_command.as_deref().map_or(build, Command::parse);
    dockerfile.stage(&image, "compile").workdir(APP).copy(&["."], ".").run_cached(&[cache], &build);
    output
}

#[cfg(test)]
mod tests {
    use crate::testing::{propose, try_detect, web};
    use crate::{DatabaseValue, Stop, Value};

    const POM: &str = "<java.version>17</java.version><artifactId>spring-boot-maven-plugin</artifactId>";
    const SETTINGS: &str = "src/main/resources/application.properties";

    #[test]
    fn chooses_the_tool_and_the_release() {
        let gradle = "id 'org.springframework.boot'\nlanguageVersion = JavaLanguageVersion.of(22)";
        let old = "id(\"org.springframework.boot\")\nsourceCompatibility = JavaVersion.VERSION_1_8";
        let cases: &[(&[(&str, &str)], &str)] = &[
            (&[("pom.xml", POM), (SETTINGS, "")], "maven:3-eclipse-temurin-17"),
            (
                &[("build.gradle", gradle), (super::GRADLE_WRAPPER, ""), (SETTINGS, "")],
                "eclipse-temurin:25-jdk",
            ),
            (&[("build.gradle.kts", old), (SETTINGS, "")], "gradle:jdk8"),
        ];
        for (files, image) in cases {
            let proposal = propose(files);
            assert!(proposal.dockerfile.starts_with(&format!("FROM {image} ")), "{}", proposal.dockerfile);
            assert_eq!(web(&proposal), "java -jar /app/app.jar");
        }
    }

    #[test]
    fn connects_the_database_and_activates_its_profile() {
        let pom = format!("{POM}<artifactId>h2</artifactId><artifactId>postgresql</artifactId>");
        let profile =
            ("src/main/resources/application-postgres.properties", "a=${DB_USER:me}\nb=${MAPS_KEY}");
        let app = propose(&[("pom.xml", &pom), (SETTINGS, ""), profile]).app;
        assert_eq!(app.databases[0].variables["SPRING_DATASOURCE_URL"], DatabaseValue::JdbcUrl);
        assert_eq!(app.databases[0].variables["DB_USER"], DatabaseValue::User);
        let variables: Vec<_> = app.variables.iter().map(|it| (it.name.as_str(), it.value.clone())).collect();
        let profile = Value::Fixed("postgres".to_owned());
        assert_eq!(variables, [("SPRING_PROFILES_ACTIVE", profile), ("MAPS_KEY", Value::Needed)]);
    }

    #[test]
    fn tells_hibernate_that_mysqls_driver_reaches_mariadb() {
        let dialect = Value::Fixed("org.hibernate.dialect.MariaDBDialect".to_owned());
        for (driver, expected) in [("mysql-connector-j", Some(&dialect)), ("mariadb-java-client", None)] {
            let pom = format!("{POM}<artifactId>spring-boot-starter-data-jpa</artifactId>{driver}");
            let app = propose(&[("pom.xml", &pom), (SETTINGS, "")]).app;
            let found = app.variables.iter().find(|it| it.name == "SPRING_JPA_DATABASE_PLATFORM");
            assert_eq!(found.map(|it| &it.value), expected, "{driver}");
        }
    }

    #[test]
    fn says_that_a_database_in_memory_is_not_kept() {
        for (scope, settings, is_lost) in [
            ("runtime", "", true),
            ("test", "", false),
            ("runtime", "spring.datasource.url=jdbc:h2:file:./data/shop", false),
        ] {
            let pom = format!("{POM}<groupId>com.h2database</groupId><scope>{scope}</scope></dependency>");
            let app = propose(&[("pom.xml", &pom), (SETTINGS, settings)]).app;
            assert_eq!(app.unkept_data.is_some(), is_lost, "{scope} {settings}");
        }
    }

    #[test]
    fn a_plain_project_needs_a_procfile() {
        let pom = ("pom.xml", "<project/>");
        assert!(matches!(try_detect(&[pom]), Err(Stop::NoStartCommand { .. })));
        let proposal = propose(&[pom, ("Procfile", "web: java -jar target/shop.jar")]);
        assert_eq!(web(&proposal), "java -jar target/shop.jar");
        assert!(proposal.dockerfile.contains("COPY --from=compile --chown=1000:1000 /app /app\n"));
    }
}
