//! Tells the user that the agent's copy of a store is incomplete.

use crate::api::{StoreView, TransferView};
use crate::commands::client::Client;
use crate::exit::Failure;
use crate::output;

/// Describes how far a store is behind. Every write lags for a moment, which is not worth a word.
pub(in crate::commands) fn progress(store: &StoreView) -> Option<String> {
    let first = store.is_receiving().then(|| "first sync in progress".to_owned());
    let transfer = store.transfer.map(|TransferView { received_bytes, total_bytes }| {
        let total = total_bytes.map(|total| format!(" of {total}")).unwrap_or_default();
        format!("received {received_bytes}{total} bytes")
    });
    let lag = (store.lag_ms >= 1000).then(|| format!("{}s behind", store.lag_ms / 1000));
    [first, transfer, lag].into_iter().flatten().reduce(|one, other| one + ", " + &other)
}

/// Returns the progress of an unfinished first sync.
pub(super) fn unfinished(client: &Client, store: &str) -> Result<Option<String>, Failure> {
    let stores: Vec<StoreView> = match client.get("/v1/kv") {
        // A proxy may allow only the paths of some keys. Otherwise the read itself reports the error.
        Err(Failure::Refused { .. }) => return Ok(None),
        Err(failure) if failure == client.not_an_agent() => return Ok(None),
        stores => stores?,
    };
    Ok(stores.iter().find(|it| it.name == store && it.is_receiving()).and_then(progress))
}

pub(super) fn warn(unfinished: Option<String>) {
    if let Some(progress) = unfinished {
        output::warn(&format!("the agent's entries may be missing or stale: {progress}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_has_only_the_known_parts() {
        let of_0_4 = r#"{"name": "default", "keys": 0, "bytes": 0, "limit_bytes": 9, "writes": 0,
                         "contacts": 1, "saved": false}"#;
        let mut store: StoreView = serde_json::from_str(of_0_4).unwrap();
        store.lag_ms = 999;
        assert_eq!(progress(&store), None);
        store.transfer = Some(TransferView { received_bytes: 5, total_bytes: None });
        assert_eq!(progress(&store).unwrap(), "received 5 bytes");
        store.transfer = Some(TransferView { received_bytes: 5, total_bytes: Some(8) });
        (store.first_sync, store.lag_ms) = ("receiving".to_owned(), 7500);
        let expected = "first sync in progress, received 5 of 8 bytes, 7s behind";
        assert_eq!(progress(&store).unwrap(), expected);
    }
}
