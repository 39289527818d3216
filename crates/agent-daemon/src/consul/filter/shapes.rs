//! The selectors of each kind of item, and the operators that each has.

use self::Shape::{Flag, Map, Number, Object, Objects, Text, Texts};
use super::{Operator, Step};

#[derive(Debug)]
pub(in crate::consul) enum Shape {
    Text,
    Number,
    Flag,
    Texts,
    Map(&'static Self),
    Object(&'static [(&'static str, Self)]),
    Objects(&'static Self),
}

const PLACES: Shape = Map(&Object(&[("Address", Text), ("Port", Number)]));
const WEIGHTS: Shape = Object(&[("Passing", Number), ("Warning", Number)]);
/// Clients use this and `Kind` to leave out the mesh.
const CONNECT: Shape = Object(&[("Native", Flag)]);

pub(in crate::consul) const NODE: Shape = Object(&[
    ("ID", Text),
    ("Node", Text),
    ("Address", Text),
    ("Datacenter", Text),
    ("TaggedAddresses", Map(&Text)),
    ("Meta", Map(&Text)),
]);

pub(in crate::consul) const SERVICE: Shape = Object(&[
    ("ID", Text),
    ("Service", Text),
    ("Tags", Texts),
    ("Address", Text),
    ("TaggedAddresses", PLACES),
    ("Meta", Map(&Text)),
    ("Port", Number),
    ("Weights", WEIGHTS),
    ("EnableTagOverride", Flag),
    ("Kind", Text),
    ("Connect", CONNECT),
]);

pub(in crate::consul) const ENTRY: Shape = Object(&[
    ("ID", Text),
    ("Node", Text),
    ("Address", Text),
    ("Datacenter", Text),
    ("TaggedAddresses", Map(&Text)),
    ("NodeMeta", Map(&Text)),
    ("ServiceID", Text),
    ("ServiceName", Text),
    ("ServiceTags", Texts),
    ("ServiceAddress", Text),
    ("ServiceTaggedAddresses", PLACES),
    ("ServiceMeta", Map(&Text)),
    ("ServicePort", Number),
    ("ServiceWeights", WEIGHTS),
    ("ServiceEnableTagOverride", Flag),
    ("ServiceKind", Text),
    ("ServiceConnect", CONNECT),
]);

/// It lacks `Output`, which does not travel, so that a test of it would give a wrong result.
pub(in crate::consul) const CHECK: Shape = Object(&[
    ("Node", Text),
    ("CheckID", Text),
    ("Name", Text),
    ("Status", Text),
    ("Notes", Text),
    ("Type", Text),
    ("ServiceID", Text),
    ("ServiceName", Text),
    ("ServiceTags", Texts),
]);

pub(in crate::consul) const HEALTH: Shape =
    Object(&[("Node", NODE), ("Service", SERVICE), ("Checks", Objects(&CHECK))]);

pub(in crate::consul) const MEMBER: Shape = Object(&[
    ("Name", Text),
    ("Addr", Text),
    ("Port", Number),
    ("Tags", Map(&Text)),
    ("Status", Number),
]);

impl Shape {
    /// Returns the way to the field that a selector names, and its shape.
    pub(super) fn find(
        &'static self,
        parts: &[String],
    ) -> Result<(Vec<Step>, &'static Self), String> {
        let (mut steps, mut shape) = (Vec::new(), self);
        let unknown = |why: String| format!("{:?} is not a selector here; {why}", parts.join("."));
        for part in parts {
            if let Objects(each) = shape {
                steps.push(Step::Each);
                shape = each;
            }
            let step;
            (step, shape) = match shape {
                Map(value) => (Step::Key(part.clone()), *value),
                Object(fields) => {
                    let field = fields.iter().find(|(name, _)| name == part);
                    let (name, shape) = field.ok_or_else(|| unknown(shape.advice()))?;
                    (Step::Field(name), shape)
                }
                _ => return Err(unknown(format!("its field has no parts, so {}", shape.advice()))),
            };
            steps.push(step);
        }
        Ok((steps, shape))
    }

    pub(super) fn equals(&self, value: &str) -> Result<Operator, String> {
        let value = match self {
            Text => Some(value.into()),
            Number => value.parse::<i64>().ok().map(Into::into),
            Flag => value.to_ascii_lowercase().parse::<bool>().ok().map(Into::into),
            Texts | Map(_) | Object(_) | Objects(_) => None,
        };
        value.map(Operator::Equals).ok_or_else(|| self.misfit())
    }

    pub(super) fn contains(&self, part: String) -> Result<Operator, String> {
        match self {
            Text => Ok(Operator::HasPart(part)),
            Texts | Map(_) => Ok(Operator::Has(part)),
            Number | Flag | Object(_) | Objects(_) => Err(self.misfit()),
        }
    }

    pub(super) fn is_empty(&self) -> Result<Operator, String> {
        let fits = matches!(self, Text | Texts | Map(_) | Objects(_));
        fits.then_some(Operator::IsEmpty).ok_or_else(|| self.misfit())
    }

    pub(super) fn only_text(&self) -> Result<(), String> {
        matches!(self, Text).then_some(()).ok_or_else(|| self.misfit())
    }

    fn misfit(&self) -> String {
        format!("a test does not fit its selector; {}", self.advice())
    }

    fn advice(&self) -> String {
        match self {
            Text => "use ==, !=, contains or matches".to_owned(),
            Number => "use == or != with a whole number".to_owned(),
            Flag => "use == or != with true or false".to_owned(),
            Texts | Map(_) => "use contains, in or is empty".to_owned(),
            Object(fields) => {
                format!("use one of {}", Vec::from_iter(fields.iter().map(|it| it.0)).join(", "))
            }
            Objects(each) => each.advice(),
        }
    }
}
