use std::collections::BTreeMap;

use mingle_proto::{MAX_ACK_PAYLOAD, MAX_STREAM_PAYLOAD};
use mingle_wire::{Key, KeyError, Keyring, MAX_META, TagsError, memberlist};
use serde::Serialize;

use super::{Cluster, check_length};
use crate::driver::Command;
use crate::error::{MetaError, SendError};
use crate::join::admission;
use crate::tags::{self, Fields, HiddenTag, TagValue};
use crate::transport::directory;
use crate::user_messages::{PeerStates, Pongs};

fn encode(tags: &BTreeMap<String, String>) -> Result<Vec<u8>, MetaError> {
    memberlist::tags::encode(tags)
        .map_err(|TagsError::TooLong { length, limit }| MetaError::TooLong { length, limit })
}

impl HiddenTag {
    /// Sets the tag of a node, or removes it.
    ///
    /// # Errors
    ///
    /// Fails like [`HiddenTag::check`], or if the node has left or stopped.
    pub async fn set(&self, cluster: &Cluster, value: Option<&str>) -> Result<(), MetaError> {
        let _changing = cluster.changing_meta.lock().await;
        if self.of(&cluster.local()).as_deref() != value {
            cluster.replace_meta(self.meta(cluster, value)?).await?;
        }
        Ok(())
    }

    /// Checks whether the tag of a node can have this value now.
    ///
    /// # Errors
    ///
    /// Fails if the node has opaque meta, or if all its tags would take more than 512 bytes.
    pub fn check(&self, cluster: &Cluster, value: &str) -> Result<(), MetaError> {
        self.meta(cluster, Some(value)).map(drop)
    }

    fn meta(&self, cluster: &Cluster, value: Option<&str>) -> Result<Vec<u8>, MetaError> {
        let local = cluster.local();
        let mut tags = memberlist::tags::decode(local.meta());
        // Members would read other bytes as the tag `role`, which would replace them.
        let is_tags = local.meta().is_empty() || encode(&tags).is_ok_and(|it| it == local.meta());
        if !is_tags || tags::require(local.versions()).is_err() {
            return Err(MetaError::OpaqueMeta);
        }
        tags.retain(|name, _| !local.meta().is_empty() && *name != self.name);
        tags.extend(value.map(|value| (self.name.clone(), value.to_owned())));
        encode(&tags)
    }
}

/// Data that this node publishes about itself.
impl Cluster {
    /// Replaces the tags of this node.
    ///
    /// # Errors
    ///
    /// Fails if they take more than 512 bytes, or if the node has left or stopped.
    pub async fn set_tags<K, V>(
        &self,
        tags: impl IntoIterator<Item = (K, V)>,
    ) -> Result<(), MetaError>
    where
        K: Into<String>,
        V: Into<String>,
    {
        let mut tags: BTreeMap<String, String> =
            tags.into_iter().map(|(key, value)| (key.into(), value.into())).collect();
        // These are not the program's own tags.
        if let Some(app) = &self.node.shared.admission.app {
            tags.insert(admission::TAG.to_owned(), app.to_string());
        }
        if let Some(place) = self.node.shared.lifetime.lookup.own_place() {
            tags.insert(directory::TAG.to_owned(), place.text);
        }
        self.layers.messaging.compression.announce(&mut tags);
        let _changing = self.changing_meta.lock().await;
        tags.append(&mut self.local().hidden_tags());
        self.replace_meta(encode(&tags)?).await
    }

    /// Sets one tag of this node, and keeps the others. [`Member::tag`](crate::Member::tag) reads it.
    ///
    /// # Errors
    ///
    /// Fails if the tags take more than 512 bytes, or if the node has left or stopped.
    pub async fn set_tag(&self, name: &str, value: &impl TagValue) -> Result<(), MetaError> {
        let _changing = self.metadata.lock().await;
        let mut tags = self.local().tags();
        tags.insert(name.to_owned(), value.to_tag());
        self.set_tags(tags).await
    }

    /// Replaces the [metadata](crate::tags#metadata-as-a-type) of this node, and keeps its other tags.
    /// A field that is `None`, or that only the last value had, loses its tag.
    ///
    /// # Errors
    ///
    /// Fails if the value cannot be stored as tags, if all tags take more than 512 bytes, or if the
    /// node has left or stopped. The tags then stay as they were.
    pub async fn set_metadata(&self, value: &impl Serialize) -> Result<(), MetaError> {
        let fields = Fields::of(value)?;
        tags::require(self.local().versions())?;
        let mut earlier = self.metadata.lock().await;
        let mut tags = self.local().tags();
        fields.replace(&earlier, &mut tags);
        self.set_tags(tags).await?;
        *earlier = fields;
        Ok(())
    }

    /// Replaces the meta bytes of this node. If it uses Serf's delegate versions, which is the
    /// default, call [`Cluster::set_tags`] instead.
    ///
    /// # Errors
    ///
    /// Fails if there are more than 512 bytes, if members reach this node by URL, if it has a
    /// [`HiddenTag`], or if it has left or stopped.
    pub async fn set_meta(&self, meta: impl Into<Vec<u8>>) -> Result<(), MetaError> {
        if self.node.shared.lifetime.lookup.own_place().is_some() {
            return Err(MetaError::HasUrl);
        }
        let meta = meta.into();
        let _changing = self.changing_meta.lock().await;
        if !self.local().hidden_tags().is_empty() {
            return Err(MetaError::HasHiddenTags);
        }
        self.replace_meta(meta).await
    }

    async fn replace_meta(&self, meta: Vec<u8>) -> Result<(), MetaError> {
        if meta.len() > MAX_META {
            return Err(MetaError::TooLong { length: meta.len(), limit: MAX_META });
        }
        let command = |reply| Command::SetMeta { meta, reply };
        Ok(self.node.order(command).await.ok_or(MetaError::Stopped)??)
    }

    /// Sets the application state that this node sends with each push/pull, up to 13 MiB. It replaces the
    /// state that Serf agents need, so set none in a cluster with those.
    ///
    /// # Errors
    ///
    /// Fails if the state is longer, or if the node has stopped.
    pub async fn set_user_state(&self, state: impl Into<Vec<u8>>) -> Result<(), SendError> {
        let state = state.into();
        check_length(state.len(), MAX_STREAM_PAYLOAD, "keep it smaller, or send it as messages")?;
        self.node.command(Command::SetUserState(state)).await
    }

    /// Subscribes to the application state of peers, which arrives with push/pulls.
    #[must_use]
    pub fn user_states(&self) -> PeerStates {
        self.node.shared.published.user_states.subscribe()
    }

    /// Sets the bytes that this node adds to each ack, at most 512. The member that sent the ping
    /// receives them with [`Cluster::pongs`].
    ///
    /// # Errors
    ///
    /// Fails if there are more, or if the node has stopped.
    pub async fn set_ack_payload(&self, payload: impl Into<Vec<u8>>) -> Result<(), SendError> {
        let payload = payload.into();
        check_length(payload.len(), MAX_ACK_PAYLOAD, "keep it smaller")?;
        self.node.command(Command::SetAckPayload(payload)).await
    }

    /// Subscribes to answers to direct pings, with the members' ack payloads.
    #[must_use]
    pub fn pongs(&self) -> Pongs {
        self.node.shared.published.pongs.subscribe()
    }
}

/// Keys.
impl Cluster {
    /// Accepts messages that are encrypted with this key from now on. If the node had no key, it
    /// starts to encrypt with this one.
    ///
    /// # Errors
    ///
    /// Fails if the keyring is full, or if a cipher of this node needs a key of another length.
    #[expect(clippy::needless_pass_by_value, reason = "the signature is released")]
    pub fn install_key(&self, key: Key) -> Result<(), KeyError> {
        self.node.shared.traffic.sealer.change_keys(|keyring| keyring.add(key.clone()))
    }

    /// Encrypts with this key from now on. It must be installed.
    ///
    /// # Errors
    ///
    /// Fails if the key is not in the keyring.
    pub fn use_key(&self, key: &Key) -> Result<(), KeyError> {
        self.node.shared.traffic.sealer.change_keys(|keyring| keyring.use_key(key))
    }

    /// Refuses messages that are encrypted with this key from now on.
    ///
    /// # Errors
    ///
    /// Fails if this node encrypts with the key.
    pub fn remove_key(&self, key: &Key) -> Result<(), KeyError> {
        self.node.shared.traffic.sealer.change_keys(|keyring| keyring.remove(key))
    }

    /// Replaces the whole keyring. The node encrypts with its first key.
    ///
    /// # Errors
    ///
    /// Fails if the new keyring is empty, because encryption can't be turned off while a node runs.
    /// Also fails if a cipher of this node needs keys of another length.
    #[expect(clippy::needless_pass_by_value, reason = "the signature is released")]
    pub fn set_keyring(&self, keyring: Keyring) -> Result<(), KeyError> {
        if keyring.is_empty() {
            return Err(KeyError::PrimaryRemoved);
        }
        self.node.shared.traffic.sealer.change_keys(|held| {
            held.clone_from(&keyring);
            Ok(())
        })
    }

    /// Returns the accepted keys. This node encrypts with the first one.
    #[must_use]
    pub fn list_keys(&self) -> Vec<Key> {
        self.node.shared.traffic.sealer.keys()
    }
}
