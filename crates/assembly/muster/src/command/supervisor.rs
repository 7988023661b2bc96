//! `muster supervisor`: runs, checks or installs the supervisor.

use ::supervisor::install::Install;
use ::supervisor::settings::Settings;
use cli_base::args::Global;
use cli_base::failure::{Failure, Kind};
use cli_base::output;

use crate::cli::supervisor::{InstallArgs, SupervisorArgs, SupervisorVerb};
use crate::cli::uninstall::Role;
use crate::logging::{self, LogFormat};

pub(crate) fn supervisor(args: SupervisorArgs, global: &Global) -> Result<(), Failure> {
    match args.verb {
        Some(SupervisorVerb::Install(args)) => return install(args),
        Some(SupervisorVerb::Uninstall(args)) => return super::uninstall(Role::Supervisor(args)),
        None => {}
    }
    crate::huge_pages::reexec_without_thp();
    let settings = Settings::load(&args.config.unwrap_or_default());
    let mut settings = settings.map_err(|reason| Failure::new(Kind::Content, reason))?;
    settings.run_as = args.user.or(settings.run_as);
    if args.check {
        settings.warnings.iter().for_each(|warning| output::warning(warning));
        let line = |(label, value): &(&str, String)| output::line(&format!("{label:<14}{value}"));
        return settings.summary().iter().try_for_each(line);
    }
    let format = if settings.json_logs { LogFormat::Json } else { LogFormat::Text };
    logging::start(format, global.debug || settings.debug_logs);
    settings.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    ::supervisor::run(settings).map_err(|reason| Failure::new(Kind::Failed, reason))
}

fn install(args: InstallArgs) -> Result<(), Failure> {
    let ca_pem = match &args.ca_file {
        Some(path) => {
            let bytes =
                std::fs::read(path).map_err(|error| Failure::of(&error).at(&path.display().to_string()))?;
            Some(model::text::decode_pem(&bytes))
        }
        // The install script passes the server's CA this way.
        None => std::env::var("MUSTER_CA_PEM")
            .ok()
            .map(|pem| model::text::pem(&pem))
            .filter(|pem| !pem.is_empty()),
    };
    let install = Install {
        server: args.server,
        token: model::text::trim(&std::env::var("OPAMP_TOKEN").unwrap_or_default()).to_owned(),
        ca_pem,
        executable: args.executable,
        accept_remote_config: args.accept_remote_config,
        allow_samples: args.allow_samples,
        allow_paths: args.allow_path,
        package_keys: args.package_key,
        force: args.force,
        root: args.root,
    };
    let messages = install.run().map_err(|reason| Failure::new(Kind::Failed, reason))?;
    messages.iter().try_for_each(|line| output::line(line))
}
