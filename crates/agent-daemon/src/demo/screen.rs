use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use mingle::State;
use ratatui::crossterm::event::{self, Event, KeyCode, KeyModifiers};
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, Cell, Paragraph, Row, Table};
use ratatui::{DefaultTerminal, Frame};

use super::progress::{Contents, Kind, Message, Progress};
use crate::exit::Failure;

/// Draws the progress on the terminal, in a separate thread.
pub(super) struct Screen {
    done: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

/// The time between two frames.
const FRAME_TIME: Duration = Duration::from_millis(100);

impl Screen {
    pub(super) fn open(progress: Arc<Progress>) -> Result<Self, Failure> {
        let terminal = ratatui::try_init().map_err(|error| {
            Failure::Failed(format!(
                "can't draw on this terminal: {error}; pipe into cat for plain text"
            ))
        })?;
        let done = Arc::new(AtomicBool::new(false));
        let is_done = Arc::clone(&done);
        let thread = std::thread::spawn(move || draw_until_done(terminal, &progress, &is_done));
        Ok(Self { done, thread })
    }

    /// Restores the terminal.
    pub(super) fn close(self) {
        self.done.store(true, Ordering::Relaxed);
        // The thread has already reported its own panic.
        let _ = self.thread.join();
        ratatui::restore();
    }
}

fn draw_until_done(mut terminal: DefaultTerminal, progress: &Progress, done: &AtomicBool) {
    while !done.load(Ordering::Relaxed) {
        let contents = progress.contents().clone();
        let elapsed = progress.elapsed();
        if terminal.draw(|frame| draw(frame, &contents, elapsed)).is_err()
            || wants_to_quit(progress)
        {
            progress.quit().notify_one();
            return;
        }
    }
}

/// Waits until the next frame is due, and handles a key. Returns `true` if the user quits.
fn wants_to_quit(progress: &Progress) -> bool {
    match event::poll(FRAME_TIME) {
        Ok(false) => false,
        Ok(true) => match event::read() {
            Ok(Event::Key(key)) => {
                if matches!(key.code, KeyCode::Char(' ') | KeyCode::Enter) {
                    progress.skip();
                }
                let is_interrupt =
                    key.code == KeyCode::Char('c') && key.modifiers == KeyModifiers::CONTROL;
                is_interrupt || matches!(key.code, KeyCode::Char('q') | KeyCode::Esc)
            }
            Ok(_) | Err(_) => false,
        },
        Err(_) => true,
    }
}

fn draw(frame: &mut Frame<'_>, contents: &Contents, elapsed: Duration) {
    let rows = u16::try_from(contents.names.len() + 3).unwrap_or(u16::MAX);
    let height = rows.min(frame.area().height / 2);
    let [above, below, last] =
        Layout::vertical([Constraint::Length(height), Constraint::Fill(1), Constraint::Length(1)])
            .areas(frame.area());
    let seconds = elapsed.as_secs();
    let title =
        format!(" mingle demo, {seconds} s: each column is one agent's view of all members ");
    frame.render_widget(views(contents, above).block(Block::bordered().title(title)), above);
    let room = usize::from(below.height.saturating_sub(2));
    frame.render_widget(events(contents, room, usize::from(below.width)), below);
    frame.render_widget(Paragraph::new(help()), last);
}

/// Draws how each agent sees each member. A narrow terminal shows letters instead of words. A short
/// one shows only the last members, because most steps are about them.
fn views(contents: &Contents, area: Rect) -> Table<'_> {
    let columns = u16::try_from(contents.names.len() + 1).unwrap_or(u16::MAX);
    let is_wide = columns.saturating_mul(9) < area.width;
    let room = usize::from(area.height.saturating_sub(3));
    let hidden = contents.names.len().saturating_sub(room);
    let header = contents.names.iter().map(|name| Cell::from(name.as_str()));
    let header = Row::new(std::iter::once(Cell::from("")).chain(header)).style(Modifier::BOLD);
    let rows = contents.names.iter().enumerate().skip(hidden).map(|(member, name)| {
        let cells = contents.views.iter().map(|view| {
            let state = view.as_ref().map(|view| view.get(member).copied().flatten());
            let symbol = symbol(state);
            Cell::from(if is_wide { symbol } else { letter(&symbol) })
        });
        Row::new(std::iter::once(Cell::from(name.as_str())).chain(cells))
    });
    let width = Constraint::Length(if is_wide { 8 } else { 2 });
    let widths = std::iter::repeat_n(width, contents.names.len() + 1);
    Table::new(rows, widths).header(header)
}

/// Returns a word in a colour, so that it is readable without the colour.
fn symbol(state: Option<Option<State>>) -> Span<'static> {
    match state {
        None => Span::raw(""),
        Some(None) => Span::styled("-", Color::DarkGray),
        Some(Some(State::Alive)) => Span::styled("alive", Color::Green),
        Some(Some(State::Suspect)) => Span::styled("suspect", Color::Yellow),
        Some(Some(State::Dead)) => Span::styled("dead", Color::Red),
        Some(Some(State::Left)) => Span::styled("left", Color::DarkGray),
    }
}

/// Returns the first letter of a word, in its colour.
fn letter(symbol: &Span<'_>) -> Span<'static> {
    Span::styled(symbol.content.chars().take(1).collect::<String>(), symbol.style)
}

/// Returns the latest lines that fit.
fn events(contents: &Contents, room: usize, width: usize) -> Paragraph<'_> {
    let width = width.saturating_sub(MARGIN + 2).max(20);
    let mut rows: Vec<_> = contents.lines.iter().flat_map(|line| rows(line, width)).collect();
    rows.drain(..rows.len().saturating_sub(room));
    Paragraph::new(rows).block(Block::bordered().title(" events "))
}

/// The columns before the text of a line.
const MARGIN: usize = 11;

fn rows(line: &Message, width: usize) -> impl Iterator<Item = Line<'_>> {
    let style = match line.kind {
        Kind::Step => Style::new().add_modifier(Modifier::BOLD),
        Kind::Command(_) => Style::new().fg(Color::Cyan),
        Kind::Detail => Style::new(),
    };
    wrap(&line.text, width).into_iter().enumerate().map(move |(row, text)| {
        let margin = match (row, &line.kind) {
            (0, Kind::Step) => format!("{:7.2} s  ", line.at.as_secs_f64()),
            (0, Kind::Detail) => format!("{:>MARGIN$}", "- "),
            _ => " ".repeat(MARGIN),
        };
        Line::from(vec![Span::styled(margin, Color::DarkGray), Span::styled(text, style)])
    })
}

/// Breaks a text between words. A paragraph could do that too, but would not indent the further rows,
/// or tell how many there are.
fn wrap(mut text: &str, width: usize) -> Vec<&str> {
    let mut rows = Vec::new();
    while let Some((limit, _)) = text.char_indices().nth(width) {
        let end = text[..limit].rfind(' ').filter(|&end| end > 0).unwrap_or(limit);
        rows.push(&text[..end]);
        text = text[end..].trim_start();
    }
    rows.push(text);
    rows
}

fn help() -> Line<'static> {
    Line::from(Span::styled(" press space to skip a pause, or q to quit", Color::DarkGray))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lines_break_between_words_if_they_can() {
        assert_eq!(wrap("one two", 7), ["one two"]);
        assert_eq!(wrap("one two three", 9), ["one two", "three"]);
        assert_eq!(wrap("127.0.0.1:7946 µs", 9), ["127.0.0.1", ":7946 µs"]);
    }
}
