//! The descriptions of writers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::{Origin, Writer};

/// The origin of each writer. The runs of a node share one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Origins {
    by_writer: BTreeMap<Writer, Arc<Origin>>,
    distinct: BTreeSet<Arc<Origin>>,
}

impl Origins {
    pub(crate) fn get(&self, writer: Writer) -> Option<&Arc<Origin>> {
        self.by_writer.get(&writer)
    }

    /// Adds the origin of a writer, unless that has one.
    pub(crate) fn add(&mut self, writer: Writer, origin: Arc<Origin>) {
        if self.get(writer).is_none() {
            let origin = self.distinct.get(&origin).cloned().unwrap_or(origin);
            self.distinct.insert(Arc::clone(&origin));
            self.by_writer.insert(writer, origin);
        }
    }
}
