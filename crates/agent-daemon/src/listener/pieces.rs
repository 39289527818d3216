//! Long responses, whose text is made piece by piece while the client reads it.

use std::convert::Infallible;
use std::iter;

use axum::body::{Body, Bytes};
use axum::http::header::{self, HeaderName};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::{Stream, StreamExt, stream};

use crate::api::Payload;
use crate::output::{self, JsonList};

/// The header of JSON responses.
pub(crate) const JSON: (HeaderName, &str) = (header::CONTENT_TYPE, "application/json");
/// The size from which a piece is sent, in bytes.
const PIECE: usize = 32 << 10;

/// The parts of a text, which are made on demand.
pub(crate) trait Text: Iterator<Item = String> + Send + 'static {}

impl<T: Iterator<Item = String> + Send + 'static> Text for T {}

/// Returns a response with this JSON. A short one has a `Content-Length`.
pub(crate) fn json(text: impl Text) -> Response {
    let mut pieces = joined(text);
    let first = pieces.next().unwrap_or_default();
    if first.len() < PIECE {
        return ([JSON], first).into_response();
    }
    let pieces = stream(iter::once(first).chain(pieces)).map(Ok::<_, Infallible>);
    ([JSON], Body::from_stream(pieces)).into_response()
}

/// Returns the pieces of a text. Between two full ones, other requests get their turn.
pub(crate) fn stream(text: impl Text) -> impl Stream<Item = Bytes> + Send {
    stream::iter(joined(text)).then(async |piece| {
        if piece.len() >= PIECE {
            tokio::task::yield_now().await;
        }
        piece.into()
    })
}

/// Joins parts until they fill a piece. Only the last piece is shorter than [`PIECE`].
fn joined(text: impl Text) -> impl Text {
    let mut parts = text.fuse();
    iter::from_fn(move || {
        let mut piece = parts.next()?;
        while piece.len() < PIECE
            && let Some(part) = parts.next()
        {
            piece.push_str(&part);
        }
        Some(piece)
    })
}

/// Returns the text of [`output::json`] for a list. `text` formats one item with
/// [`JsonList::item`].
pub(crate) fn list<T: Send + 'static, P: Text>(
    items: impl Iterator<Item = T> + Send + 'static,
    text: impl Fn(T, &mut JsonList) -> P + Send + 'static,
) -> impl Text {
    let mut list = JsonList::default();
    items.map(Some).chain([None]).flat_map(move |item| {
        let end = item.is_none().then(|| list.end());
        item.map(|item| text(item, &mut list)).into_iter().flatten().chain(end)
    })
}

/// The value of an entry. JSON can need six bytes for each of its bytes, so a view has only a
/// [blank](Value::blank), which is [filled](fill) in pieces.
pub(crate) struct Value {
    bytes: Bytes,
    is_text: bool,
}

/// The bytes of a value that are encoded at once. Base64 needs a multiple of three.
const SLICE: usize = 6 << 10;

impl Value {
    pub(crate) fn new(bytes: Bytes) -> Self {
        Self { is_text: str::from_utf8(&bytes).is_ok(), bytes }
    }

    /// Returns an empty payload of the form that this value needs.
    pub(crate) fn blank(&self) -> Payload {
        if self.is_text { Payload::default() } else { Payload::encoded(&[]) }
    }

    /// Returns the place between the quotes of the first blank. A string cannot contain such a text,
    /// because its quotes would be escaped.
    fn place_in(&self, json: &str) -> usize {
        let field = if self.is_text { "\"value\":" } else { "\"base64\":" };
        let field = json.find(field).expect("the view has a blank") + field.len();
        field + json[field..].find('"').expect("a blank is a string") + 1
    }
}

impl Iterator for Value {
    type Item = String;

    fn next(&mut self) -> Option<String> {
        if self.bytes.is_empty() {
            return None;
        }
        let slice = &self.bytes[..self.bytes.len().min(SLICE)];
        let (length, part) = if self.is_text {
            // This leaves a character that the slice cuts for the next one.
            let text = slice.utf8_chunks().next()?.valid();
            let quoted = output::json_line(&text);
            (text.len(), quoted[1..quoted.len() - "\"\n".len()].to_owned())
        } else {
            (slice.len(), STANDARD.encode(slice))
        };
        self.bytes = self.bytes.slice(length..);
        Some(part)
    }
}

/// Returns a text with these values in its blanks, in their order.
pub(crate) fn fill(mut json: String, values: Vec<Value>) -> impl Text {
    let mut parts = Vec::new();
    for value in values {
        let rest = json.split_off(value.place_in(&json));
        parts.push((std::mem::replace(&mut json, rest), Some(value)));
    }
    parts.push((json, None));
    parts
        .into_iter()
        .flat_map(|(before, value)| iter::once(before).chain(value.into_iter().flatten()))
}

#[cfg(test)]
mod tests {
    use serde::Serialize;

    use super::*;

    #[derive(Serialize)]
    struct View {
        key: &'static str,
        value: Payload,
    }

    const KEY: &str = r#""value": "", "base64":"" \"#;

    #[test]
    fn the_pieces_of_a_list_are_short_and_equal_to_its_whole_text() {
        let long = |text: &[u8]| Bytes::from(text.repeat(PIECE));
        let values = [b"", &b"\""[..], b"\xff", b"\0", "aü€😀\u{202e}".as_bytes(), b"\xfe\n"];
        let values = values.map(long).into_iter().chain(values.map(Bytes::from_static));
        let values = Vec::from_iter(values);
        for values in [&values[..0], &values[..1], &values] {
            let text = list(Vec::from(values).into_iter(), |bytes, list| {
                let (ours, winner) = (Value::new(bytes), Value::new(Bytes::from_static(b"\x80")));
                let views = [&ours, &winner].map(|it| View { key: KEY, value: it.blank() });
                fill(list.item(&views), vec![ours, winner])
            });
            let pieces = Vec::from_iter(joined(text));
            assert!(pieces.iter().all(|piece| piece.len() <= PIECE + 6 * SLICE));
            let view = |bytes: &[u8]| View { key: KEY, value: Payload::new(bytes) };
            let whole = Vec::from_iter(values.iter().map(|it| [view(it), view(b"\x80")]));
            assert!(pieces.concat() == output::json(&whole));
        }
    }
}
