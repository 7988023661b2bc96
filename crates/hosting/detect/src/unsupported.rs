//! Stacks that are recognised, but need a Dockerfile of their own. Their repositories often have a `package.json` or an
//! `index.html`, and building only that would serve assets or source code in place of the app.

use crate::Stop;
use crate::plan::Plan;
use crate::repo::Repo;

struct Unsupported {
    stack: &'static str,
    /// Any of these files marks it. `*` stands for the beginning of a name in the app's directory.
    markers: &'static [&'static str],
    /// Whether apps of other stacks have such a file too, for their tools.
    may_be_incidental: bool,
    fix: &'static str,
}

const PHP_FIX: &str = "start one from the official php:apache image, as https://hub.docker.com/_/php shows";
const RUBY_FIX: &str = "start one from the official ruby image, as https://hub.docker.com/_/ruby shows";
const DOTNET_FIX: &str =
    "start one from the official mcr.microsoft.com/dotnet/sdk and mcr.microsoft.com/dotnet/aspnet images";

/// Frameworks come before their languages.
const STACKS: &[Unsupported] = &[
    Unsupported {
        stack: "Laravel",
        markers: &["artisan"],
        may_be_incidental: false,
        fix: "run `composer require --dev fly-apps/dockerfile-laravel` and `vendor/bin/dockerfile-laravel generate`",
    },
    Unsupported {
        stack: "Symfony",
        markers: &["symfony.lock"],
        may_be_incidental: false,
        fix: "take the one of Symfony Docker, as https://symfony.com/doc/current/setup/docker.html shows",
    },
    Unsupported {
        stack: "PHP",
        markers: &["index.php", "public/index.php", "web/index.php", "public_html/index.php"],
        may_be_incidental: false,
        fix: PHP_FIX,
    },
    Unsupported {
        stack: "Rails",
        markers: &["bin/rails", "config/application.rb"],
        may_be_incidental: false,
        fix: "run `bundle add dockerfile-rails --group development` and `bin/rails generate dockerfile`",
    },
    Unsupported { stack: "Ruby", markers: &["config.ru"], may_be_incidental: false, fix: RUBY_FIX },
    Unsupported {
        stack: "Elixir",
        markers: &["mix.exs"],
        may_be_incidental: false,
        fix: "for Phoenix, run `mix phx.gen.release --docker`",
    },
    Unsupported {
        stack: ".NET",
        markers: &["*.csproj", "*.fsproj", "*.sln", "*.slnx"],
        may_be_incidental: false,
        fix: DOTNET_FIX,
    },
    Unsupported { stack: "PHP", markers: &["composer.json"], may_be_incidental: true, fix: PHP_FIX },
    Unsupported { stack: "Ruby", markers: &["Gemfile"], may_be_incidental: true, fix: RUBY_FIX },
];

/// Files of the stacks that can be built.
const SUPPORTED: &[&str] = &[
    "package.json",
    "index.html",
    "pyproject.toml",
    "requirements.txt",
    "Pipfile",
    "go.mod",
    "pom.xml",
    "build.gradle",
    "build.gradle.kts",
    "Cargo.toml",
];

pub(crate) fn detect(repo: &Repo<'_>) -> Result<Option<Plan>, Stop> {
    let has_supported = repo.first(SUPPORTED).is_some();
    for stack in STACKS.iter().filter(|stack| !(stack.may_be_incidental && has_supported)) {
        if let Some(file) = stack.markers.iter().find_map(|marker| find(repo, marker)) {
            return Err(Stop::Unsupported { stack: stack.stack, file: repo.path(&file), fix: stack.fix });
        }
    }
    Ok(None)
}

fn find(repo: &Repo<'_>, marker: &str) -> Option<String> {
    match marker.strip_prefix('*') {
        Some(ending) => repo.find("", 0, |name| name.ends_with(ending)).into_iter().next(),
        None => repo.has(marker).then(|| marker.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use crate::Stop;
    use crate::testing::try_detect;

    const ASSETS: &str = r#"{"scripts": {"build": "vite build"}, "devDependencies": {"vite": "7"}}"#;

    fn stack(names: &[&str]) -> Option<&'static str> {
        let text = |name: &str| if name == "package.json" { ASSETS } else { "" };
        let files: Vec<_> = names.iter().map(|name| (*name, text(name))).collect();
        match try_detect(&files) {
            Err(Stop::Unsupported { stack, .. }) => Some(stack),
            _ => None,
        }
    }

    #[test]
    fn names_the_stack_even_beside_a_package_json() {
        let cases: &[(&[&str], &str)] = &[
            (&["artisan", "composer.json", "public/index.php", "package.json"], "Laravel"),
            (&["symfony.lock", "public/index.php", "package.json"], "Symfony"),
            (&["index.php", "index.html"], "PHP"),
            (&["composer.json"], "PHP"),
            (&["Gemfile", "config.ru", "bin/rails", "package.json"], "Rails"),
            (&["Gemfile", "config.ru", "package.json"], "Ruby"),
            (&["mix.exs", "assets/package.json"], "Elixir"),
            (&["Shop.csproj", "package.json"], ".NET"),
        ];
        for (names, expected) in cases {
            assert_eq!(stack(names), Some(*expected), "{names:?}");
        }
    }

    #[test]
    fn a_gemfile_for_tools_stops_nothing() {
        assert_eq!(stack(&["Gemfile", "package.json", "index.html"]), None);
    }
}
