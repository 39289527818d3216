//! The members as JSON, in chunks. Snapshots share the text of a chunk until one of its members
//! changes.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

use bytes::Bytes;
use mingle::Member;

use crate::agent::views;
use crate::output;

/// The maximum number of members in a chunk.
const MAX_CHUNK: usize = 512;

/// All members, ordered by name.
pub(super) struct MemberTexts {
    /// The chunks, each under the lowest name that belongs to it.
    chunks: BTreeMap<String, Chunk>,
    /// The number of changes so far.
    changes: u64,
}

#[derive(Default)]
struct Chunk {
    members: BTreeMap<String, Arc<Member>>,
    /// The members as JSON, each after a comma. `None` until a snapshot needs it.
    text: Option<Bytes>,
    /// The number of the chunk's last change.
    changed: u64,
}

/// A copy of a chunk that has no text, to format it without locking the event log.
pub(super) struct StaleChunk {
    /// The lowest name that belongs to the chunk.
    begin: String,
    changed: u64,
    members: Vec<Arc<Member>>,
}

impl StaleChunk {
    pub(super) fn format(&self) -> Bytes {
        format(self.members.iter())
    }
}

impl Default for MemberTexts {
    fn default() -> Self {
        // The first chunk begins with the empty name, so that every name belongs to a chunk.
        Self { chunks: BTreeMap::from([(String::new(), Chunk::default())]), changes: 0 }
    }
}

impl MemberTexts {
    pub(super) fn clear(&mut self) {
        self.changes += 1;
        let empty = Chunk { changed: self.changes, ..Chunk::default() };
        self.chunks = BTreeMap::from([(String::new(), empty)]);
    }

    pub(super) fn members(&self) -> impl Iterator<Item = &Arc<Member>> {
        self.chunks.values().flat_map(|chunk| chunk.members.values())
    }

    pub(super) fn insert(&mut self, member: &Arc<Member>) {
        let chunk = self.chunk(member.name());
        chunk.members.insert(member.name().to_owned(), Arc::clone(member));
        if chunk.members.len() > MAX_CHUNK
            && let Some(middle) = chunk.members.keys().nth(MAX_CHUNK / 2).cloned()
        {
            let members = chunk.members.split_off(&middle);
            let changed = self.changes;
            self.chunks.insert(middle, Chunk { members, text: None, changed });
        }
    }

    pub(super) fn remove(&mut self, name: &str) {
        let members = &mut self.chunk(name).members;
        // With ascending names, as in an autoscaling group, an empty chunk would never be used again.
        if members.remove(name).is_some() && members.is_empty() {
            self.chunks.retain(|begin, chunk| begin.is_empty() || !chunk.members.is_empty());
        }
    }

    /// Discards the text of a member that has changed without a new version.
    pub(super) fn invalidate(&mut self, name: &str) {
        self.chunk(name);
    }

    /// Returns the chunk that this name belongs to, and marks it as changed.
    fn chunk(&mut self, name: &str) -> &mut Chunk {
        let mut below = self.chunks.range_mut::<str, _>((Unbounded, Included(name)));
        let (_, chunk) = below.next_back().expect("the first chunk begins with the empty name");
        self.changes += 1;
        (chunk.text, chunk.changed) = (None, self.changes);
        chunk
    }

    /// Returns copies of the chunks that have changed since they were formatted.
    pub(super) fn stale_chunks(&self) -> Vec<StaleChunk> {
        let stale = self.chunks.iter().filter(|(_, chunk)| chunk.text.is_none());
        let copy = |(begin, chunk): (&String, &Chunk)| StaleChunk {
            begin: begin.clone(),
            changed: chunk.changed,
            members: chunk.members.values().cloned().collect(),
        };
        stale.map(copy).collect()
    }

    /// Stores the text of a chunk, unless the chunk has changed in the meantime.
    pub(super) fn store(&mut self, stale: &StaleChunk, text: Bytes) {
        if let Some(chunk) = self.chunks.get_mut(&stale.begin)
            && chunk.changed == stale.changed
        {
            chunk.text = Some(text);
        }
    }

    /// Returns the items of a JSON list, with the commas between them.
    pub(super) fn format(&mut self) -> Vec<Bytes> {
        let chunks = self.chunks.values_mut().filter(|chunk| !chunk.members.is_empty());
        let mut texts: Vec<_> = chunks.map(Chunk::format).collect();
        if let Some(first) = texts.first_mut() {
            *first = first.slice(1..);
        }
        texts
    }

    /// Frees the texts, because the round trip times in them become outdated.
    pub(super) fn clear_texts(&mut self) {
        self.chunks.values_mut().for_each(|chunk| chunk.text = None);
    }
}

impl Chunk {
    fn format(&mut self) -> Bytes {
        let Self { members, text, .. } = self;
        text.get_or_insert_with(|| format(members.values())).clone()
    }
}

fn format<'a>(members: impl Iterator<Item = &'a Arc<Member>>) -> Bytes {
    let views: Vec<_> = members.map(|member| views::member(member)).collect();
    let list = output::json_line(&views);
    let items = list.strip_prefix('[').and_then(|list| list.strip_suffix("]\n"));
    format!(",{}", items.expect("a JSON list has these brackets")).into()
}

#[cfg(test)]
mod tests {
    use std::ptr;

    use mingle::Cluster;

    use super::*;
    use crate::api::MemberView;

    async fn member(name: String) -> Arc<Member> {
        let cluster = Cluster::builder(name).bind("127.0.0.1:0").start().await.unwrap();
        cluster.local()
    }

    #[tokio::test]
    async fn members_are_ordered_and_only_changed_chunks_are_formatted_again() {
        let mut member_texts = MemberTexts::default();
        assert!(member_texts.format().is_empty());
        let mut names = Vec::new();
        // Insert them out of order.
        for number in 0..=MAX_CHUNK {
            let name = format!("{:03}", number * 7 % (MAX_CHUNK + 1));
            member_texts.insert(&member(name.clone()).await);
            names.push(name);
        }
        names.sort_unstable();
        let texts = member_texts.format();
        assert_eq!(texts.len(), 2);
        let all = format!("[{}]", String::from_utf8(texts.concat()).unwrap());
        let members: Vec<MemberView> = serde_json::from_str(&all).unwrap();
        assert_eq!(members.into_iter().map(|member| member.name).collect::<Vec<_>>(), names);

        let is_shared = |one: &Bytes, other: &Bytes| ptr::eq(one.as_ptr(), other.as_ptr());
        assert!(member_texts.stale_chunks().is_empty());
        member_texts.invalidate(&names[0]);
        let [chunk] = &member_texts.stale_chunks()[..] else {
            panic!("only one chunk has changed")
        };
        let text = chunk.format();
        assert_eq!(text.slice(1..), texts[0]);
        member_texts.invalidate(&names[0]);
        member_texts.store(chunk, text.clone());
        assert_eq!(member_texts.stale_chunks().len(), 1, "the chunk has changed since");
        member_texts.store(&member_texts.stale_chunks()[0], text);
        assert!(member_texts.stale_chunks().is_empty());
        let texts = member_texts.format();
        let mut other = MemberTexts::default();
        other.insert(&member(names[0].clone()).await);
        let old = other.stale_chunks();
        other.clear();
        other.insert(&member(names[0].clone()).await);
        other.store(&old[0], Bytes::new());
        assert_eq!(other.stale_chunks().len(), 1, "the text is from an earlier view");
        member_texts.remove(&names[MAX_CHUNK]);
        let later = member_texts.format();
        assert!(is_shared(&texts[0], &later[0]) && !is_shared(&texts[1], &later[1]));
        for name in &names {
            member_texts.remove(name);
        }
        assert!(member_texts.format().is_empty() && member_texts.members().next().is_none());
        assert_eq!(member_texts.chunks.len(), 1, "empty chunks are freed");
    }
}
