//! Encoded bytes that share keys and values with their replica.

use std::sync::Arc;

use crate::Item;
use crate::codec::put_number;

/// Bytes for a peer or a file. They refer to items instead of copying them, so a delta of a whole
/// replica takes little memory.
#[derive(Clone, Debug, Default)]
pub struct Encoded {
    head: Vec<u8>,
    /// Everything after the head, without keys and values.
    pub(crate) frame: Vec<u8>,
    /// The items, each with the place of its key in the frame.
    items: Vec<(usize, Arc<Item>)>,
    /// The bytes of those keys and values.
    shared: usize,
}

impl Encoded {
    /// Returns the number of bytes.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.head.len() + self.frame.len() + self.shared
    }

    /// Puts bytes in front.
    pub fn prepend(&mut self, mut head: Vec<u8>) {
        head.append(&mut self.head);
        self.head = head;
    }

    /// Puts bytes at the end.
    pub fn append(&mut self, other: Self) {
        self.frame.extend(other.head);
        let start = self.frame.len();
        self.frame.extend(other.frame);
        self.items.extend(other.items.into_iter().map(|(key, item)| (start + key, item)));
        self.shared += other.shared;
    }

    /// Returns all bytes in order. Most slices are short, so write them through a buffer.
    pub fn slices(&self) -> impl Iterator<Item = &[u8]> {
        (0..=self.items.len()).flat_map(|index| self.slices_up_to(index))
    }

    /// Returns the bytes between the item before `index` and the end of that at `index`.
    fn slices_up_to(&self, index: usize) -> [&[u8]; 5] {
        let (head, start) = match index.checked_sub(1) {
            Some(before) => (&[][..], self.place_of_value(before)),
            None => (&self.head[..], 0),
        };
        let Some((key, item)) = self.items.get(index) else {
            return [head, &self.frame[start..], &[], &[], &[]];
        };
        let length = &self.frame[*key..self.place_of_value(index)];
        [head, &self.frame[start..*key], item.key.as_bytes(), length, &item.value]
    }

    fn place_of_value(&self, index: usize) -> usize {
        let (key, item) = &self.items[index];
        key + 1 + item.value.len().max(1).ilog2() as usize / 7
    }

    /// Copies all bytes into one vector.
    #[must_use]
    pub fn into_vec(self) -> Vec<u8> {
        if self.size() == self.frame.len() {
            return self.frame;
        }
        let mut bytes = Vec::with_capacity(self.size());
        self.slices().for_each(|slice| bytes.extend_from_slice(slice));
        bytes
    }

    /// Appends the key and the value of an item, each with its length in front.
    pub(crate) fn put_content(&mut self, item: &Arc<Item>) {
        put_number(item.key.len() as u64, &mut self.frame);
        self.items.push((self.frame.len(), Arc::clone(item)));
        put_number(item.value.len() as u64, &mut self.frame);
        self.shared += item.key.len() + item.value.len();
    }
}

impl From<Vec<u8>> for Encoded {
    fn from(frame: Vec<u8>) -> Self {
        Self { frame, ..Self::default() }
    }
}
