//! The request that follows a redirect.

use hyper::{Method, Response, Uri, header};

use crate::settings::services::check::Http;

/// Returns `None` unless the response leads to a URL that can be checked.
pub(super) fn next<B>(request: &Http, response: &Response<B>) -> Option<Http> {
    let method = match response.status().as_u16() {
        301..=303 if request.method != Method::HEAD => Method::GET,
        301..=303 | 307 | 308 => request.method.clone(),
        _ => return None,
    };
    let target =
        resolve(&request.target, response.headers().get(header::LOCATION)?.to_str().ok()?)?;
    let mut next = Http { target, method, ..request.clone() };
    // Any header may be a secret, which is not for another host.
    if next.target.host() != request.target.host() {
        next.headers.clear();
    }
    Some(next)
}

/// Resolves a reference (RFC 3986, section 5.2).
fn resolve(base: &Uri, reference: &str) -> Option<Uri> {
    let reference = reference.split('#').next()?.replace(' ', "%20");
    let (scheme, authority) = (base.scheme()?, base.authority()?);
    let url = match reference.as_bytes() {
        _ if reference.split(['/', '?']).next()?.contains(':') => reference,
        [b'/', b'/', ..] => format!("{scheme}:{reference}"),
        [b'/', ..] => format!("{scheme}://{authority}{reference}"),
        [b'?', ..] | [] => format!("{scheme}://{authority}{}{reference}", base.path()),
        _ => {
            let (mut folder, mut rest) = (parent(base.path()), reference.trim_start_matches("./"));
            while let Some(below) = rest.strip_prefix("../") {
                (folder, rest) = (parent(folder), below);
            }
            format!("{scheme}://{authority}{folder}/{rest}")
        }
    };
    url.parse::<Uri>().ok().filter(|url| matches!(url.scheme_str(), Some("http" | "https")))
}

fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(parent, _)| parent)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_is_resolved_and_takes_no_secret_to_another_host() {
        let request = Http {
            target: Uri::from_static("http://u:p@a/b/c?d"),
            method: Method::POST,
            headers: [(header::COOKIE, header::HeaderValue::from(7))].into_iter().collect(),
            skips_verification: false,
            follows_redirects: true,
            placeholder: None,
        };
        for (status, location, expected) in [
            (301, "c/#top", Some("GET http://u:p@a/b/c/ 1")),
            (302, "../../x?to=http://y", Some("GET http://u:p@a/x?to=http://y 1")),
            (303, "?e", Some("GET http://u:p@a/b/c?e 1")),
            (307, "https://a/x", Some("POST https://a/x 1")),
            (308, "//other/x", Some("POST http://other/x 0")),
            (302, "ftp://a/x", None),
            (201, "/x", None),
        ] {
            let response = Response::builder().status(status).header(header::LOCATION, location);
            let next = next(&request, &response.body(()).unwrap());
            let shown = next.map(|it| format!("{} {} {}", it.method, it.target, it.headers.len()));
            assert_eq!(shown.as_deref(), expected, "{location}");
        }
    }
}
