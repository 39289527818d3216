//! Changes the agent's own tags.

use mingle::MetaError;

use super::Agent;
use super::audit::Record;
use crate::api::{TagsAnswer, TagsRequest};
use crate::error::{Code, Error};
use crate::settings::serf;

impl Agent {
    /// Sets and deletes tags, until the agent stops.
    pub async fn change_tags(
        &self,
        request: TagsRequest,
        record: &Record,
    ) -> Result<TagsAnswer, Error> {
        let keys = request.set.keys().chain(&request.delete).map(String::as_str);
        record.set_resource(Vec::from_iter(keys).join(","));
        if !self.advertises_tags {
            let detail = "this agent has no tags because of --delegate none; restart it without that \
                      flag";
            return Err(Error::new(Code::TagsDisabled, detail));
        }
        // Without the lock, one of two concurrent changes could undo the other.
        let _guard = self.changing.lock().await;
        let before = self.cluster.local().tags();
        let mut tags = before.clone();
        tags.retain(|key, _| !request.delete.contains(key));
        tags.extend(request.set);
        self.cluster.set_tags(&tags).await.map_err(|error| match error {
            MetaError::TooLong { .. } => Error::invalid(error.to_string()),
            _ => Error::new(Code::Conflict, error.to_string()),
        })?;
        if let Some(path) = self.tags_file.clone() {
            let new = tags.clone();
            let writing = tokio::task::spawn_blocking(move || serf::write_tags(&path, &new));
            match writing.await.expect("writing the file does not panic") {
                Ok(saved) => saved.confirm()?,
                Err(failure) => {
                    // They have fitted before, so this fails only if the node has stopped.
                    let _ = self.cluster.set_tags(before).await;
                    return Err(failure.into());
                }
            }
        }
        Ok(TagsAnswer { tags, resting: self.cluster.resting().is_some() })
    }
}
