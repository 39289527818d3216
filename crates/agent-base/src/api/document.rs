//! The `OpenAPI` document. A test in `http/openapi.rs` generates it, so the program compiles without utoipa.

use serde_json::Value;

pub const TEXT: &str = include_str!("openapi.json");

/// Returns the part at a JSON pointer, or `null`.
pub fn part(pointer: &str) -> Value {
    let mut document: Value = serde_json::from_str(TEXT).expect("the document is generated JSON");
    document.pointer_mut(pointer).map(Value::take).unwrap_or_default()
}

/// Returns the keys of an object.
pub fn keys(object: &Value) -> Vec<String> {
    object.as_object().map(|it| it.keys().cloned().collect()).unwrap_or_default()
}
