//! Reads the exports of mingle, Consul and etcd, one entry at a time.

use std::cell::Cell;
use std::fmt;
use std::io::{self, BufRead, BufReader, Read};
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use mingle_store::{MAX_KEY, MAX_VALUE};
use serde::de::{self, DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use crate::api::Payload;
use crate::output;

/// The version of the format, in the first line of an export.
pub(super) const VERSION: u64 = 1;
/// The most bytes of JSON for an entry. One byte of a value can take six.
const MAX_ENTRY: usize = 8 * MAX_VALUE;
const BUFFER: usize = 64 << 10;
const FORMATS: &str =
    "use the output of \"mingle kv export\", \"consul kv export\" or \"etcdctl get -w json\"";

/// An entry in an export of mingle.
#[derive(Serialize)]
pub(super) struct Line {
    pub(super) key: String,
    pub(super) value: Payload,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) expires: Option<String>,
}

/// An entry that a store accepts.
pub(super) struct Entry {
    pub(super) key: String,
    pub(super) value: Vec<u8>,
    pub(super) expires: Option<SystemTime>,
    /// `true` if it had flags in Consul or a lease in etcd, which it loses.
    pub(super) is_reduced: bool,
}

/// The part of the input that an import takes.
#[derive(Clone, Copy)]
pub(super) struct Wanted<'a> {
    /// Other keys are skipped, and need not fit into a store.
    pub(super) prefix: &'a str,
    /// A store whose entries the input must not replace by a probable mistake.
    pub(super) protected: Option<&'a str>,
    /// `true` if the input must cover the whole prefix, because the keys that it lacks are removed.
    pub(super) must_cover: bool,
}

/// Passes each entry to `take`. The error says what is wrong with the input and where, or is that of `take`.
pub(super) fn read(
    input: impl Read,
    wanted: Wanted<'_>,
    take: impl FnMut(Entry) -> Result<(), String>,
) -> Result<(), String> {
    let since_entry = Cell::new(0);
    let mut input = BufReader::with_capacity(BUFFER, Limited { input, since_entry: &since_entry });
    skip_mark(&mut input)?;
    let mut archive = Archive { take, wanted, since_entry: &since_entry, open: None };
    // Slices are parsed several times faster than streams, so lines come first while each is a value.
    let (mut line, mut lines) = (Vec::new(), 0);
    loop {
        let read = (&mut input).take(BUFFER as u64).read_until(b'\n', &mut line);
        read.map_err(|error| format!("line {}: {}", lines + 1, output::reason(&error)))?;
        if !line.ends_with(b"\n") || serde_json::from_slice::<IgnoredAny>(&line).is_err() {
            break;
        }
        let read = serde_json::Deserializer::from_slice(&line).deserialize_any(&mut archive);
        read.map_err(|error| explain(&error, lines))?;
        line.clear();
        lines += 1;
    }
    let rest = BufReader::with_capacity(BUFFER, line.as_slice().chain(input));
    let (mut json, mut is_empty) = (serde_json::Deserializer::from_reader(rest), lines == 0);
    // `end` only looks at the next byte that is not white space.
    while let Err(more) = json.end() {
        let read = if more.is_io() { Err(more) } else { json.deserialize_any(&mut archive) };
        read.map_err(|error| explain(&error, lines))?;
        is_empty = false;
    }
    match archive.open {
        _ if is_empty => Err(format!("it is empty; {FORMATS}")),
        Some(count) => Err(format!(
            "it lacks its last line after {count} entries, so it was truncated; export it again"
        )),
        None => Ok(()),
    }
}

/// Describes an error of a parser that began after `skipped` lines.
fn explain(error: &serde_json::Error, skipped: usize) -> String {
    let (text, line) = (error.to_string(), skipped + error.line());
    // The place comes first, because the sentence ends with a remedy.
    let text = text.rsplit_once(" at line ").map_or(&*text, |(it, _)| it);
    if error.is_eof() {
        format!("it ends within line {line}, so it was truncated; export it again")
    } else if error.is_syntax() {
        format!("it is not JSON: {text} at line {line} column {}; {FORMATS}", error.column())
    } else {
        format!("line {line}: {text}")
    }
}

fn skip_mark(input: &mut impl BufRead) -> Result<(), String> {
    match input.fill_buf().map_err(|error| output::reason(&error))? {
        [0xef, ..] => input.read_exact(&mut [0; 3]).map_err(|error| output::reason(&error)),
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => Err("it is UTF-16; save it as UTF-8".to_owned()),
        [0x1f, 0x8b, ..] => {
            Err("it is compressed; use \"gunzip < FILE | mingle kv import -\"".to_owned())
        }
        _ => Ok(()),
    }
}

/// Keeps a single entry from filling the memory.
struct Limited<'a, R> {
    input: R,
    since_entry: &'a Cell<usize>,
}

impl<R: Read> Read for Limited<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.since_entry.get() > MAX_ENTRY {
            return Err(io::Error::other(format!(
                "an entry has far more than {MAX_VALUE} bytes; leave it out"
            )));
        }
        self.input.read(buffer).inspect(|length| self.since_entry.update(|it| it + length))
    }
}

/// Visits the outermost values of a file.
struct Archive<'a, F> {
    take: F,
    wanted: Wanted<'a>,
    since_entry: &'a Cell<usize>,
    /// The number of entries since the first line of an export of mingle, until its last line.
    open: Option<u64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Field {
    Key,
    Value,
    Expires,
    MingleExport,
    Store,
    Time,
    Entries,
    Header,
    // The others are those of etcd.
    Kvs,
    More,
    Count,
    #[serde(other)]
    Unknown,
}

/// The header of an export of a prefix. That of etcd has other fields.
#[derive(Deserialize)]
struct Header {
    #[serde(default)]
    prefix: String,
}

/// An entry of Consul, which has `flags`, or of etcd. Their values are in base64.
#[derive(Deserialize)]
#[serde(expecting = "an entry of Consul or etcd")]
struct Foreign {
    key: String,
    #[serde(default)]
    value: Option<String>,
    flags: Option<u64>,
    #[serde(default)]
    lease: i64,
}

impl<F: FnMut(Entry) -> Result<(), String>> Archive<'_, F> {
    fn accept<E: de::Error>(&mut self, entry: Entry) -> Result<(), E> {
        let (key, length) =
            (|| output::without_end(&output::cell(&entry.key), 60), entry.value.len());
        self.since_entry.set(0);
        if !entry.key.starts_with(self.wanted.prefix) {
            return Ok(());
        } else if !(1..=MAX_KEY).contains(&entry.key.len()) {
            return Err(E::custom(format!(
                "the key {} does not have 1 to {MAX_KEY} bytes; change it",
                key()
            )));
        } else if length > MAX_VALUE {
            return Err(E::custom(format!(
                "the value of {} has {length} bytes, and at most {MAX_VALUE} fit; leave it out",
                key()
            )));
        }
        (self.take)(entry).map_err(E::custom)
    }

    fn accept_own<E: de::Error>(
        &mut self,
        key: String,
        value: Option<Payload>,
        expires: Option<&str>,
    ) -> Result<(), E> {
        let value = value.and_then(Payload::into_bytes);
        let value = value.ok_or_else(|| {
            E::custom("an entry needs a value, as text or as valid base64; correct it")
        })?;
        let wrong = || E::custom("expires is not a time; write it as 2030-01-31T12:00:00Z");
        let expires = expires.map(|text| parse_time(text).ok_or_else(wrong)).transpose()?;
        self.open = self.open.map(|count| count + 1);
        self.accept(Entry { key, value, expires, is_reduced: false })
    }

    fn begin<E: de::Error>(&mut self, version: u64) -> Result<(), E> {
        match self.open.replace(0) {
            _ if version != VERSION => {
                Err(E::custom("a newer version of mingle wrote it; import it with that one"))
            }
            Some(_) => Err(E::custom("an export lacks its last line before the next one begins")),
            None => Ok(()),
        }
    }

    fn check_store<E: de::Error>(&self, name: &str) -> Result<(), E> {
        let Some(other) = self.wanted.protected.filter(|&it| it != name) else { return Ok(()) };
        let name = output::without_end(&output::cell(name), 60);
        Err(E::custom(format!(
            "it is an export of the store {name}; use --store {name}, or --force to copy it into the store {other}"
        )))
    }

    fn check_prefix<E: de::Error>(&self, Header { prefix }: &Header) -> Result<(), E> {
        if !self.wanted.must_cover || self.wanted.prefix.starts_with(prefix) {
            return Ok(());
        }
        let prefix = output::without_end(&output::cell(prefix), 60);
        Err(E::custom(format!(
            "it is an export of the prefix {prefix}, so --delete would remove keys that it never covered; use --prefix {prefix}, or add --force"
        )))
    }

    fn end<E: de::Error>(&mut self, expected: u64) -> Result<(), E> {
        match self.open.take() {
            Some(count) if count == expected => Ok(()),
            Some(count) => Err(E::custom(format!(
                "it has {count} of {expected} entries; if you have edited it, remove its first and its last line"
            ))),
            None => Err(E::custom(
                "it lacks the first line of the export; if you have edited it, remove the last one too",
            )),
        }
    }
}

impl<'de, F: FnMut(Entry) -> Result<(), String>> Visitor<'de> for &mut Archive<'_, F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "an export; {FORMATS}")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<(), A::Error> {
        List { archive: self, is_etcd: false }.visit_seq(list)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let (mut key, mut value, mut expires, mut is_known) = (None, None, None, false);
        let foreign = || {
            de::Error::custom(format!(
                "an object needs the fields key and value, and may have expires; {FORMATS}"
            ))
        };
        while let Some(field) = map.next_key()? {
            is_known |= matches!(field, Field::MingleExport | Field::Entries | Field::Header);
            match field {
                Field::Key => key = Some(map.next_value()?),
                Field::Value => value = Some(map.next_value().map_err(unless_cut)?),
                Field::Expires => expires = map.next_value::<Option<String>>()?,
                Field::MingleExport => self.begin(map.next_value()?)?,
                Field::Entries => self.end(map.next_value()?)?,
                Field::Kvs => map.next_value_seed(List { archive: self, is_etcd: true })?,
                Field::More if map.next_value()? => {
                    return Err(de::Error::custom(
                        "etcd has sent only some of its keys; export them without --limit",
                    ));
                }
                Field::More => {}
                Field::Store => self.check_store(&map.next_value::<String>()?)?,
                Field::Header => self.check_prefix(&map.next_value()?)?,
                Field::Time | Field::Count => {
                    map.next_value::<IgnoredAny>()?;
                }
                Field::Unknown => return Err(foreign()),
            }
        }
        match key {
            Some(key) => self.accept_own(key, value, expires.as_deref()),
            None => is_known.then_some(()).ok_or_else(foreign),
        }
    }
}

/// Reads a time of RFC 3339. humantime knows no offsets.
fn parse_time(text: &str) -> Option<SystemTime> {
    let Some(sign) = text.rfind(['+', '-']).filter(|&at| at > "2030-01-31".len()) else {
        return humantime::parse_rfc3339_weak(text).ok();
    };
    let (local, offset) = text.split_at(sign);
    let digits = offset[1..].replacen(':', "", 1);
    let number: u64 = digits.parse().ok().filter(|it| digits.len() == 4 && it % 100 < 60)?;
    let shift = Duration::from_secs(number / 100 * 3600 + number % 100 * 60);
    let local = humantime::parse_rfc3339_weak(local.trim_end()).ok()?;
    if offset.starts_with('+') { local.checked_sub(shift) } else { local.checked_add(shift) }
}

/// Replaces the name of a Rust type in the error for a value.
fn unless_cut<E: de::Error>(error: E) -> E {
    let is_wrong = error.to_string().contains("untagged");
    if is_wrong {
        E::custom(r#"a value must be text in quotes, or {"base64": "..."}"#)
    } else {
        error
    }
}

struct List<'a, 'b, F> {
    archive: &'a mut Archive<'b, F>,
    is_etcd: bool,
}

impl<'de, F: FnMut(Entry) -> Result<(), String>> DeserializeSeed<'de> for List<'_, '_, F> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_seq(self)
    }
}

impl<'de, F: FnMut(Entry) -> Result<(), String>> Visitor<'de> for List<'_, '_, F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of entries")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        // etcd leaves out an empty value, so `--keys-only` shows only in the lack of any.
        let mut has_only_keys = None;
        while let Some(Foreign { mut key, value, flags, lease }) = list.next_element()? {
            *has_only_keys.get_or_insert(self.is_etcd) &= value.is_none();
            let wrong = |what: &str| de::Error::custom(format!("{FORMATS}, because {what}"));
            if self.is_etcd {
                let bytes = STANDARD.decode(&key).map_err(|_| wrong("a key is not base64"))?;
                let is_wanted = bytes.starts_with(self.archive.wanted.prefix.as_bytes());
                key = match String::from_utf8(bytes) {
                    Ok(text) => text,
                    Err(_) if !is_wanted => String::new(),
                    Err(error) => {
                        let key =
                            output::without_end(&error.as_bytes().escape_ascii().to_string(), 60);
                        return Err(de::Error::custom(format!(
                            "keys must be UTF-8; leave out {key}"
                        )));
                    }
                };
            } else if flags.is_none() {
                return Err(wrong("it has a list that is not Consul's"));
            }
            let value = STANDARD
                .decode(value.unwrap_or_default())
                .map_err(|_| wrong("a value is not base64"))?;
            let is_reduced = flags.unwrap_or(0) != 0 || lease != 0;
            self.archive.accept(Entry { key, value, expires: None, is_reduced })?;
        }
        if has_only_keys == Some(true) && self.archive.wanted.protected.is_some() {
            return Err(de::Error::custom(
                "all its values are empty; export it without --keys-only, or use --force if that is right",
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(input: &[u8]) -> Result<String, String> {
        entries_with("", input)
    }

    fn entries_with(prefix: &str, input: &[u8]) -> Result<String, String> {
        let mut text = String::new();
        read(
            input,
            Wanted { prefix, protected: Some("default"), must_cover: false },
            |Entry { key, value, is_reduced, .. }| {
                text += &format!(
                    "{key}={}{} ",
                    value.escape_ascii(),
                    if is_reduced { "!" } else { "" }
                );
                Ok(())
            },
        )?;
        Ok(text)
    }

    const OWN: &str =
        "{\"mingle_export\":1}\n{\"key\":\"a\",\"value\":{\"base64\":\"/w==\"}}\n{\"entries\":1}";

    #[test]
    fn each_format_is_read_as_people_save_it() {
        for (text, expected) in [
            (OWN, "a=\\xff "),
            (
                &format!("\u{feff}\r\n{}\r\n\r\n{OWN}\n", OWN.replace('\n', "\r\n")),
                "a=\\xff a=\\xff ",
            ),
            (r#"{"key": "a", "value": "", "expires": null}"#, "a= "),
            (
                r#"[{"key": "a/", "flags": 0, "value": ""}, {"key": "b", "flags": 7, "value": "MQ=="}]"#,
                "a/= b=1! ",
            ),
            (
                r#"{"header": {"revision": 2}, "kvs": [{"key": "YQ==", "version": 1, "lease": 5}, {"key": "Yg==", "value": "MQ=="}], "count": 2}"#,
                "a=! b=1 ",
            ),
            (r#"{"header": {"revision": 1}}"#, ""),
            ("[]", ""),
        ] {
            assert_eq!(entries(text.as_bytes()).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn entries_outside_the_prefix_need_not_fit() {
        let text = br#"{"header": {}, "kvs": [{"key": "/w=="}, {"key": ""}, {"key": "YQ==", "value": "MQ=="}]}"#;
        assert_eq!(entries_with("a", text).as_deref(), Ok("a=1 "));
    }

    #[test]
    fn a_time_may_have_an_offset() {
        let noon = Some(humantime::parse_rfc3339("2030-01-31T12:00:00Z").unwrap());
        for text in
            ["2030-01-31 12:00:00", "2030-01-31T17:30:00.000+05:30", "2030-01-31 04:00:00 -0800"]
        {
            assert_eq!(parse_time(text), noon, "{text}");
        }
        for text in [
            "2030-01-31",
            "2030-01-31T12:00:00+",
            "2030-01-31T12:00:00+2",
            "2030-01-31T12:00:00+01:60",
        ] {
            assert_eq!(parse_time(text), None, "{text}");
        }
    }

    #[test]
    fn the_layout_changes_neither_the_entries_nor_the_line_of_an_error() {
        let entry = r#"{"key": "a", "value": "1"}"#;
        let long = format!("{}{entry}", " ".repeat(2 * BUFFER));
        for (middle, count) in [
            (format!("{entry}\n{entry}"), 4),
            (format!("\n{entry}"), 3),
            (format!("{entry}{entry}\n"), 4),
            (entry.replace(',', ",\n"), 3),
            (format!("{long}\n{entry}"), 4),
        ] {
            let with = |last: &[u8]| {
                entries(&[format!("{entry}\n{middle}\n").as_bytes(), last, b"\n"].concat())
            };
            assert_eq!(with(entry.as_bytes()), Ok("a=1 ".repeat(count)));
            for wrong in [&br#"{"key": "", "value": ""}"#[..], b"{\"key\": \"\xff\"}", b"a=1"] {
                let error = with(wrong).unwrap_err();
                assert!(error.contains("line 4"), "{error}");
            }
        }
    }

    #[test]
    fn an_export_that_is_cut_anywhere_is_refused() {
        for length in 1..OWN.len() {
            let error = entries(&OWN.as_bytes()[..length]).unwrap_err();
            assert!(error.contains("was truncated"), "{length}: {error}");
        }
    }

    #[test]
    fn other_files_are_refused_with_the_cause() {
        let long = |length| format!(r#"{{"key": "a", "value": "{}"}}"#, "x".repeat(length));
        for (text, expected) in [
            (&b" \n"[..], "it is empty"),
            (b"\xff\xfe{\0", "UTF-16"),
            (b"\x1f\x8b", "gunzip"),
            (b"a=1", "is not JSON"),
            (b"{}", "key and value"),
            (br#"{"colour": "blue"}"#, "line 1: an object needs"),
            (br#"[{"key": "a", "value": "blue", "version": "1"}]"#, "not Consul's"),
            (br#"{"key": "a", "value": 1}"#, "text in quotes"),
            (br#"{"key": "", "value": ""}"#, "1 to 1024 bytes"),
            (br#"{"key": "a", "value": "", "expires": "soon"}"#, "not a time"),
            (br#"{"header": {}, "kvs": [{"key": "/w=="}]}"#, "must be UTF-8"),
            (br#"{"header": {}, "more": true}"#, "--limit"),
            (br#"{"header": {}, "kvs": [{"key": "YQ=="}]}"#, "--keys-only"),
            (br#"{"mingle_export": 1, "store": "carts"}"#, "use --store carts"),
            (br#"{"mingle_export": 2}"#, "newer version"),
            (OWN.replace("entries\":1", "entries\":2").as_bytes(), "1 of 2 entries"),
            (long(MAX_VALUE + 1).as_bytes(), "1048577 bytes"),
            (long(2 * MAX_ENTRY).as_bytes(), "far more than"),
        ] {
            let error = entries(text).unwrap_err();
            assert!(error.contains(expected), "{expected}: {error}");
        }
    }
}
