//! What the apps of JavaScript frameworks have in common, whether their build writes a server or a static site.

#[cfg(test)]
pub(crate) mod testing;

use crate::dockerfile::is_public;
use crate::js_config::Config;
use crate::node::Project;
use crate::plan::Plan;
use crate::repo::{Repo, join};
use crate::{Command, Process, Reason, Stop, command, procfile};

/// The port of every server that a framework writes.
pub(crate) const PORT: u16 = 3000;
/// Programs that run the file that they are given.
const RUNNERS: &[&str] = &["node", "tsx", "ts-node", "bun", "nodemon"];
const PACKAGE_MANAGERS: &[&str] = &["npm", "pnpm", "yarn", "bun"];
/// Settings of build tools that belong in a committed `.env`.
const BUILD_SETTINGS: &[&str] =
    &["NODE_PATH", "SASS_PATH", "SKIP_PREFLIGHT_CHECK", "GENERATE_SOURCEMAP", "BROWSER", "PORT"];

/// Adapters and plugins that build for one provider's runtime, with the provider.
const PROVIDER_ADAPTERS: &[(&str, &str)] = &[
    ("@sveltejs/adapter-vercel", "Vercel"),
    ("@sveltejs/adapter-cloudflare", "Cloudflare"),
    ("@sveltejs/adapter-cloudflare-workers", "Cloudflare"),
    ("@sveltejs/adapter-netlify", "Netlify"),
    ("@astrojs/vercel", "Vercel"),
    ("@astrojs/cloudflare", "Cloudflare"),
    ("@astrojs/netlify", "Netlify"),
    ("@deno/astro-adapter", "Deno"),
    ("@vercel/react-router", "Vercel"),
    ("@vercel/remix", "Vercel"),
    ("@react-router/cloudflare", "Cloudflare"),
    ("@remix-run/cloudflare", "Cloudflare"),
    ("@netlify/remix-adapter", "Netlify"),
    ("@netlify/vite-plugin-react-router", "Netlify"),
    ("@netlify/vite-plugin-tanstack-start", "Netlify"),
    ("@cloudflare/vite-plugin", "Cloudflare"),
    ("@shopify/mini-oxygen", "Shopify"),
];

/// Stops at a provider's adapter that the configuration imports.
pub(crate) fn refuse_provider_adapter(config: &Config, fix: &str) -> Result<(), Stop> {
    match PROVIDER_ADAPTERS.iter().find(|(adapter, _)| config.imports(adapter)) {
        Some((adapter, provider)) => Err(Stop::Missing {
            what: format!("{} uses {adapter}, which builds for {provider} only", config.file),
            fix: fix.to_owned(),
        }),
        None => Ok(()),
    }
}

/// Such as "Next.js 15".
pub(crate) fn title(project: &Project, name: &str, dependency: &str) -> String {
    match project.package.major(dependency) {
        Some(major) if major > 0 => format!("{name} {major}"),
        _ => name.to_owned(),
    }
}

/// The words of the build command.
pub(crate) struct BuildLine(Vec<String>);

impl BuildLine {
    pub(crate) fn read(repo: &Repo<'_>, project: &Project) -> Self {
        let line = repo.options.build_command.as_deref().or(project.package.script("build"));
        Self(shlex::split(line.unwrap_or_default()).unwrap_or_default())
    }

    /// Whether it has two words in a row, such as `nuxt generate`.
    pub(crate) fn runs(&self, program: &str, subcommand: &str) -> bool {
        self.0.windows(2).any(|words| words[0] == program && words[1] == subcommand)
    }

    /// The value of a flag, after a space or `=`.
    pub(crate) fn flag(&self, name: &str) -> Option<String> {
        self.0.iter().enumerate().find_map(|(index, word)| match word.strip_prefix(name)? {
            "" => self.0.get(index + 1).cloned(),
            rest => rest.strip_prefix('=').map(str::to_owned),
        })
    }
}

/// Whether a Procfile's line only calls a script of `package.json`, such as `npm start`.
fn calls_start_script(line: &str) -> bool {
    let mut words = line.split_whitespace().filter(|word| *word != "run");
    words.next().is_some_and(|program| PACKAGE_MANAGERS.contains(&program))
        && words.next() == Some("start")
        && command::steps(line).is_some_and(|steps| steps.len() == 1)
}

/// Whether the app starts from a server of its own, such as Express, and not from the one that the framework writes,
/// whose path begins with `generated`. It is then built like any Node server.
pub(crate) fn has_own_server(repo: &Repo<'_>, project: &Project, generated: &str) -> Result<bool, Stop> {
    let web = procfile::read(repo)?.web.filter(|line| !calls_start_script(line));
    let line = web.as_deref().or(project.package.script("start")).unwrap_or_default();
    let last_step = command::steps(line).and_then(|steps| steps.last().copied()).unwrap_or(line);
    let arguments = last_step.split_whitespace().skip_while(|word| !RUNNERS.contains(word)).skip(1);
    // Earlier arguments are options, and modules to load first.
    let entry = arguments.filter(|word| !word.starts_with('-')).last().and_then(|word| join("", word));
    let Some(entry) = entry else { return Ok(false) };
    if generated.starts_with(&format!("{entry}/")) || entry.starts_with(generated) {
        return Ok(false);
    }
    // A file that does not listen only wraps the framework's own command.
    let mut sources =
        ["", ".js", "/index.js"].iter().filter_map(|suffix| repo.source(&format!("{entry}{suffix}")));
    Ok(project.has_server_dependency() || sources.any(|source| source.contains(".listen(")))
}

/// Whether a process other than the framework's server runs from the image, and so needs the app's packages.
pub(crate) fn runs_other_processes(repo: &Repo<'_>, project: &Project) -> Result<bool, Stop> {
    let procfile = procfile::read(repo)?;
    let has_declared = procfile.release.is_some() || !procfile.workers.is_empty();
    Ok(has_declared || repo.options.start_command.is_some() || project.migration(repo).is_some())
}

/// Completes the plan of a server that a framework writes.
pub(crate) fn add_server(
    repo: &Repo<'_>,
    project: &Project,
    plan: &mut Plan,
    framework: &str,
    command: Command,
) -> Result<(), Stop> {
    plan.app.web = Some(Process { command, reason: Reason::Framework(framework.to_owned()) });
    // A Procfile's `web` that starts anything else is an app with its own server.
    plan.is_web_final = true;
    keep_public_env(repo, project, plan);
    project.add_data(repo, plan)
}

/// These tools read defaults from `.env`, which is then committed. It joins the build if it holds no secret.
pub(crate) fn keep_public_env(repo: &Repo<'_>, project: &Project, plan: &mut Plan) {
    let Some(text) = repo.source(".env") else { return };
    let ignored = repo.source(".gitignore").unwrap_or_default();
    // One that Git ignores has a developer's own values.
    if ignored.lines().any(|line| matches!(line.trim().trim_matches(['*', '/']), ".env")) {
        return;
    }
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let mut names = lines.map(|line| line.split('=').next().unwrap_or(line).trim());
    if names.all(|name| is_public(name) || BUILD_SETTINGS.contains(&name)) {
        plan.ignore.extend(join(&project.member, ".env").map(|path| format!("!{path}")));
    }
}
