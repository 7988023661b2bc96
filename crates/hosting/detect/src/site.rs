//! The image of a static site: its files behind nginx, and nothing else of the repository.

mod nginx;

use crate::dockerfile::Dockerfile;
use crate::node::Project;
use crate::plan::Plan;
use crate::repo::{Repo, join};
use crate::{Command, Process, Reason, Stop, js_app, procfile};

pub(crate) use nginx::PORT;

/// Where the build stage leaves the site.
const COLLECTED: &str = "/site";
/// Tried last if the configuration computes its output directory.
pub(crate) const USUAL_OUTPUTS: &[&str] = &["dist", "build", "out", "_site"];
/// Copies the first directory that has a page named like `$1`, at most `$2` levels down.
const COLLECT: &str = "page=$1 depth=$2; shift 2; for directory; do \
    if find \"$directory/\" -maxdepth \"$depth\" -name \"$page\" 2>/dev/null | grep -q .; \
    then exec cp -R \"$directory/.\" /site; fi; done; \
    echo \"the build wrote no $page into: $*\" >&2; exit 1";
/// For a site that is the package's whole directory. Its pages may link to files of installed packages.
const TRIM: &str = "find /site -name '.*' ! -name .well-known -prune -exec rm -rf {} + \
    && { grep -qs node_modules/ /site/*.html || rm -rf /site/node_modules; }";
/// Files beside the pages in a repository's root that are not for visitors.
const PRIVATE_FILES: &[&str] =
    &["Dockerfile*", "*compose*.y*ml", "muster*.yaml", "Procfile", "*.pem", "*.key", "*.env"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Routing {
    /// Each page is a file, and any other path is not found.
    Pages,
    /// The browser routes, so any other path gets this page.
    SinglePage(String),
}

impl Routing {
    pub(crate) fn single_page() -> Self {
        Self::SinglePage("index.html".to_owned())
    }
}

/// A site that a Node package builds.
pub(crate) struct Site {
    pub(crate) title: String,
    /// The build, if there is no `build` script.
    pub(crate) build: Option<Command>,
    /// Variables of the build.
    pub(crate) environment: &'static [(&'static str, &'static str)],
    /// Where the build may write the site, from the package's directory.
    pub(crate) outputs: Vec<String>,
    /// The URL path that the site's links begin with, as its configuration writes it.
    pub(crate) base: Option<String>,
    pub(crate) routing: Routing,
}

impl Site {
    pub(crate) fn new(title: String, build: &str, output: String, routing: Routing) -> Self {
        let build = Some(Command::parse(build));
        Self { title, build, environment: &[], outputs: vec![output], base: None, routing }
    }

    pub(crate) fn plan(&self, repo: &Repo<'_>, project: &Project) -> Result<Plan, Stop> {
        let mut dockerfile = project.install(repo)?;
        for (name, value) in self.environment {
            dockerfile.env(name, value);
        }
        project.build(repo, &mut dockerfile, &[], self.build.clone());
        dockerfile.run(&self.collect(project));
        let may_be_whole = self.outputs.iter().any(|output| output == ".");
        if may_be_whole {
            dockerfile.run(&Command::shell(TRIM));
        }
        let root = nginx::stage(&mut dockerfile, self.base.as_deref(), &self.routing)?;
        dockerfile.copy_from("build", COLLECTED, &root);

        let mut plan = project.plan(repo, &self.title, dockerfile, PORT);
        if may_be_whole {
            plan.ignore.extend(PRIVATE_FILES.iter().filter_map(|pattern| join(&project.member, pattern)));
        }
        js_app::keep_public_env(repo, project, &mut plan);
        serve(repo, plan)
    }

    /// Fails the build if it wrote no site, which nginx would answer with 404 for every path.
    fn collect(&self, project: &Project) -> Command {
        let (page, depth) = match &self.routing {
            Routing::SinglePage(page) => (page.as_str(), "1"),
            Routing::Pages if self.outputs.len() > 1 => ("index.html", "1"),
            // A site in several languages may have no page at its root.
            Routing::Pages => ("*.html", "3"),
        };
        let mut command = Command::new(["sh", "-c", COLLECT, "sh", page, depth]);
        let inside = self.outputs.iter().filter(|output| join(&project.member, output).is_some());
        command.0.extend(inside.map(|output| format!("./{}", output.trim_start_matches("./"))));
        command
    }
}

/// The plan of a site that needs no build.
pub(crate) fn plain(repo: &Repo<'_>, directory: &str) -> Result<Plan, Stop> {
    let mut dockerfile = Dockerfile::default();
    let root = nginx::stage(&mut dockerfile, None, &Routing::Pages)?;
    dockerfile.copy(&[directory], &root);
    let summary = format!("Static site, from {}", repo.path(&format!("{directory}/index.html")));
    let mut plan = Plan::new(repo, summary, dockerfile, PORT);
    plan.ignore.extend(["**/.*", "!**/.well-known"].map(str::to_owned));
    plan.ignore.extend(PRIVATE_FILES.iter().map(|pattern| (*pattern).to_owned()));
    serve(repo, plan)
}

fn serve(repo: &Repo<'_>, mut plan: Plan) -> Result<Plan, Stop> {
    let procfile = procfile::read(repo)?;
    if procfile.release.is_some() || !procfile.workers.is_empty() {
        return Err(Stop::Missing {
            what: format!("{} has processes that a static site's image cannot run", repo.path("Procfile")),
            fix: "remove them, or add a Dockerfile".to_owned(),
        });
    }
    if repo.options.start_command.is_some() {
        return Err(Stop::Missing {
            what: "this is a static site, which nginx serves".to_owned(),
            fix: "leave out the start command, or add a Dockerfile".to_owned(),
        });
    }
    let reason = Reason::Framework("a static site".to_owned());
    plan.app.web = Some(Process { command: nginx::command(), reason });
    plan.is_web_final = true;
    Ok(plan)
}
