//! Follows a repository's redirect within its server. Git can only follow every redirect or none, and would send the
//! token along, so it follows none and the target is read from its trace of HTTP headers.

/// What Git appends to a repository's URL in its first request.
const DISCOVERY_PATH: &str = "/info/refs";

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Redirect {
    /// The repository's new URL.
    SameServer(String),
    /// Another scheme, host or port, or a page such as a login form.
    Elsewhere,
}

/// The redirect in the output of `GIT_TRACE_CURL`, for a request to the repository at `url`.
pub(super) fn find(trace: &str, url: &str) -> Option<Redirect> {
    let mut headers = trace.lines().filter_map(|line| line.split_once("<= Recv header: ")?.1.split_once(':'));
    let (_, location) = headers.find(|(name, _)| name.eq_ignore_ascii_case("location"))?;
    Some(on_same_server(url, location.trim()).map_or(Redirect::Elsewhere, Redirect::SameServer))
}

fn on_same_server(url: &str, location: &str) -> Option<String> {
    let url = url::Url::parse(url).ok()?;
    let target = url.join(location).ok().filter(|target| target.origin() == url.origin())?;
    Some(url.origin().ascii_serialization() + target.path().strip_suffix(DISCOVERY_PATH)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn redirect_to(repository: &str) -> Option<Redirect> {
        let header = format!("location: {repository}/info/refs?service=git-upload-pack");
        find(&format!("12:00:00.1 http.c:684  <= Recv header: {header}\n"), "https://git.test/team/app")
    }

    #[test]
    fn only_a_redirect_within_the_server_is_followed() {
        for same in ["https://git.test/team/app.git", "/team/app.git"] {
            assert_eq!(
                redirect_to(same),
                Some(Redirect::SameServer("https://git.test/team/app.git".to_owned()))
            );
        }
        for other in [
            "http://git.test/a",
            "https://git.test:8443/a",
            "https://new.test/a",
            "//new.test/a",
            "/login?to=",
        ] {
            assert_eq!(redirect_to(other), Some(Redirect::Elsewhere), "{other}");
        }
        assert_eq!(find("<= Recv header: HTTP/1.1 404 Not Found", "https://git.test/a"), None);
    }
}
