//! The features, each reduced to one act of the member `a` that another member can see.

use std::sync::Mutex;

use mingle::member_state::{self, MemberState, UpdateKind};
use mingle::serf::{Incoming, Listener, Serf};
use mingle::{Cluster, Item};
use mingle_council::{Council, Leaders, Lock, Name};
use mingle_services::{Service, Services, Status};
use mingle_store::{Change, Store};

pub(crate) trait Feature: Sized {
    /// `true` if a second handle shares the first one's state, instead of being refused.
    const IS_SHARED: bool;
    const METRIC: &'static str;

    async fn open(cluster: &Cluster) -> Option<Self>;

    /// Does what a cluster needs once, before the first act.
    async fn prepare(&self) {}

    /// Lets this reader and the owner learn of each other's feature.
    async fn meet(&mut self, _own: &Cluster, _owner: &Cluster) {}

    async fn act(&self) -> bool;

    /// Waits for the act. Returns `false` if the watch ends first.
    async fn sees(&mut self) -> bool;

    /// Returns `true` if this reader is in the state that a complete shutdown of `a` promises.
    async fn is_handed_over(&mut self) -> bool {
        self.sees().await
    }
}

pub(crate) struct State(MemberState, member_state::Watch);

impl Feature for State {
    const IS_SHARED: bool = false;
    const METRIC: &'static str = "member_state_bytes";

    async fn open(cluster: &Cluster) -> Option<Self> {
        let state = MemberState::open(cluster).await.ok()?;
        let watch = state.watch("");
        Some(Self(state, watch))
    }

    async fn meet(&mut self, own: &Cluster, owner: &Cluster) {
        assert!(owner.join([own.local_addr()]).await.succeeded());
        while self.1.next().await.unwrap().member != owner.name() {}
    }

    async fn act(&self) -> bool {
        // It does not fit into a note, so the reader must fetch it.
        self.0.set("key", vec![1; 100_000]).is_ok()
    }

    async fn sees(&mut self) -> bool {
        while let Some(update) = self.1.next().await {
            match update.kind {
                UpdateKind::Appeared(keys) if keys.contains_key("key") => return true,
                UpdateKind::Changed(_) => return true,
                _ => {}
            }
        }
        false
    }
}

pub(crate) struct Offers(Services, mingle_services::Watch);

impl Feature for Offers {
    const IS_SHARED: bool = true;
    const METRIC: &'static str = "services";

    async fn open(cluster: &Cluster) -> Option<Self> {
        let services = Services::open(cluster);
        let watch = services.watch("web");
        Some(Self(services, watch))
    }

    async fn act(&self) -> bool {
        let offered = self.0.offer(Service::new("web", 80), Status::Passing);
        offered.is_ok() && self.0.announced().await.is_ok()
    }

    async fn sees(&mut self) -> bool {
        while let Some(instances) = self.1.next().await {
            if instances.healthy().next().is_some() {
                return true;
            }
        }
        false
    }

    async fn is_handed_over(&mut self) -> bool {
        self.0.caught_up().await;
        self.0.pick("web").is_none()
    }
}

pub(crate) struct Keys(Store, mingle_store::Watch);

impl Feature for Keys {
    const IS_SHARED: bool = false;
    const METRIC: &'static str = "replica_items";

    async fn open(cluster: &Cluster) -> Option<Self> {
        let store = Store::open(cluster, "default").await.ok()?;
        let watch = store.watch("");
        Some(Self(store, watch))
    }

    async fn act(&self) -> bool {
        self.0.put("key", "value").held_by(1).await.is_ok()
    }

    async fn sees(&mut self) -> bool {
        while let Some(change) = self.1.next().await {
            if matches!(change, Change::Put(_)) {
                return true;
            }
        }
        false
    }
}

pub(crate) struct Locks {
    council: Council,
    holders: Leaders,
    held: Mutex<Option<Lock>>,
    name: String,
}

impl Feature for Locks {
    const IS_SHARED: bool = false;
    const METRIC: &'static str = "council_voters";

    async fn open(cluster: &Cluster) -> Option<Self> {
        let council = Council::join(cluster).await.ok()?;
        let (holders, name) = (council.watch(Name::lock("job")), cluster.name().to_owned());
        Some(Self { council, holders, held: Mutex::default(), name })
    }

    async fn prepare(&self) {
        self.council.create([&self.name]).await.unwrap();
    }

    async fn act(&self) -> bool {
        let Ok(lock) = self.council.lock("job").await else { return false };
        *self.held.lock().unwrap() = Some(lock);
        true
    }

    async fn sees(&mut self) -> bool {
        while let Some(holder) = self.holders.next().await {
            if matches!(holder, Ok(Some(_))) {
                return true;
            }
        }
        false
    }

    async fn is_handed_over(&mut self) -> bool {
        self.council.holder(&Name::lock("job")).await == Ok(None)
    }
}

pub(crate) struct Events(Serf, Listener<Incoming>);

impl Feature for Events {
    const IS_SHARED: bool = true;
    const METRIC: &'static str = "serf_messages_missed";

    async fn open(cluster: &Cluster) -> Option<Self> {
        let serf = Serf::open(cluster);
        let listener = serf.listen();
        Some(Self(serf, listener))
    }

    async fn act(&self) -> bool {
        self.0.event("deploy", "v2").await.is_ok()
    }

    async fn sees(&mut self) -> bool {
        matches!(self.1.next().await, Some(Item::Item(Incoming::Event(_))))
    }
}
