//! Blocking queries: each kind of answer has an index, and a client waits until that is not its own.
//!
//! Indexes are local to an agent, so one that differs is answered at once, even if it is higher.

use mingle_services::{Instances, Services};

use super::Consul;
use super::parameters::Parameters;
use crate::error::Error;

impl Consul {
    /// Waits for a change of one service, and returns its instances.
    pub(super) async fn instances(
        &self,
        name: &str,
        asked: &Parameters,
    ) -> Result<Instances, Error> {
        let services = self.agent.catalogue.read().await?;
        let mut watch = services.watch(name);
        self.block(asked, async {
            while watch.next().await.is_some_and(|all| Some(all.version()) == asked.index) {}
        })
        .await;
        Ok(services.instances(name))
    }

    /// Waits for a change of the names and tags of services, or with a filter of anything in them. Returns the index.
    pub(super) async fn names(&self, asked: &Parameters) -> Result<(&Services, u64), Error> {
        let services = self.agent.catalogue.read().await?;
        let mut changes = services.changes();
        let index = if asked.has_filter() { Services::version } else { Services::tags_version };
        self.block(asked, async {
            while changes.next().await.is_some() && Some(index(services)) == asked.index {}
        })
        .await;
        Ok((services, index(services)))
    }

    /// Waits for a change of any member or service. Returns the index.
    pub(super) async fn anything(&self, asked: &Parameters) -> Result<(&Services, u64), Error> {
        let services = self.agent.catalogue.read().await?;
        let (mut changes, mut events) = (services.changes(), self.agent.cluster.events());
        let mut members = events.next().await.map_or(0, |snapshot| snapshot.version);
        self.block(asked, async {
            while Some(members + services.version()) == asked.index {
                tokio::select! {
                    Some(()) = changes.next() => {}
                    Some(event) = events.next() => members = members.max(event.version),
                    else => break,
                }
            }
        })
        .await;
        Ok((services, members + services.version()))
    }

    /// Waits for a change, for the end of the client's time, or until the agent stops.
    async fn block(&self, asked: &Parameters, change: impl Future<Output = ()>) {
        if asked.index.is_some() {
            tokio::select! {
                _ = tokio::time::timeout(asked.wait(), change) => {}
                () = self.agent.followers.ended() => {}
            }
        }
    }
}
