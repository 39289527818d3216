//! Groups of hosts behind a slow or distant link.

use std::fmt;
use std::sync::Arc;

use crate::host::Host;
use crate::network::{Direction, Uplink};
use crate::shared::Shared;

/// Hosts that share an [`Uplink`] to the backbone, such as a region or a branch office.
///
/// Hosts without a site are on the backbone. Traffic between two sites crosses both uplinks. A stream
/// behaves like TCP there: it speeds up until the queue overflows, which delays all other traffic.
///
/// ```
/// use std::time::Duration;
///
/// use mingle_test::Uplink;
///
/// mingle_test::for_seeds(0..1, |world| async move {
///     let hosts = world.hosts(4, |host| host.builder().config(mingle::Config::wan()).start());
///     let ship = world.site(Uplink::new(Duration::from_millis(300)).bandwidth(1_000_000));
///     ship.add(&hosts[2..]);
///
///     world.until("all have joined", || hosts[3].is(|node| node.members().len() == 4)).await;
///     assert!(world.elapsed() > Duration::from_millis(600) && ship.bytes_received() > 0);
/// });
/// ```
#[derive(Clone)]
pub struct Site {
    shared: Arc<Shared>,
    number: usize,
}

impl Site {
    pub(crate) fn new(shared: &Arc<Shared>, uplink: Uplink) -> Self {
        let number = shared.network().uplinks.add(uplink);
        shared.note_action(&format!("site {number} has {uplink:?}"));
        Self { shared: Arc::clone(shared), number }
    }

    /// Moves hosts to this site.
    pub fn add<'a, T: 'a>(&self, hosts: impl IntoIterator<Item = &'a Host<T>>) {
        for host in hosts {
            self.shared.network().uplinks.place(host.address().ip(), self.number);
            self.shared.note_action(&format!("{} is in site {}", host.name(), self.number));
        }
    }

    /// Changes the uplink. Packets that are in transit keep their time of arrival.
    pub fn set_uplink(&self, uplink: Uplink) {
        self.shared.network().uplinks.set(self.number, uplink);
        self.shared.note_action(&format!("site {} has {uplink:?}", self.number));
    }

    /// Returns the number of bytes that have entered the site, including IP headers.
    #[must_use]
    pub fn bytes_received(&self) -> u64 {
        self.shared.network().uplinks.bytes(self.number, Direction::In)
    }

    /// Returns the number of bytes that have left the site, including IP headers.
    #[must_use]
    pub fn bytes_sent(&self) -> u64 {
        self.shared.network().uplinks.bytes(self.number, Direction::Out)
    }
}

impl fmt::Debug for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Site").field("number", &self.number).finish_non_exhaustive()
    }
}
