//! The stores of a running agent.

use std::collections::BTreeMap;
use std::iter;
use std::sync::Arc;

use mingle::Cluster;
use mingle_store::{Entry, HoldError, OpenError, Store, Write, WriteError};

use crate::api::{StoreView, WriteAnswer};
use crate::error::{Code, Error};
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

    pub(crate) fn get(&self, name: &str) -> Result<Store, Error> {
        self.0.get(name).cloned().ok_or_else(|| {
            let open = self.0.keys();
            let detail = format!(
                "this agent has no store {name:?}, only {open:?}; start it with --store NAME"
            );
            Error::new(Code::UnknownStore, detail)
        })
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

pub(crate) fn entry(store: &Store, key: &str) -> Result<Entry, Error> {
    store.get(key).ok_or_else(|| {
        let detail = format!("there is no key {key:?}; see the keys in \"mingle kv list\"");
        Error::new(Code::UnknownKey, detail)
    })
}

/// The bytes of entries that a listing takes from the store at once.
const PAGE: usize = 128 << 10;

/// Lists the entries with a prefix, ordered by key. Each page is read when it is needed.
pub(crate) fn pages(store: Store, prefix: String) -> impl Iterator<Item = Vec<Entry>> + Send {
    let mut last: Arc<str> = Arc::default();
    iter::from_fn(move || {
        let page = store.list_after(&prefix, &last, PAGE);
        last = Arc::clone(&page.last()?.key);
        Some(page)
    })
}

/// Carries out a write, and waits for the confirmations that it asks for.
pub(crate) async fn write(write: Write) -> Result<WriteAnswer, Error> {
    let written = write.await?;
    Ok(WriteAnswer {
        version: written.version.to_string(),
        removed: written.removed,
        holders: written.holders.iter().map(ToString::to_string).collect(),
    })
}

impl From<WriteError> for Error {
    fn from(error: WriteError) -> Self {
        let code = match error {
            WriteError::Full(_) => Code::StoreFull,
            WriteError::Unconfirmed(HoldError::Disk { .. }) => Code::DiskFailed,
            WriteError::Unconfirmed(_) => Code::Unconfirmed,
            WriteError::Closed => Code::Stopping,
            _ => Code::InvalidRequest,
        };
        Self::new(code, error.to_string())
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
