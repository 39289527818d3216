//! The permissions of one token: its scope, and the prefixes to which it is limited.

use std::fmt;

use crate::error::{Code, Error};

/// The operations that a token may use. Each scope includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// Metrics, members and the service catalogue can be read.
    Metrics,
    /// Members, services, entries, locks and metrics can be read.
    Read,
    /// Applications can work: they offer services, write entries, hold locks, and exchange events.
    Write,
    /// The agent and the cluster can be changed.
    Admin,
}

impl Scope {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Metrics => "metrics",
            Self::Read => "read",
            Self::Write => "write",
            Self::Admin => "admin",
        }
    }

    pub(super) fn named(word: &str) -> Option<Self> {
        let word = word.trim_end_matches([':', '=']);
        let all = [Self::Metrics, Self::Read, Self::Write, Self::Admin];
        all.into_iter().find(|scope| word.eq_ignore_ascii_case(scope.as_str()))
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The kinds of names to which a token can be limited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    /// An entry, named `STORE/KEY`.
    Key,
    Service,
    /// A lock, an election or a job.
    Lock,
    /// A user event or a query.
    Event,
}

impl Resource {
    const ALL: [Self; 4] = [Self::Key, Self::Service, Self::Lock, Self::Event];

    /// Returns its word in a token file.
    const fn word(self) -> &'static str {
        match self {
            Self::Key => "kv",
            Self::Service => "service",
            Self::Lock => "lock",
            Self::Event => "event",
        }
    }

    fn has_prefix(self, name: &str, prefix: &str) -> bool {
        match self {
            Self::Service => {
                name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
            }
            Self::Key | Self::Lock | Self::Event => name.starts_with(prefix),
        }
    }
}

/// What an endpoint demands of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule {
    pub scope: Scope,
    /// `true` if the endpoint applies the prefixes of a limited token, or shows nothing that they protect.
    pub accepts_limited: bool,
}

impl Rule {
    /// The rule of an endpoint that has no other.
    pub const ADMIN: Self = Self::unlimited(Scope::Admin);

    pub const fn any(scope: Scope) -> Self {
        Self { scope, accepts_limited: true }
    }

    pub const fn unlimited(scope: Scope) -> Self {
        Self { scope, accepts_limited: false }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The name in errors and in the audit log.
    pub name: String,
    pub scope: Scope,
    /// Without any, the scope applies to all names.
    limits: Vec<Limit>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Limit {
    resource: Resource,
    prefix: String,
    scope: Scope,
}

/// The most prefixes of one token. Each listed entry is compared with all of them.
const MAX_LIMITS: usize = 64;
const MAX_NAME: usize = 64;

impl Grant {
    pub fn admin(name: &str) -> Self {
        Self { name: name.to_owned(), scope: Scope::Admin, limits: Vec::new() }
    }

    /// Parses the words after a token. The error repeats none of them, because each may be a secret.
    pub(super) fn parse(scope: Scope, words: &[&str], line: usize) -> Result<Self, String> {
        let (mut name, mut limits) = (None, Vec::new());
        for word in words {
            let (key, value) = word.split_once('=').ok_or("is not a scope followed by a token")?;
            if !key.eq_ignore_ascii_case("name") {
                limits.push(Limit::parse(&key.to_ascii_lowercase(), value, scope)?);
            } else if name.replace(parse_name(value)?).is_some() {
                return Err("has two names".to_owned());
            }
            if limits.len() > MAX_LIMITS {
                return Err(format!("has more than {MAX_LIMITS} prefixes"));
            }
        }
        if !limits.is_empty() && ![Scope::Read, Scope::Write].contains(&scope) {
            return Err("has prefixes, which need the scope read or write".to_owned());
        }
        Ok(Self { name: name.unwrap_or_else(|| format!("line:{line}")), scope, limits })
    }

    pub const fn is_limited(&self) -> bool {
        !self.limits.is_empty()
    }

    /// Fails unless the token may use an endpoint with this rule.
    pub fn admit(&self, Rule { scope: needed, accepts_limited }: Rule) -> Result<(), Error> {
        let Self { name, scope, .. } = self;
        let problem = if *scope < needed {
            format!("this needs the scope {needed}, and the token has only {scope}")
        } else if self.is_limited() && !accepts_limited {
            format!("this needs a token without prefixes, and the token {name} has some")
        } else {
            return Ok(());
        };
        let detail = format!("{problem}; send another one from the agent's --http-token-file");
        Err(Error::new(Code::MissingScope, detail))
    }

    fn prefixes(&self, resource: Resource, scope: Scope) -> impl Iterator<Item = &str> {
        let applies = move |limit: &&Limit| limit.resource == resource && limit.scope >= scope;
        self.limits.iter().filter(applies).map(|limit| limit.prefix.as_str())
    }

    fn allows(&self, resource: Resource, name: &str, scope: Scope) -> bool {
        !self.is_limited() || self.prefixes(resource, scope).any(|it| resource.has_prefix(name, it))
    }

    pub fn sees(&self, resource: Resource, name: &str) -> bool {
        self.allows(resource, name, Scope::Read)
    }

    pub fn check_read(&self, resource: Resource, name: &str) -> Result<(), Error> {
        self.check(resource, name, Scope::Read)
    }

    pub fn check_write(&self, resource: Resource, name: &str) -> Result<(), Error> {
        self.check(resource, name, Scope::Write)
    }

    /// Fails if the token may change nothing of this kind.
    pub fn check_any_write(&self, resource: Resource) -> Result<(), Error> {
        self.check_write(resource, self.prefixes(resource, Scope::Write).next().unwrap_or_default())
    }

    fn check(&self, resource: Resource, name: &str, scope: Scope) -> Result<(), Error> {
        if self.allows(resource, name, scope) {
            Ok(())
        } else {
            Err(self.rejection(resource, name, scope))
        }
    }

    fn rejection(&self, resource: Resource, name: &str, scope: Scope) -> Error {
        let (word, verb) = (resource.word(), if scope == Scope::Read { "read" } else { "use" });
        let own = Vec::from_iter(self.prefixes(resource, scope).map(|it| format!("{word}={it}*")));
        let own = if own.is_empty() {
            format!("has no {word}= prefix")
        } else {
            format!("is limited to {}", own.join(" "))
        };
        let detail = format!(
            "the token {} may not {verb} {name:?}, because it {own}; use another name, or extend \
             its line in the agent's --http-token-file",
            self.name
        );
        Error::new(Code::MissingScope, detail)
    }

    /// Returns the prefixes of the visible keys below a prefix: in order, without overlaps, and at least one.
    pub fn visible_keys(&self, store: &str, prefix: &str) -> Result<Vec<String>, Error> {
        let whole = format!("{store}/{prefix}");
        if self.sees(Resource::Key, &whole) {
            return Ok(vec![prefix.to_owned()]);
        }
        let below = self.prefixes(Resource::Key, Scope::Read).filter(|it| it.starts_with(&whole));
        let mut below = Vec::from_iter(below.map(|it| it[store.len() + 1..].to_owned()));
        below.sort_unstable();
        below.dedup_by(|later, earlier| later.starts_with(earlier.as_str()));
        if below.is_empty() {
            return Err(self.rejection(Resource::Key, &whole, Scope::Read));
        }
        Ok(below)
    }

    /// Returns the stores that its prefixes name.
    pub(super) fn stores(&self) -> impl Iterator<Item = &str> {
        self.prefixes(Resource::Key, Scope::Read).filter_map(|it| Some(it.split_once('/')?.0))
    }

    /// Returns `true` if it allows everything that the other one does.
    pub fn covers(&self, other: &Self) -> bool {
        let allows = |limit: &Limit| self.allows(limit.resource, &limit.prefix, limit.scope);
        self.scope >= other.scope
            && (other.is_limited() || !self.is_limited())
            && other.limits.iter().all(allows)
    }
}

fn parse_name(text: &str) -> Result<String, String> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-@".contains(&byte);
    if (1..=MAX_NAME).contains(&text.len()) && text.bytes().all(is_plain) {
        return Ok(text.to_owned());
    }
    Err(format!("needs a name of 1 to {MAX_NAME} letters, digits and ._-@, without quotes"))
}

impl Limit {
    fn parse(key: &str, value: &str, scope: Scope) -> Result<Self, &'static str> {
        let (word, scope) = key.strip_prefix("read-").map_or((key, scope), |it| (it, Scope::Read));
        let resource = Resource::ALL.into_iter().find(|resource| resource.word() == word);
        let resource = resource.ok_or(
            "has an unknown word; use name=, kv=, service=, lock=, event=, read-kv=, \
             read-service= or read-lock=",
        )?;
        let prefix = value.strip_suffix('*').unwrap_or(value);
        // An unset shell variable must not allow everything.
        Err(if value.is_empty() {
            "has an empty prefix; write * to allow all names"
        } else if prefix.contains(['"', '\'', ',', '*']) {
            "has a prefix with quotes, a comma or an inner *; repeat the word for each prefix"
        } else if resource == Resource::Key && !prefix.is_empty() && !prefix.contains('/') {
            "has a key prefix without its store; write it as kv=default/PREFIX"
        } else if resource == Resource::Event && scope == Scope::Read {
            "has an event prefix that is read-only, but listening to events needs the scope write"
        } else {
            return Ok(Self { resource, prefix: prefix.to_owned(), scope });
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn writer(words: &str) -> Result<Grant, String> {
        Grant::parse(Scope::Write, &Vec::from_iter(words.split_whitespace()), 3)
    }

    #[test]
    fn a_limited_token_has_only_what_its_words_name() {
        let grant =
            writer("NAME=shop kv=default/shop/* read-kv=default/all/ service=Shop").unwrap();
        for (resource, name, expected) in [
            (Resource::Key, "default/shop/a", (true, true)),
            (Resource::Key, "default/all/a", (true, false)),
            (Resource::Key, "default/Shop/a", (false, false)),
            (Resource::Key, "default/shop", (false, false)),
            (Resource::Key, "other/shop/a", (false, false)),
            (Resource::Service, "SHOP-api", (true, true)),
            (Resource::Service, "shoé", (false, false)),
            (Resource::Lock, "shop", (false, false)),
        ] {
            let found = (grant.sees(resource, name), grant.check_write(resource, name).is_ok());
            assert_eq!(found, expected, "{name}");
        }
        assert!(grant.check_any_write(Resource::Lock).is_err());
        assert!(grant.check_any_write(Resource::Service).is_ok());
        assert_eq!((&*grant.name, &*writer("").unwrap().name), ("shop", "line:3"));
    }

    #[test]
    fn a_list_is_narrowed_to_prefixes_without_overlaps() {
        let grant = writer("kv=s/b/ kv=s/a/x read-kv=s/a/ kv=t/ kv=s/b/").unwrap();
        let visible = |store, prefix| grant.visible_keys(store, prefix).ok().map(|it| it.join(" "));
        assert_eq!(visible("s", "").as_deref(), Some("a/ b/"));
        assert_eq!(visible("s", "a/y").as_deref(), Some("a/y"));
        assert_eq!(visible("t", "").as_deref(), Some(""));
        assert_eq!((visible("s", "c"), visible("u", "")), (None, None));
    }

    #[test]
    fn a_token_covers_another_one_if_it_has_lost_nothing() {
        for (new, old, expected) in [
            ("", "lock=a", true),
            ("lock=a kv=*", "lock=ab", true),
            ("lock=a", "read-lock=a", true),
            ("lock=*", "", false),
            ("lock=ab", "lock=a", false),
            ("read-lock=a", "lock=a", false),
        ] {
            assert_eq!(
                writer(new).unwrap().covers(&writer(old).unwrap()),
                expected,
                "{new}, {old}"
            );
        }
    }

    #[test]
    fn a_word_that_could_give_wrong_rights_is_rejected_and_not_repeated() {
        let many = "lock=secret ".repeat(MAX_LIMITS + 1);
        let words = "kv= kv=secret kv=\"s/secret\" service=secret,b lock=secret*b secret=a name= \
                     name='secret' read-event=secret secret";
        for word in words.split_whitespace().chain([&*many, "name=a name=secret"]) {
            assert!(!writer(word).unwrap_err().contains("secret"), "{word}");
        }
        for scope in [Scope::Admin, Scope::Metrics] {
            assert!(Grant::parse(scope, &["lock=a"], 1).is_err());
        }
    }
}
