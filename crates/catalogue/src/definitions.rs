//! The lists of services that members have, each stored once under its hash.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::{Check, MAX_BYTES, MAX_CHECKS, MAX_SERVICES, Service};

/// The first eight bytes of the SHA-256 of a member's encoded definitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Hash(pub(crate) u64);

impl Hash {
    pub(crate) fn of(bytes: &[u8]) -> Self {
        let digest = Sha256::digest(bytes);
        Self(u64::from_be_bytes(*digest.first_chunk().expect("a digest has 32 bytes")))
    }
}

/// The services of one member.
#[derive(Debug)]
pub(crate) struct List {
    pub(crate) hash: Hash,
    /// The bytes as their member has encoded them. A later version may have fields that this one would
    /// drop, which would change the hash.
    pub(crate) bytes: Box<[u8]>,
    /// `None` for a definition that is invalid here. It keeps its place among the statuses.
    pub(crate) services: Box<[Option<Arc<Service>>]>,
    /// `None` if the member lists no checks, which does not mean that it has none.
    pub(crate) checks: Option<Arc<[Check]>>,
}

impl List {
    /// Encodes each service with its length, so that it can get new fields.
    pub(crate) fn encode(services: Vec<Service>) -> Self {
        let one = |service: &Service| match &service.extras {
            Some(extras) => encoded(&(service, extras)),
            None => encoded(service),
        };
        let bytes = encoded(&Vec::from_iter(services.iter().map(one)));
        let services = services.into_iter().map(|service| Some(Arc::new(service))).collect();
        Self { hash: Hash::of(&bytes), bytes: bytes.into(), services, checks: None }
    }

    /// Puts checks behind the services, where mingle 0.3 ignores them.
    pub(crate) fn with_checks(&self, checks: Vec<Check>) -> Self {
        let (_, old) = postcard::take_from_bytes::<Vec<&[u8]>>(&self.bytes).unwrap_or_default();
        let mut bytes = self.bytes[..self.bytes.len() - old.len()].to_vec();
        bytes.extend(encoded(&Vec::from_iter(checks.iter().map(encoded))));
        let (services, checks) = (self.services.clone(), Some(checks.into()));
        Self { hash: Hash::of(&bytes), bytes: bytes.into(), services, checks }
    }

    /// Decodes the bytes of a peer. Unreadable ones give a list with one invalid definition, because
    /// fetching them again would not help.
    pub(crate) fn decode(bytes: Vec<u8>) -> Self {
        let (each, rest) =
            parts(&bytes[..bytes.len().min(MAX_BYTES)], MAX_SERVICES).unwrap_or((vec![&[]], &[]));
        let mut services: Vec<Option<Arc<Service>>> = Vec::with_capacity(each.len());
        for one in each {
            let is_new = |new: &Service| services.iter().flatten().all(|known| known.id != new.id);
            let service = postcard::take_from_bytes::<Service>(one).ok().map(|(service, rest)| {
                service.with_extras(|it| *it = postcard::from_bytes(rest).unwrap_or_default())
            });
            services.push(service.filter(|it| it.flaw().is_none() && is_new(it)).map(Arc::new));
        }
        let checks = parts(rest, MAX_CHECKS).and_then(|(each, _)| {
            each.into_iter().map(|one| postcard::from_bytes(one).ok()).collect()
        });
        Self { hash: Hash::of(&bytes), bytes: bytes.into(), services: services.into(), checks }
    }

    /// Returns about the memory that it takes, in bytes.
    pub(crate) fn cost(&self) -> usize {
        let one = |service: &Arc<Service>| {
            let pairs = service.meta.len() + service.consul_fields().tagged_addresses.len();
            256 + 64 * (service.tags.len() + 2 * pairs)
        };
        let checks = self.checks.as_ref().map_or(0, |all| 256 * all.len());
        2 * self.bytes.len() + self.services.iter().flatten().map(one).sum::<usize>() + checks
    }
}

fn encoded(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(value).expect("a vector grows, and each length is known")
}

/// Reads a list of up to `most` encoded parts. Returns the bytes behind it too.
fn parts(bytes: &[u8], most: usize) -> Option<(Vec<&[u8]>, &[u8])> {
    postcard::take_from_bytes::<Vec<_>>(bytes).ok().filter(|(each, _)| each.len() <= most)
}

/// The lists that are in use.
#[derive(Debug, Default)]
pub(crate) struct Definitions {
    /// Each list with the number of its users.
    lists: BTreeMap<Hash, (Arc<List>, usize)>,
    cost: usize,
}

/// The memory from which no further lists of peers are stored, in bytes.
pub(crate) const MAX_COST: usize = 256 << 20;

impl Definitions {
    pub(crate) fn get(&self, hash: Hash) -> Option<&Arc<List>> {
        self.lists.get(&hash).map(|(list, _)| list)
    }

    pub(crate) fn len(&self) -> usize {
        self.lists.len()
    }

    pub(crate) const fn cost(&self) -> usize {
        self.cost
    }

    pub(crate) const fn is_full(&self) -> bool {
        self.cost >= MAX_COST
    }

    /// Keeps a list until it is released as often.
    pub(crate) fn hold(&mut self, list: &Arc<List>) {
        let (_, users) = self.lists.entry(list.hash).or_insert_with(|| {
            self.cost += list.cost();
            (Arc::clone(list), 0)
        });
        *users += 1;
    }

    pub(crate) fn release(&mut self, hash: Hash) {
        let (list, users) = self.lists.get_mut(&hash).expect("the list was held");
        *users -= 1;
        if *users == 0 {
            self.cost -= list.cost();
            self.lists.remove(&hash);
        }
    }
}
