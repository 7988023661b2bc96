//! The stage that serves a site with the official nginx image, as an unprivileged user.

use super::Routing;
use crate::dockerfile::Dockerfile;
use crate::repo::join;
use crate::{Command, Stop};

pub(crate) const PORT: u16 = 8080;
const IMAGE: &str = "nginx:stable-alpine-slim";
const ROOT: &str = "/srv/site";

/// Only `/tmp` is writable. Redirects are relative, because nginx knows neither the public scheme nor the port. Browsers
/// revalidate every file, so that none keeps a page whose scripts the next deployment has removed.
const CONFIG: &str = r#"daemon off;
worker_processes 2;
pid /tmp/nginx.pid;
error_log stderr;
events {}
http {
  include /etc/nginx/mime.types;
  types { application/javascript mjs; application/manifest+json webmanifest; }
  default_type application/octet-stream;
  access_log off;
  client_body_temp_path /tmp/body;
  proxy_temp_path /tmp/proxy;
  fastcgi_temp_path /tmp/fastcgi;
  uwsgi_temp_path /tmp/uwsgi;
  scgi_temp_path /tmp/scgi;
  sendfile on;
  gzip on;
  gzip_vary on;
  gzip_types text/css text/plain text/xml application/javascript application/json image/svg+xml;
  server_tokens off;
  absolute_redirect off;
  server {
    listen {port};
    root {root};
    disable_symlinks on;
    add_header Cache-Control no-cache;
    location ~ (/\.(?!well-known/)|\.env$) { return 404; }
    location ~ /(_astro|_next/static|_app/immutable)/ { add_header Cache-Control "max-age=31536000, immutable"; }
{routes}  }
}
"#;

const PAGES: &str = r"    error_page 403 404 =404 {base}/404.html;
    location / { try_files $uri $uri.html $uri/ =404; }
";

/// A missing script or image is not found, because a browser would take the page for it.
const SINGLE_PAGE: &str = r"    location ~* \.(m?js|css|map|wasm|png|jpe?g|gif|svg|webp|avif|ico|woff2?)$ { }
    location / { try_files $uri $uri.html $uri/index.html {base}/{page} =404; }
";

const REDIRECT_TO_BASE: &str = "    location = / { return 302 {base}/; }\n";

pub(super) fn command() -> Command {
    Command::new(["nginx", "-e", "stderr"])
}

/// Starts the stage, and returns the directory that the site's files belong in.
pub(super) fn stage(
    dockerfile: &mut Dockerfile,
    base: Option<&str>,
    routing: &Routing,
) -> Result<String, Stop> {
    // A relative base works at any path, and an absolute URL names another host.
    let base = base.filter(|base| !base.starts_with('.') && !base.contains("//"));
    let base = url_path(base.unwrap_or_default())?;
    let mut routes = match routing {
        Routing::Pages => PAGES.to_owned(),
        Routing::SinglePage(page) => SINGLE_PAGE.replace("/{page}", &url_path(page)?),
    };
    if !base.is_empty() {
        routes.push_str(REDIRECT_TO_BASE);
    }
    let config = CONFIG
        .replace("{port}", &PORT.to_string())
        .replace("{root}", ROOT)
        .replace("{routes}", &routes.replace("{base}", &base));
    dockerfile.stage(IMAGE, "site").write_file("/etc/nginx/nginx.conf", &config);
    // SIGTERM would cut off the responses in progress.
    dockerfile.stop_signal("SIGQUIT");
    Ok(format!("{ROOT}{base}"))
}

/// A path with a leading slash and no trailing one, which means nothing else to nginx. The root is empty.
fn url_path(text: &str) -> Result<String, Stop> {
    let is_plain = |character: char| character.is_ascii_alphanumeric() || "/._-~@".contains(character);
    match join("", text.trim_start_matches('/')) {
        Some(path) if path.is_empty() => Ok(path),
        Some(path) if path.chars().all(is_plain) => Ok(format!("/{path}")),
        _ => Err(Stop::Missing {
            what: format!("the site's configuration has the URL path {text:?}, which cannot be served"),
            fix: "use letters, digits and /._-~@ only".to_owned(),
        }),
    }
}
