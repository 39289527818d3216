//! `mingle top`: the members and events of an agent on a live screen.

mod picture;
mod state;

use std::io::{self, IsTerminal};
use std::sync::mpsc::{Receiver, TryRecvError};
use std::time::{Duration, Instant};

use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event, KeyCode, KeyEvent, KeyModifiers};

use self::state::State;
use crate::api::{RecorderView, SelfView};
use crate::commands::TIMEOUT;
use crate::commands::client::{Client, Step, read_ahead};
use crate::exit::Failure;
use crate::settings::cli::{SortBy, TopArgs};

/// Draws the screen until the agent stops or the user quits.
pub fn top(args: &TopArgs) -> Result<(), Failure> {
    if !io::stdout().is_terminal() {
        let detail = "top needs a terminal; for a pipe, use \"mingle members --watch\"";
        return Err(Failure::Invalid(detail.to_owned()));
    }
    let client = Client::new(&args.agent, TIMEOUT)?.reconnecting(&args.reconnect);
    // Subscribe before reading the history, so that no event is lost between the two. `State` drops
    // duplicates.
    let mut steps = client.follow("/v1/watch");
    let first = steps.wait()?;
    let itself: SelfView = client.get("/v1/self")?;
    let past: RecorderView = client.get("/v1/recorder")?;
    let receiver = read_ahead(first.map(|event| Ok(Step::Event(event))).into_iter().chain(steps));
    let mut terminal = ratatui::try_init()
        .map_err(|error| Failure::Failed(format!("cannot draw on this terminal: {error}")))?;
    let end = run(&mut terminal, &receiver, State::new(args.sort, &itself, past));
    ratatui::restore();
    match end? {
        End::Quit => Ok(()),
        End::AgentStopped => crate::output::print("the agent has stopped\n"),
    }
}

/// The reason for closing the screen.
enum End {
    Quit,
    AgentStopped,
}

/// The time until the screen is drawn again.
const REDRAW: Duration = Duration::from_millis(200);

fn run(
    terminal: &mut DefaultTerminal,
    events: &Receiver<Result<Step, Failure>>,
    mut state: State,
) -> Result<End, Failure> {
    let mut last_event = Instant::now();
    loop {
        loop {
            match events.try_recv() {
                Ok(step) => match step? {
                    Step::Event(event) => {
                        last_event = Instant::now();
                        state.take(event);
                    }
                    // The screen shows for how long there has been no data.
                    Step::Outage(_) => {}
                },
                Err(TryRecvError::Empty) => break,
                Err(TryRecvError::Disconnected) => return Ok(End::AgentStopped),
            }
        }
        let draw_error = |error: io::Error| Failure::Failed(format!("drawing failed: {error}"));
        terminal
            .draw(|frame| picture::draw(frame, &mut state, last_event.elapsed()))
            .map_err(draw_error)?;
        if event::poll(REDRAW).map_err(draw_error)?
            && let Event::Key(key) = event::read().map_err(draw_error)?
            && on_key(&mut state, key) == Action::Quit
        {
            return Ok(End::Quit);
        }
    }
}

#[derive(PartialEq, Eq)]
enum Action {
    Continue,
    Quit,
}

fn on_key(state: &mut State, key: KeyEvent) -> Action {
    match key.code {
        KeyCode::Char('q') | KeyCode::Esc => return Action::Quit,
        KeyCode::Char('c') if key.modifiers == KeyModifiers::CONTROL => return Action::Quit,
        KeyCode::Char('n') => state.sort = SortBy::Name,
        KeyCode::Char('s') => state.sort = SortBy::State,
        KeyCode::Char('r') => state.sort = SortBy::Rtt,
        KeyCode::Char('t') => state.sort = SortBy::Since,
        KeyCode::Up => state.scroll = state.scroll.saturating_sub(1),
        KeyCode::Down => state.scroll = state.scroll.saturating_add(1),
        KeyCode::PageUp => state.scroll = state.scroll.saturating_sub(20),
        KeyCode::PageDown => state.scroll = state.scroll.saturating_add(20),
        KeyCode::Home => state.scroll = 0,
        _ => {}
    }
    Action::Continue
}
