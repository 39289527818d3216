//! The stores of a running agent.

use std::collections::BTreeMap;

use mingle::Cluster;
use mingle_store::{OpenError, Store};

use crate::api::StoreView;
use crate::exit::Failure;
use crate::settings::stores::{DEFAULT_STORE, StoreArgs};

/// The open stores, by name.
#[derive(Default)]
pub(crate) struct Stores(pub(crate) BTreeMap<String, Store>);

impl Stores {
    pub(crate) async fn open(cluster: &Cluster, args: &StoreArgs) -> Result<Self, Failure> {
        let limit = usize::try_from(args.store_size).unwrap_or(usize::MAX);
        let mut stores = BTreeMap::new();
        for name in args.store.iter().map(String::as_str).chain([DEFAULT_STORE]) {
            match Store::open_with_limit(cluster, name, limit).await {
                Ok(store) => _ = stores.insert(name.to_owned(), store),
                Err(OpenError::AlreadyOpen { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(Self(stores))
    }

    /// Returns `true` if a store serves old data because of its limit.
    pub(crate) fn is_behind(&self) -> bool {
        self.0.values().any(|store| store.status().is_behind)
    }

    pub(crate) fn views(&self) -> Vec<StoreView> {
        let view = |(name, store): (&String, &Store)| {
            let status = store.status();
            StoreView {
                name: name.clone(),
                keys: status.items,
                bytes: status.bytes,
                limit_bytes: status.limit,
                writes: status.writes,
                contacts: status.contacts,
                saved: status.file.is_some(),
            }
        };
        self.0.iter().map(view).collect()
    }
}

impl From<OpenError> for Failure {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Start(error) if !error.is_transient() => Self::Invalid(error.to_string()),
            error => Self::Failed(error.to_string()),
        }
    }
}
