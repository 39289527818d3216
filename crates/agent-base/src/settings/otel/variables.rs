//! The environment variables of the OpenTelemetry specification.

use std::time::Duration;

use ureq::http::{HeaderName, HeaderValue, Uri};

use crate::exit::Failure;
use crate::secrets;

/// A kind of exported data. Each kind can have its own settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    Metrics,
    Traces,
}

impl Signal {
    /// Returns the signal's name in variables.
    const fn word(self) -> &'static str {
        match self {
            Self::Metrics => "METRICS",
            Self::Traces => "TRACES",
        }
    }

    /// Returns the path that is appended to a URL for all signals.
    pub(super) const fn path(self) -> &'static str {
        match self {
            Self::Metrics => "/v1/metrics",
            Self::Traces => "/v1/traces",
        }
    }
}

/// Reads variables. An empty variable counts as unset.
#[derive(Clone, Copy)]
pub struct Variables<'v>(pub(super) &'v dyn Fn(&str) -> Option<String>);

const INTERVAL: &str = "OTEL_METRIC_EXPORT_INTERVAL";
const DISABLED: &str = "OTEL_SDK_DISABLED";
/// Stands for a timeout of 0, which means that there is no limit.
const UNLIMITED: Duration = Duration::from_secs(365 * 24 * 3600);

impl Variables<'_> {
    fn get(self, name: &str) -> Option<String> {
        (self.0)(name).filter(|value| !value.is_empty())
    }

    /// Returns an exporter setting and the name of its variable. A variable for this signal
    /// overrides the one for all signals.
    pub(super) fn exporter(self, signal: Signal, setting: &str) -> Option<(String, String)> {
        let own = format!("OTEL_EXPORTER_OTLP_{}_{setting}", signal.word());
        let all = format!("OTEL_EXPORTER_OTLP_{setting}");
        [own, all].into_iter().find_map(|name| self.get(&name).map(|value| (name, value)))
    }

    pub(super) fn is_disabled(self) -> bool {
        self.get(DISABLED).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Returns the service name, if a variable sets it. All agents of a cluster share this name.
    pub fn service_name(self) -> Option<String> {
        self.get("OTEL_SERVICE_NAME")
    }

    /// Returns the URL for a signal, or `None` if no URL is set or the signal is disabled. The
    /// agent's own flag overrides the variables.
    pub(super) fn url(self, signal: Signal, flag: Option<&str>) -> Result<Option<String>, Failure> {
        if self.get(&format!("OTEL_{}_EXPORTER", signal.word())).as_deref() == Some("none") {
            return Ok(None);
        }
        let own = format!("OTEL_EXPORTER_OTLP_{}_ENDPOINT", signal.word());
        let (name, given) = match (flag, self.exporter(signal, "ENDPOINT")) {
            (Some(flag), _) => ("--otlp-endpoint".to_owned(), flag.to_owned()),
            (None, Some(variable)) => variable,
            (None, None) => return Ok(None),
        };
        if !is_url(&given) {
            let given = secrets::hide_url(&given);
            return Err(Failure::Invalid(format!(
                "{name} {given:?} is not the URL of a collector; write scheme, host and port, \
                 such as http://127.0.0.1:4318, and put secrets into OTEL_EXPORTER_OTLP_HEADERS"
            )));
        }
        // Use a URL for one signal as it is, without a path appended.
        let is_whole = name == own;
        let base = || format!("{}{}", given.trim_end_matches('/'), signal.path());
        Ok(Some(if is_whole { given.clone() } else { base() }))
    }

    /// Returns the timeout for one message, and a warning if the variable is invalid.
    pub(super) fn timeout(self, signal: Signal) -> (Duration, Option<String>) {
        let usual = Duration::from_secs(10);
        let Some((name, text)) = self.exporter(signal, "TIMEOUT") else { return (usual, None) };
        match text.parse::<u32>() {
            Ok(0) => (UNLIMITED, None),
            Ok(millis) => (Duration::from_millis(millis.into()), None),
            Err(_) => {
                let wrong = format!(
                    "{name} {text:?} is not a number of milliseconds, so the timeout is 10000"
                );
                (usual, Some(wrong))
            }
        }
    }

    /// Reads headers in the form `name=value,name=value`, with percent-encoded values. Their values
    /// are secrets, so errors do not show them.
    pub(super) fn headers(self, signal: Signal) -> Result<Headers, Failure> {
        let Some((name, text)) = self.exporter(signal, "HEADERS") else { return Ok(Vec::new()) };
        headers(&text).ok_or_else(|| {
            Failure::Invalid(format!(
                "{name} is not a list of headers; write it as name=value,name=value"
            ))
        })
    }

    /// Returns the time between two exports. The default is ten seconds.
    pub(super) fn interval(self) -> Result<Duration, Failure> {
        let Some(text) = self.get(INTERVAL) else { return Ok(Duration::from_secs(10)) };
        let millis = text.parse().ok().filter(|millis| (100..=3_600_000).contains(millis));
        millis.map(Duration::from_millis).ok_or_else(|| {
            Failure::Invalid(format!(
                "{INTERVAL} {text:?} is not a number of milliseconds from 100 to 3600000; \
                 change or remove it"
            ))
        })
    }
}

pub(super) type Headers = Vec<(HeaderName, HeaderValue)>;

fn is_url(endpoint: &str) -> bool {
    let Ok(uri) = endpoint.parse::<Uri>() else { return false };
    matches!(uri.scheme_str(), Some("http" | "https"))
        && uri.host().is_some_and(|host| !host.is_empty())
        && uri.authority().is_some_and(|authority| !authority.as_str().contains('@'))
        && uri.query().is_none()
}

fn headers(text: &str) -> Option<Headers> {
    let header = |pair: &str| {
        let (name, value) = pair.split_once('=')?;
        let mut value: HeaderValue = decoded(value.trim())?.try_into().ok()?;
        value.set_sensitive(true);
        Some((name.trim().parse().ok()?, value))
    };
    text.split(',').filter(|pair| !pair.trim().is_empty()).map(header).collect()
}

fn decoded(text: &str) -> Option<String> {
    let mut parts = text.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Calls `read` with these variables, each written as `NAME=value`.
    fn with<R>(set: &[&str], read: impl FnOnce(Variables<'_>) -> R) -> R {
        let variable = |name: &str| {
            let value = set.iter().find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
            value.map(str::to_owned)
        };
        read(Variables(&variable))
    }

    #[test]
    fn the_most_specific_setting_decides_where_a_signal_goes() {
        const ALL: &str = "OTEL_EXPORTER_OTLP_ENDPOINT=http://all:4318/base/";
        const TRACES: &str = "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=http://traces:4318";
        type Row = (&'static [&'static str], [Option<&'static str>; 3]);
        let table: [Row; 7] = [
            (&[], [None; 3]),
            (&["OTEL_EXPORTER_OTLP_ENDPOINT="], [None; 3]),
            (
                &[ALL],
                [
                    None,
                    Some("http://all:4318/base/v1/metrics"),
                    Some("http://all:4318/base/v1/traces"),
                ],
            ),
            (&[TRACES], [None, None, Some("http://traces:4318")]),
            (
                &[TRACES, ALL],
                [None, Some("http://all:4318/base/v1/metrics"), Some("http://traces:4318")],
            ),
            (
                &[TRACES, ALL],
                [
                    Some("http://flag:1"),
                    Some("http://flag:1/v1/metrics"),
                    Some("http://flag:1/v1/traces"),
                ],
            ),
            (
                &[ALL, "OTEL_METRICS_EXPORTER=none"],
                [None, None, Some("http://all:4318/base/v1/traces")],
            ),
        ];
        for (set, [flag, metrics, traces]) in table {
            for (signal, expected) in [(Signal::Metrics, metrics), (Signal::Traces, traces)] {
                let url = with(set, |variables| variables.url(signal, flag));
                assert_eq!(url.unwrap().as_deref(), expected, "{set:?} {signal:?}");
            }
        }
    }

    #[test]
    fn only_true_disables_the_export() {
        for (value, expected) in [("true", true), ("TRUE", true), ("1", false), ("", false)] {
            let set = format!("OTEL_SDK_DISABLED={value}");
            assert_eq!(with(&[&set], |variables| variables.is_disabled()), expected, "{value:?}");
        }
    }

    #[test]
    fn endpoints_are_http_urls_without_secrets() {
        let table = [
            ("http://127.0.0.1:4318", true),
            ("http://[::1]:4318/", true),
            ("https://collector.example.org/otlp/", true),
            ("collector.example.org:4318", false),
            ("grpc://127.0.0.1:4317", false),
            ("http://", false),
            ("http://user:secret@127.0.0.1:4318", false),
            ("http://127.0.0.1:4318/?key=secret", false),
            ("/v1/traces", false),
            ("", false),
        ];
        for (endpoint, expected) in table {
            assert_eq!(is_url(endpoint), expected, "{endpoint:?}");
        }
    }

    #[test]
    fn headers_are_percent_decoded() {
        let read = |text| {
            let headers = headers(text)?;
            let text = |(name, value): &(HeaderName, HeaderValue)| {
                format!("{name}: {}", value.to_str().unwrap())
            };
            Some(headers.iter().map(text).collect::<Vec<_>>().join(", "))
        };
        let table = [
            ("", Some("")),
            ("authorization=Bearer%20a=b", Some("authorization: Bearer a=b")),
            (" X-Scope = blue , key=1,", Some("x-scope: blue, key: 1")),
            ("key", None),
            ("key=%2", None),
            ("key=%zz", None),
            ("no name=1", None),
            ("key=%0a", None),
        ];
        for (text, expected) in table {
            assert_eq!(read(text).as_deref(), expected, "{text:?}");
        }
    }

    #[test]
    fn times_are_in_milliseconds() {
        let millis = |time: Result<Duration, Failure>| time.ok().map(|time| time.as_millis());
        let intervals = [
            ("", Some(10_000)),
            ("100", Some(100)),
            ("60000", Some(60_000)),
            ("99", None),
            ("1m", None),
            ("3600001", None),
        ];
        for (text, expected) in intervals {
            let interval = with(&[&format!("{INTERVAL}={text}")], |variables| variables.interval());
            assert_eq!(millis(interval), expected, "{text:?}");
        }
        let timeouts =
            [("", 10_000, true), ("250", 250, true), ("-1", 10_000, false), ("10s", 10_000, false)];
        for (text, expected, is_right) in timeouts {
            let set = format!("OTEL_EXPORTER_OTLP_TIMEOUT={text}");
            let (timeout, wrong) = with(&[&set], |variables| variables.timeout(Signal::Traces));
            assert_eq!((timeout.as_millis(), wrong.is_none()), (expected, is_right), "{text:?}");
        }
        let set = ["OTEL_EXPORTER_OTLP_TIMEOUT=1", "OTEL_EXPORTER_OTLP_METRICS_TIMEOUT=2"];
        let of = |signal| with(&set, |variables| variables.timeout(signal)).0.as_millis();
        assert_eq!([of(Signal::Traces), of(Signal::Metrics)], [1, 2]);
    }
}
