use crate::history::member::Member;
use crate::meta::HIDDEN;

/// A tag with which a library announces its state, and which programs do not see.
///
/// [`Member::tags`] leaves it out, [`Cluster::set_tags`](crate::Cluster::set_tags) keeps it, and its
/// change is a [`Change::Renewed`](crate::Change::Renewed). It still counts towards
/// [`MAX_META`](super::MAX_META). Serf agents and nodes before mingle 0.3 see an ordinary tag.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use mingle::Cluster;
/// use mingle::tags::HiddenTag;
///
/// let node = Cluster::builder("a").bind("127.0.0.1:0").start().await?;
/// let shards = HiddenTag::new("shards");
/// shards.set(&node, Some("1-7")).await?;
/// node.set_tags([("role", "db")]).await?;
/// assert_eq!(shards.of(&node.local()).as_deref(), Some("1-7"));
/// assert_eq!(node.local().tags().len(), 1);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct HiddenTag {
    pub(crate) name: String,
}

impl HiddenTag {
    /// Returns the tag whose name is `mingle._` and then `name`.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self { name: format!("{HIDDEN}{name}") }
    }

    /// Returns the value that a member has.
    #[must_use]
    pub fn of(&self, member: &Member) -> Option<String> {
        member.hidden_tags().remove(&self.name)
    }
}
