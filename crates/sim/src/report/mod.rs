//! Presents results as text and as pages.

pub mod beside;
pub(crate) mod page;
mod story;
mod tables;
mod terminal;

pub use tables::{comparison, summary};
pub use terminal::{BETWEEN_LINES, REDRAW, exit_on_closed_pipe, watched};
