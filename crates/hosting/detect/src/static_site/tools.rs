//! Facts about the tools that build static sites.

/// A tool that runs on Node.
pub(super) struct Tool {
    pub(super) name: &'static str,
    pub(super) dependency: &'static str,
    /// The build, if there is no `build` script.
    pub(super) build: &'static str,
    pub(super) environment: &'static [(&'static str, &'static str)],
    /// Its configuration files, without their extension.
    pub(super) configs: &'static [&'static str],
    pub(super) default_output: &'static str,
    pub(super) output: Place,
    /// The URL path that the site's links begin with.
    pub(super) base: Place,
    pub(super) is_single_page: bool,
    /// Whether it also builds libraries and other apps' assets, so that only an `index.html` shows a site.
    pub(super) is_bundler: bool,
}

/// Where a choice is written. The build command's flag wins over the configuration's setting.
pub(super) struct Place {
    pub(super) flag: Option<&'static str>,
    pub(super) setting: Option<&'static str>,
}

const fn flag(flag: &'static str) -> Place {
    Place { flag: Some(flag), setting: None }
}

const fn setting(setting: &'static str) -> Place {
    Place { flag: None, setting: Some(setting) }
}

const fn either(flag: &'static str, setting: &'static str) -> Place {
    Place { flag: Some(flag), setting: Some(setting) }
}

const fn generator(
    name: &'static str,
    dependency: &'static str,
    build: &'static str,
    output: &'static str,
) -> Tool {
    Tool {
        name,
        dependency,
        build,
        environment: &[],
        configs: &[],
        default_output: output,
        output: Place { flag: None, setting: None },
        base: Place { flag: None, setting: None },
        is_single_page: false,
        is_bundler: false,
    }
}

const fn single_page(
    name: &'static str,
    dependency: &'static str,
    build: &'static str,
    output: &'static str,
) -> Tool {
    Tool { is_single_page: true, ..generator(name, dependency, build, output) }
}

/// The bundlers come last, because the other tools contain them.
pub(super) const TOOLS: &[Tool] = &[
    Tool {
        configs: &[".eleventy", "eleventy.config"],
        output: either("--output", "dir.output"),
        base: either("--pathprefix", "pathPrefix"),
        ..generator("Eleventy", "@11ty/eleventy", "eleventy", "_site")
    },
    Tool {
        configs: &["docusaurus.config"],
        output: flag("--out-dir"),
        base: setting("baseUrl"),
        ..generator("Docusaurus", "@docusaurus/core", "docusaurus build", "build")
    },
    Tool {
        environment: &[("GATSBY_TELEMETRY_DISABLED", "1")],
        ..generator("Gatsby", "gatsby", "gatsby build", "public")
    },
    Tool {
        configs: &[".vitepress/config"],
        base: either("--base", "base"),
        ..generator("VitePress", "vitepress", "vitepress build", ".vitepress/dist")
    },
    generator("Hexo", "hexo", "hexo generate", "public"),
    Tool {
        // `homepage` in package.json would make the links point at another host's path.
        environment: &[("PUBLIC_URL", "/")],
        output: flag("BUILD_PATH"),
        ..single_page("Create React App", "react-scripts", "react-scripts build", "build")
    },
    Tool {
        configs: &["vue.config"],
        output: either("--dest", "outputDir"),
        base: setting("publicPath"),
        ..single_page("Vue CLI", "@vue/cli-service", "vue-cli-service build", "dist")
    },
    single_page("Ember", "ember-cli", "ember build --environment=production", "dist"),
    single_page("Quasar", "@quasar/app-vite", "quasar build", "dist/spa"),
    Tool {
        configs: &["rsbuild.config"],
        output: setting("output.distPath.root"),
        base: setting("server.base"),
        ..single_page("Rsbuild", "@rsbuild/core", "rsbuild build", "dist")
    },
    Tool {
        configs: &["vite.config"],
        output: either("--outDir", "build.outDir"),
        base: either("--base", "base"),
        is_bundler: true,
        ..single_page("Vite", "vite", "vite build", "dist")
    },
    Tool {
        output: flag("--dist-dir"),
        base: flag("--public-url"),
        is_bundler: true,
        ..single_page("Parcel", "parcel", "parcel build", "dist")
    },
    Tool {
        configs: &["webpack.prod", "webpack.config"],
        output: either("--output-path", "output.path"),
        ..single_page("webpack", "html-webpack-plugin", "webpack --mode production", "dist")
    },
];

/// Generators in other languages: the name, files that show it, and the command that builds its site.
pub(super) const OTHER_GENERATORS: &[(&str, &[&str], &str)] = &[
    ("Hugo", &["hugo.toml", "hugo.yaml", "config/_default/hugo.toml", "archetypes/default.md"], "hugo"),
    ("MkDocs", &["mkdocs.yml"], "mkdocs build"),
    ("mdBook", &["book.toml"], "mdbook build"),
];

/// Where a site without a build has its `index.html`.
pub(super) const PAGE_DIRECTORIES: &[&str] =
    &[".", "public", "site", "www", "html", "public_html", "dist", "build", "docs", "src"];

/// Beside one of these, an `index.html` is a page of a server, whose source must not be published.
pub(super) const SERVER_FILES: &[&str] = &[
    "index.php",
    "app.py",
    "main.py",
    "server.py",
    "app.rb",
    "server.js",
    "server.mjs",
    "server.ts",
    "main.go",
];

/// Where providers look for functions, which a static site's image would leave out.
pub(super) const FUNCTION_DIRECTORIES: &[(&str, &str)] =
    &[("vercel.json", "api"), ("netlify.toml", "netlify/functions"), ("wrangler.toml", "functions")];
