use std::io::{self, IsTerminal, Write};
use std::time::{SystemTime, UNIX_EPOCH};

use serde::Serialize;
use serde_json::ser::{Formatter, PrettyFormatter};
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

use crate::exit::{Failure, is_closed};

/// Writes to stdout. A closed pipe is not an error, because readers such as `head` stop early.
pub fn print(text: &str) -> Result<(), Failure> {
    write(text).map(|_| ())
}

/// The state of the process that reads stdout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reader {
    There,
    Gone,
}

/// Writes to stdout, and returns whether it still has a reader.
pub fn write(text: &(impl AsRef<[u8]> + ?Sized)) -> Result<Reader, Failure> {
    let mut stdout = io::stdout().lock();
    match stdout.write_all(text.as_ref()).and_then(|()| stdout.flush()) {
        Ok(()) => Ok(Reader::There),
        Err(error) if is_closed(&error) => Ok(Reader::Gone),
        Err(error) => Err(Failure::Failed(format!("can't write to stdout: {}", error.kind()))),
    }
}

/// Checks whether stdout still has a reader, without writing to it.
#[cfg(unix)]
pub fn reader() -> Reader {
    use rustix::event::{PollFd, PollFlags, Timespec, poll};
    let stdout = io::stdout();
    let mut ends = [PollFd::new(&stdout, PollFlags::empty())];
    let asked = poll(&mut ends, Some(&Timespec::default()));
    let is_gone = asked.is_ok() && ends[0].revents().intersects(PollFlags::ERR | PollFlags::HUP);
    if is_gone { Reader::Gone } else { Reader::There }
}

#[cfg(not(unix))]
pub fn reader() -> Reader {
    Reader::There
}

/// Describes an error of the operating system.
pub fn reason(error: &io::Error) -> String {
    match (error.kind(), error.get_ref()) {
        (io::ErrorKind::NotFound, _) => "there is no such file or directory".to_owned(),
        (_, Some(reason)) => reason.to_string(),
        // Rust has no kind for some errors of the system, such as EIO.
        (kind, None) if kind.to_string().starts_with("uncategorized") => error.to_string(),
        (kind, None) => kind.to_string(),
    }
}

/// Prints a warning. If stderr is closed, there is nowhere to report that.
pub fn warn(text: &str) {
    let _ = writeln!(io::stderr(), "warning: {text}");
}

/// Returns the failure for a new file that could not be created.
pub fn not_made(name: &str, error: &io::Error) -> Failure {
    if mingle::durable::is_unsynced(error) {
        return Failure::Failed(format!("{name} was created, but {error}"));
    }
    Failure::Invalid(match error.kind() {
        io::ErrorKind::AlreadyExists => {
            format!("{name} already exists; choose another path, or remove it")
        }
        _ => format!("can't write {name}: {}; choose another path", reason(error)),
    })
}

/// Escapes unprintable characters and backslashes in text from a peer, as in Rust literals.
pub fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if character == '\\' || !is_printable(character) {
            escaped.extend(character.escape_debug());
        } else {
            escaped.push(character);
        }
    }
    escaped
}

/// Escapes text from a peer for one cell of a table. Text with spaces, quotes, commas or escapes is
/// quoted, so that it cannot look like several cells.
pub fn cell(text: &str) -> String {
    let escaped = escape(text);
    if !escaped.is_empty() && escaped == text && !text.contains([' ', '"', ',']) {
        return escaped;
    }
    format!("\"{}\"", escaped.replace('"', "\\\""))
}

/// Quotes a word for a shell, if it needs quotes.
pub fn quoted(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:".contains(&byte);
    if !text.is_empty() && text.bytes().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", escape(text).replace('\'', "'\\''"))
}

/// Joins the first texts, and counts the others.
pub fn list(all: impl IntoIterator<Item = impl ToString>, most: usize) -> String {
    let mut all = all.into_iter();
    let named: Vec<_> = all.by_ref().take(most).map(|it| it.to_string()).collect();
    match (all.next(), all.count()) {
        (None, _) => named.join(", "),
        (Some(last), 0) => format!("{}, {}", named.join(", "), last.to_string()),
        (Some(_), others) => format!("{} and {} more", named.join(", "), others + 1),
    }
}

/// Writes a number of problems.
pub fn problems(count: usize) -> String {
    format!("{count} problem{}", if count == 1 { "" } else { "s" })
}

/// Shortens a name to a number of columns, with one `…` for the missing part. A host name loses the
/// end of its domain first, which it shares with others. Then it loses its middle, because the
/// names of similar machines differ at their ends.
pub fn shorten(name: &str, columns: usize) -> String {
    let host = host(name);
    if width(name) <= columns || width(host) < columns {
        return without_end(name, columns);
    }
    without_middle(host, columns)
}

/// Shortens a printable text to a number of columns, with `…` instead of its end.
pub fn without_end(text: &str, columns: usize) -> String {
    if width(text) <= columns {
        return text.to_owned();
    }
    first(text.chars(), columns.saturating_sub(1)).into_iter().chain(['…']).collect()
}

/// Shortens a printable text to a number of columns, with `…` instead of its middle.
pub fn without_middle(text: &str, columns: usize) -> String {
    if width(text) <= columns {
        return text.to_owned();
    }
    let begin = first(text.chars(), columns / 2);
    let end = first(text.chars().rev(), (columns - columns / 2).saturating_sub(1));
    begin.into_iter().chain(['…']).chain(end.into_iter().rev()).collect()
}

/// Returns the first characters that fit into a number of columns.
fn first(characters: impl Iterator<Item = char>, columns: usize) -> Vec<char> {
    let mut used = 0;
    let fits = |character: &char| {
        used += character.width().unwrap_or(0);
        used <= columns
    };
    characters.take_while(fits).collect()
}

/// Returns a name without its domain. Domains end with a letter, so `10.0.0.7` has none.
fn host(name: &str) -> &str {
    let is_domain = |rest: &str| rest.ends_with(|last: char| last.is_ascii_alphabetic());
    name.split_once('.')
        .filter(|(host, rest)| !host.is_empty() && is_domain(rest))
        .map_or(name, |(host, _)| host)
}

/// Escapes unprintable characters in a text that may have escapes already.
pub fn printable(text: &str) -> String {
    let mut printable = String::with_capacity(text.len());
    for character in text.chars() {
        if is_printable(character) {
            printable.push(character);
        } else {
            printable.extend(character.escape_debug());
        }
    }
    printable
}

/// Returns `true` if a text has only printable ASCII and line breaks, which are safe everywhere.
pub fn is_plain(text: &str) -> bool {
    // Without an early exit in a chunk, the compiler can check many bytes at once.
    let is_plain = |byte: u8| matches!(byte, b' '..=b'~' | b'\n');
    let all = |piece: &[u8]| piece.iter().fold(true, |all, byte| all & is_plain(*byte));
    text.as_bytes().chunks(1024).all(all)
}

/// Returns `true` if a character is visible, and affects neither the terminal nor its neighbours.
pub fn is_printable(character: char) -> bool {
    matches!(character, '\\' | '"' | '\'') || character.escape_debug().len() == 1
}

/// Formats a value as indented JSON with printable characters only, for terminals.
pub fn json(value: &impl Serialize) -> String {
    serialize(value, Printable(PrettyFormatter::new())) + "\n"
}

/// Formats a value as one line of JSON with printable characters only.
pub fn json_line(value: &impl Serialize) -> String {
    serialize(value, Printable(serde_json::ser::CompactFormatter)) + "\n"
}

/// Formats a list as [`json`] does, item by item.
#[derive(Default)]
pub struct JsonList {
    has_items: bool,
    /// The text before the list that was not returned yet, if the list is a field of an object.
    object: Option<String>,
}

impl JsonList {
    const END: &str = "\n]\n";

    /// Formats an object whose last field is an empty list, with the items in that list.
    pub fn last_field_of(object: &impl Serialize) -> Self {
        let text = json(object);
        let start = text.strip_suffix("[]\n}\n").expect("the last field is an empty list");
        Self { has_items: false, object: Some(start.to_owned()) }
    }

    /// Returns the text from the end of the last item to the end of this one.
    pub fn item(&mut self, item: &impl Serialize) -> String {
        let mut text = json(&[item]);
        text.truncate(text.len() - Self::END.len());
        if std::mem::replace(&mut self.has_items, true) {
            text.replace_range(..1, ",");
        }
        self.nested(text)
    }

    /// Returns the text after the last item.
    pub fn end(&mut self) -> String {
        let end = if self.has_items { Self::END.trim_end() } else { "[]" };
        self.nested(end.to_owned()) + if self.object.is_some() { "\n}\n" } else { "\n" }
    }

    fn nested(&mut self, text: String) -> String {
        match &mut self.object {
            Some(start) => std::mem::take(start) + &text.replace('\n', "\n  "),
            None => text,
        }
    }
}

fn serialize(value: &impl Serialize, formatter: impl Formatter) -> String {
    let mut bytes = Vec::with_capacity(256);
    let mut serializer = serde_json::Serializer::with_formatter(&mut bytes, formatter);
    value
        .serialize(&mut serializer)
        .expect("all types of this crate can be JSON, and writing to memory cannot fail");
    String::from_utf8(bytes).expect("JSON is UTF-8")
}

/// Writes unprintable characters as `\uXXXX`, which has the same meaning in JSON.
struct Printable<F>(F);

/// Forwards the methods that decide about the layout to the inner formatter.
macro_rules! forward {
    ($($method:ident($($argument:ident: $type:ty),*);)+) => {
        $(fn $method<W>(&mut self, writer: &mut W $(, $argument: $type)*) -> io::Result<()>
        where
            W: ?Sized + Write,
        {
            self.0.$method(writer $(, $argument)*)
        })+
    };
}

impl<F: Formatter> Formatter for Printable<F> {
    forward! {
        begin_array();
        end_array();
        begin_array_value(first: bool);
        end_array_value();
        begin_object();
        end_object();
        begin_object_key(first: bool);
        begin_object_value();
        end_object_value();
    }

    fn write_string_fragment<W>(&mut self, writer: &mut W, fragment: &str) -> io::Result<()>
    where
        W: ?Sized + Write,
    {
        // The fast path: nearly all strings are printable ASCII.
        if fragment.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
            return writer.write_all(fragment.as_bytes());
        }
        for character in fragment.chars() {
            if is_printable(character) {
                writer.write_all(character.encode_utf8(&mut [0; 4]).as_bytes())?;
            } else {
                for unit in character.encode_utf16(&mut [0; 2]) {
                    write!(writer, "\\u{unit:04x}")?;
                }
            }
        }
        Ok(())
    }
}

/// Formats a table of printable cells. Columns are as wide as their widest cell.
pub fn table(header: &[String], rows: &[Vec<String>]) -> String {
    let widths = widths(header, rows);
    let lines = std::iter::once(header).chain(rows.iter().map(Vec::as_slice));
    lines.map(|cells| row(cells, &widths) + "\n").collect()
}

/// Returns the width of each column of a table.
pub fn widths(header: &[String], rows: &[Vec<String>]) -> Vec<usize> {
    let mut widths: Vec<_> = header.iter().map(|cell| width(cell)).collect();
    for row in rows {
        for (widest, cell) in widths.iter_mut().zip(row) {
            *widest = width(cell).max(*widest);
        }
    }
    widths
}

/// Formats one line of a table, without a line break. A cell that is too wide shifts the others.
pub fn row(cells: &[String], widths: &[usize]) -> String {
    let mut line = String::new();
    for (column, cell) in cells.iter().enumerate() {
        let widest = widths.get(column).copied().unwrap_or_default();
        line.push_str(cell);
        line.extend(std::iter::repeat_n(' ', widest.saturating_sub(width(cell)) + 2));
    }
    line.truncate(line.trim_end().len());
    line
}

/// Returns the number of columns that a text takes.
pub fn width(text: &str) -> usize {
    UnicodeWidthStr::width(text)
}

/// Returns the width of the terminal in columns, if stdout is a terminal.
pub fn columns() -> Option<usize> {
    let (columns, _) = io::stdout().is_terminal().then(ratatui::crossterm::terminal::size)?.ok()?;
    // Some terminals report a width of 0.
    Some(columns.into()).filter(|&columns| columns > 0)
}

/// Formats a time as in RFC 3339, in UTC and to the second.
pub fn timestamp(moment: SystemTime) -> String {
    date_and_time(moment) + "Z"
}

/// Formats a time as in RFC 3339, in UTC and to the millisecond.
pub fn timestamp_millis(moment: SystemTime) -> String {
    let millis = moment.duration_since(UNIX_EPOCH).map_or(0, |since| since.subsec_millis());
    format!("{}.{millis:03}Z", date_and_time(moment))
}

fn date_and_time(moment: SystemTime) -> String {
    let seconds = moment.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
    let (days, second) = (seconds / 86_400, seconds % 86_400);
    let (year, month, day) = date(days);
    let (hour, minute, second) = (second / 3600, second / 60 % 60, second % 60);
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}")
}

/// Converts days since 1970-01-01 to year, month and day. It counts in years that begin in March,
/// so that the leap day comes last.
fn date(days: u64) -> (u64, u64, u64) {
    const FROM_MARCH_0000: u64 = 719_468;
    const FOUR_CENTURIES: u64 = 146_097;
    let days = days + FROM_MARCH_0000;
    let (era, day) = (days / FOUR_CENTURIES, days % FOUR_CENTURIES);
    let year = (day - day / 1460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let month = (5 * day + 2) / 153;
    let day = day - (153 * month + 2) / 5 + 1;
    let (month, next) = if month < 10 { (month + 3, 0) } else { (month - 9, 1) };
    (era * 400 + year + next, month, day)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn control_and_bidi_characters_are_escaped() {
        let table = [
            ("web-1", "web-1"),
            ("zürich 北京", "zürich 北京"),
            ("it's \"quoted\"", "it's \"quoted\""),
            ("a\u{1b}[2Jb", "a\\u{1b}[2Jb"),
            ("a\nb\r\t\0", "a\\nb\\r\\t\\0"),
            ("\u{9b}31m", "\\u{9b}31m"),
            ("\u{202e}txt.exe", "\\u{202e}txt.exe"),
            ("zero\u{200b}width", "zero\\u{200b}width"),
            ("e\u{301}", "e\\u{301}"),
            ("back\\n", "back\\\\n"),
        ];
        for (text, expected) in table {
            assert_eq!(escape(text), expected, "{text:?}");
            assert_eq!(printable(expected), expected, "{text:?}");
            assert!(printable(text).chars().all(is_printable), "{text:?}");
        }
    }

    #[test]
    fn a_cell_that_could_look_like_several_is_quoted() {
        let table = [
            ("web-1", "web-1"),
            ("zürich", "zürich"),
            ("", "\"\""),
            ("a  10.0.0.1:7946  alive", "\"a  10.0.0.1:7946  alive\""),
            ("a\u{1b}[2J", "\"a\\u{1b}[2J\""),
            ("x,role=db", "\"x,role=db\""),
            ("say \"hi\"", "\"say \\\"hi\\\"\""),
            ("a\u{a0}b", "\"a\\u{a0}b\""),
        ];
        for (text, expected) in table {
            assert_eq!(cell(text), expected, "{text:?}");
        }
    }

    #[test]
    fn similar_names_remain_distinct_when_shortened() {
        let table = [
            ("web-1", 5, "web-1"),
            ("ip-10-12-13-14", 12, "ip-10-…13-14"),
            ("ip-10-12-13-14.eu-central-1.compute.internal", 20, "ip-10-12-13-14.eu-c…"),
            ("ip-10-12-13-14.eu-central-1.compute.internal", 15, "ip-10-12-13-14…"),
            ("ip-10-12-13-14.eu-central-1.compute.internal", 12, "ip-10-…13-14"),
            ("shop.orders.worker-17", 12, "shop.o…er-17"),
            ("10.12.13.14.15", 8, "10.1….15"),
            ("名前名前名前1", 8, "名前…前1"),
            ("abc", 1, "…"),
        ];
        for (name, columns, expected) in table {
            let short = shorten(name, columns);
            assert_eq!(short, expected);
            assert!(width(&short) <= columns, "{short}");
        }
    }

    #[test]
    fn json_has_only_printable_characters_and_the_same_meaning() {
        let text = "a\u{1b}\u{9b}\u{202e}\u{e0001}\u{7f}\"\\'ü\n";
        for json in [json(&[text]), json_line(&[text])] {
            let ends = json.trim_end();
            assert!(ends.chars().all(|c| is_printable(c) || c == '\n'), "{json:?}");
            assert_eq!(serde_json::from_str::<[String; 1]>(&json).unwrap(), [text]);
        }
        assert_eq!(json_line(&text).lines().count(), 1);
    }

    #[test]
    fn a_list_that_is_formatted_item_by_item_equals_the_whole() {
        let object = |list: &[&[&str]]| serde_json::json!({ "a": ["x"], "list": list });
        let items: [&[&str]; 3] = [&["a\n", "b"], &[], &["c"]];
        for items in [&items[..0], &items[..1], &items] {
            let text = |mut list: JsonList| {
                items.iter().map(|item| list.item(item)).collect::<String>() + &list.end()
            };
            assert_eq!(text(JsonList::default()), json(&items));
            assert_eq!(text(JsonList::last_field_of(&object(&[]))), json(&object(items)));
        }
    }

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let cells =
            |cells: &[&str]| cells.iter().map(|cell| (*cell).to_owned()).collect::<Vec<_>>();
        let rows = [cells(&["a", "züri"]), cells(&["longer", ""])];
        let header = cells(&["NAME", "TAG"]);
        assert_eq!(table(&header, &rows), "NAME    TAG\na       züri\nlonger\n");
        assert_eq!(table(&header, &[]), "NAME  TAG\n");
        assert_eq!(row(&cells(&["too wide", "b"]), &[4, 3]), "too wide  b");
    }

    #[test]
    fn timestamps_follow_the_calendar() {
        let table = [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_399, "2000-02-28T23:59:59Z"),
            (951_782_400, "2000-02-29T00:00:00Z"),
            (1_709_251_200, "2024-03-01T00:00:00Z"),
            (1_767_225_599, "2025-12-31T23:59:59Z"),
            (4_107_542_400, "2100-03-01T00:00:00Z"),
        ];
        for (seconds, expected) in table {
            assert_eq!(timestamp(UNIX_EPOCH + Duration::from_secs(seconds)), expected);
        }
        let moment = UNIX_EPOCH + Duration::from_millis(1_709_251_200_007);
        assert_eq!(timestamp_millis(moment), "2024-03-01T00:00:00.007Z");
    }
}
