//! The web page that shows the cluster. It uses only the public HTTP interface, and loads nothing
//! from other sites.

use axum::extract::Path;
use axum::http::{HeaderName, HeaderValue, header};
use axum::response::{IntoResponse, Response};

use super::parameters::Name;
use crate::error::{Code, Error};

/// Lets the page load and run only files of this agent, and forbids other sites to frame it.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    connect-src 'self'; img-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

macro_rules! files {
    ($($name:literal,)+) => {
        /// All files of the page.
        const FILES: &[File] = &[
            $(File { name: $name, text: include_str!(concat!("../../page/", $name)) },)+
        ];
    };
}

struct File {
    name: &'static str,
    text: &'static str,
}

files! {
    "address.js",
    "alone.js",
    "announce.js",
    "api.js",
    "app.js",
    "badges.js",
    "bearings.js",
    "catalogue.js",
    "charts.js",
    "condition.js",
    "council.js",
    "decisions.js",
    "detail.js",
    "diagnostics.js",
    "dom.js",
    "entries.js",
    "events.js",
    "feed.js",
    "filters.js",
    "header.js",
    "health.js",
    "icon.svg",
    "index.html",
    "instance-item.js",
    "listing.js",
    "locks.js",
    "map.js",
    "model.js",
    "order.js",
    "overview.js",
    "pace.js",
    "places.js",
    "poller.js",
    "problem-item.js",
    "problems.js",
    "samples.js",
    "services.js",
    "shapes.js",
    "store.js",
    "style.css",
    "table.js",
    "text.js",
    "theme.js",
    "timeline.js",
    "value.js",
    "views.js",
    "workload.js",
}

/// Answers `GET /`.
pub(super) fn index() -> Response {
    let file = FILES.iter().find(|file| file.name == "index.html");
    answer(file.expect("`index.html` is in the list"))
}

/// Answers `GET /page/{name}`.
pub(super) fn file(name: Name) -> Result<Response, Error> {
    let file = name.ok().and_then(|Path(name)| FILES.iter().find(|file| file.name == name));
    let file = file.ok_or_else(|| {
        Error::new(Code::UnknownPath, "the page has no such file; reload the page")
    })?;
    Ok(answer(file))
}

fn answer(file: &File) -> Response {
    let kind = match file.name.rsplit_once('.') {
        Some((_, "html")) => "text/html; charset=utf-8",
        Some((_, "css")) => "text/css; charset=utf-8",
        Some((_, "js")) => "text/javascript; charset=utf-8",
        Some((_, "svg")) => "image/svg+xml",
        Some(_) | None => "text/plain; charset=utf-8",
    };
    let headers: [(HeaderName, HeaderValue); 3] = [
        (header::CONTENT_TYPE, HeaderValue::from_static(kind)),
        (header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY)),
        (header::REFERRER_POLICY, HeaderValue::from_static("no-referrer")),
    ];
    (headers, file.text).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_files_of_the_page_are_served() {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/page");
        let entries = std::fs::read_dir(folder).unwrap();
        let mut present: Vec<_> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        present.sort_unstable();
        let mut served: Vec<_> = FILES.iter().map(|file| file.name).collect();
        served.sort_unstable();
        assert_eq!(present, served);
    }
}
