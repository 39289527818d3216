//! Formats the fields of text log lines as logfmt: `key=value`, with quotes where a value needs
//! them.

use std::fmt::{self, Debug};

use tracing::field::{Field, Visit};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::Writer;

use crate::output;

/// Formats the message and the fields of an event.
pub(crate) struct Logfmt;

impl<'writer> FormatFields<'writer> for Logfmt {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'writer>, fields: R) -> fmt::Result {
        let mut line = FieldWriter { writer, is_empty: true, result: Ok(()) };
        fields.record(&mut line);
        line.result
    }
}

struct FieldWriter<'writer> {
    writer: Writer<'writer>,
    is_empty: bool,
    result: fmt::Result,
}

impl FieldWriter<'_> {
    fn add(&mut self, field: &Field, value: &str) {
        let space = if std::mem::take(&mut self.is_empty) { "" } else { " " };
        let (name, writer) = (field.name(), &mut self.writer);
        let written = match (name, writer.has_ansi_escapes()) {
            // Write the message without a key, unless it contains characters that parsers would
            // misread.
            ("message", _) if !value.contains(['=', '"']) => {
                write!(writer, "{space}{}", output::printable(value))
            }
            (_, true) => write!(writer, "{space}\x1b[3m{name}\x1b[0m\x1b[2m=\x1b[0m{value}"),
            (_, false) => write!(writer, "{space}{name}={value}"),
        };
        self.result = self.result.and(written);
    }
}

impl Visit for FieldWriter<'_> {
    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "message" {
            return self.record_debug(field, &format_args!("{value}"));
        }
        // Strings are always quoted, even those that do not need it.
        self.add(field, &quoted(value));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let text = format!("{value:?}");
        let is_message = field.name() == "message" && !text.contains(['=', '"']);
        if is_message || is_word(&text) {
            self.add(field, &text);
        } else {
            self.add(field, &quoted(&text));
        }
    }
}

/// Returns `true` if a value needs no quotes.
fn is_word(text: &str) -> bool {
    let fits = |c: char| !c.is_whitespace() && !matches!(c, '=' | '"') && output::is_printable(c);
    !text.is_empty() && text.chars().all(fits)
}

/// Quotes a value as a JSON string, which is also logfmt's format.
fn quoted(text: &str) -> String {
    let mut json = output::json_line(&text);
    json.truncate(json.trim_end().len());
    json
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::{Arc, Mutex};
    use std::time::Duration;

    use super::*;

    /// A writer that stores the lines.
    #[derive(Clone, Default)]
    struct Sink(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Sink {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn line(log: impl FnOnce()) -> String {
        let sink = Sink::default();
        let writer = sink.clone();
        let subscriber = tracing_subscriber::fmt().fmt_fields(Logfmt).with_ansi(false);
        let subscriber = subscriber.with_writer(move || writer.clone()).finish();
        tracing::subscriber::with_default(subscriber, log);
        let text = String::from_utf8(sink.0.lock().unwrap().clone()).unwrap();
        assert_eq!(text.lines().count(), 1, "{text:?}");
        text.trim_end().to_owned()
    }

    /// Splits a line like a logfmt parser. Words of the message are keys without a value.
    fn parse(line: &str) -> Vec<(String, Option<String>)> {
        let mut pairs = Vec::new();
        let mut rest = line.trim_start();
        while !rest.is_empty() {
            let end = rest.find([' ', '=']).unwrap_or(rest.len());
            let key = rest[..end].to_owned();
            assert!(!key.is_empty() && !key.contains('"'), "{line:?}");
            rest = &rest[end..];
            let mut value = None;
            if let Some(after) = rest.strip_prefix('=') {
                if after.starts_with('"') {
                    let mut json = serde_json::Deserializer::from_str(after).into_iter::<String>();
                    value = Some(json.next().unwrap().unwrap());
                    rest = &after[json.byte_offset()..];
                } else {
                    let end = after.find(' ').unwrap_or(after.len());
                    assert!(!after[..end].contains(['=', '"']), "{line:?}");
                    value = Some(after[..end].to_owned());
                    rest = &after[end..];
                }
            }
            assert!(rest.is_empty() || rest.starts_with(' '), "{line:?}");
            pairs.push((key, value));
            rest = rest.trim_start();
        }
        pairs
    }

    #[test]
    fn parsers_read_back_every_field() {
        let why = "accused by \"serf\"\u{1b}[2J";
        let text = line(|| {
            tracing::info!(
                change = "failed",
                %why,
                count = 7,
                lag = ?Duration::from_micros(12),
                names = ?["a", "b c"],
                empty = "",
                "membership has changed"
            );
        });
        let fields = [
            ("change", "failed"),
            ("why", why),
            ("count", "7"),
            ("lag", "12µs"),
            ("names", "[\"a\", \"b c\"]"),
            ("empty", ""),
        ];
        let found: Vec<_> = parse(&text).into_iter().filter_map(|(k, v)| Some((k, v?))).collect();
        let found: Vec<_> = found.iter().map(|(k, v)| (k.as_str(), v.as_str())).collect();
        assert_eq!(found, fields);
        assert!(text.contains(": membership has changed change=\"failed\" why=\""), "{text}");
    }

    #[test]
    fn a_message_that_parsers_would_misread_becomes_a_field() {
        let text = line(|| tracing::warn!(port = 1, "{:?} is no setting; a=b", "MINGLE_PROFLE"));
        let (key, value) = parse(&text).into_iter().find(|(_, value)| value.is_some()).unwrap();
        assert_eq!(key, "message");
        assert_eq!(value.unwrap(), "\"MINGLE_PROFLE\" is no setting; a=b");
    }
}
