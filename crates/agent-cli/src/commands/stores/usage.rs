//! `mingle kv usage`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use mingle::replication::Item;
use serde::Serialize;

use super::{query, reader};
use crate::api::{EntryView, prefix_of};
use crate::exit::Failure;
use crate::output::{self, Reader, cell};
use crate::settings::stores::KvArgs;
use crate::text::counted;

const MAX_ROWS: usize = 20;

#[derive(Serialize)]
struct Usage {
    #[serde(flatten)]
    total: Size,
    prefixes: Vec<Share>,
    writers: Vec<Share>,
}

#[derive(Serialize)]
struct Share {
    name: String,
    #[serde(flatten)]
    size: Size,
}

#[derive(Clone, Copy, Default, Serialize)]
struct Size {
    keys: u64,
    bytes: u64,
}

pub(super) fn run(parent: &str, of: &KvArgs) -> Result<(), Failure> {
    let (mut total, mut prefixes, mut writers) =
        (Size::default(), BTreeMap::new(), BTreeMap::new());
    let path = format!("/v1/kv/{}{}", of.store, query(Some(parent.to_owned())));
    reader(of)?.list(&path, |EntryView { key, value, writer, .. }| {
        let bytes = Item::OVERHEAD + key.len() + value.into_bytes().unwrap_or_default().len();
        let of_prefix = prefixes.entry(prefix_of(&key, parent).to_owned()).or_default();
        for size in [&mut total, of_prefix, writers.entry(writer).or_default()] {
            size.keys += 1;
            size.bytes += bytes as u64;
        }
        Ok(Reader::There)
    })?;
    let usage = Usage { total, prefixes: ranked(prefixes), writers: ranked(writers) };
    if of.json {
        return output::print(&output::json(&usage));
    }
    let mut text = format!("{}, {}\n", counted(total.keys, "key"), counted(total.bytes, "byte"));
    if total.keys > 0 {
        text += &table("PREFIX", &usage.prefixes, total);
        text += &table("WRITER", &usage.writers, total);
    }
    output::print(&text)
}

fn ranked(sizes: BTreeMap<String, Size>) -> Vec<Share> {
    let mut shares = Vec::from_iter(sizes.into_iter().map(|(name, size)| Share { name, size }));
    shares.sort_by_key(|share| Reverse(share.size.bytes));
    shares
}

fn table(title: &str, shares: &[Share], total: Size) -> String {
    let row = |Share { name, size: Size { keys, bytes } }: &Share| {
        let percent = (100 * bytes + total.bytes / 2) / total.bytes;
        vec![cell(name), keys.to_string(), bytes.to_string(), format!("{percent} %")]
    };
    let rows = Vec::from_iter(shares.iter().take(MAX_ROWS).map(row));
    let table = output::table(&[title, "KEYS", "BYTES", "SHARE"].map(str::to_owned), &rows);
    match shares.len() - rows.len() {
        0 => format!("\n{table}"),
        more => format!("\n{table}and {more} more\n"),
    }
}
