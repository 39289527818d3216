//! Resolves the peers that the application lists.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::warn;

use crate::addresses::join::ResolveError;
use crate::joining::lookup::Lookup;
use crate::replication::Core;

/// The peers as the application wrote them.
#[derive(Clone, Debug)]
pub(super) struct PeerList {
    texts: watch::Sender<Vec<String>>,
    lookup: Arc<Lookup>,
}

/// The pause between lookups.
const REFRESH: Duration = Duration::from_secs(30);
/// The first pause after a failed lookup. It doubles up to [`REFRESH`].
const RETRY: Duration = Duration::from_secs(1);

impl PeerList {
    pub(super) fn new(lookup: Lookup) -> Self {
        Self { texts: watch::Sender::default(), lookup: Arc::new(lookup) }
    }

    pub(super) fn set(&self, mut texts: Vec<String>) -> Result<(), ResolveError> {
        texts.iter().try_for_each(|text| self.lookup.check(text))?;
        texts.sort();
        self.texts.send_replace(texts);
        Ok(())
    }

    /// Keeps the machine's list up to date. A name keeps its last addresses while lookups fail.
    pub(super) async fn follow(&self, core: &Core, own: SocketAddr) {
        let (mut texts, mut retry) = (self.texts.subscribe(), RETRY);
        let (mut found, mut listed) = (BTreeMap::new(), BTreeSet::new());
        loop {
            let wanted = texts.borrow_and_update().clone();
            found.retain(|text, _| wanted.binary_search(text).is_ok());
            let (mut lookups, mut pause) = (JoinSet::new(), REFRESH);
            for (text, lookup) in wanted.into_iter().map(|text| (text, Arc::clone(&self.lookup))) {
                lookups.spawn(async move { (lookup.find(&text).await, text) });
            }
            while let Some(Ok((result, text))) = lookups.join_next().await {
                match result {
                    Ok(mut peers) => {
                        peers.retain(|&peer| peer != own);
                        peers.iter().for_each(|&peer| core.input().machine.add_peer(peer));
                        found.insert(text, peers);
                    }
                    Err(error) => {
                        warn!(peer = text, %error, "a peer can't be resolved; still trying");
                        pause = retry;
                    }
                }
            }
            let current: BTreeSet<SocketAddr> = found.values().flatten().copied().collect();
            listed.difference(&current).for_each(|&peer| core.input().machine.remove_peer(peer));
            listed = current;
            retry = if pause == retry { (retry * 2).min(REFRESH) } else { RETRY };
            // Both the timeout and a new list start the next round.
            let _ = tokio::time::timeout(pause, texts.changed()).await;
        }
    }
}
