//! Metrics with labels, and their text for Prometheus.
//!
//! The agent uses this module too. It may change with any version.

use std::borrow::Cow;
use std::fmt::{Display, Write};

use crate::histogram::Histogram;

/// The kind of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// It only increases.
    Counter,
    /// It can also decrease.
    Gauge,
}

/// A metric with one sample, or with several that have different labels.
#[derive(Clone, Debug)]
pub struct Family {
    /// The stable Prometheus name, with prefix and suffix.
    pub name: String,
    /// A description in one line.
    pub help: &'static str,
    /// The samples.
    pub values: Values,
}

/// The samples of a metric.
#[derive(Clone, Debug)]
pub enum Values {
    /// Values that only grow.
    Counters(Vec<Sample>),
    /// Values that grow and shrink.
    Gauges(Vec<Sample>),
    /// Durations, counted in buckets.
    Histogram(Histogram),
}

/// One value of a metric.
#[derive(Clone, Debug)]
pub struct Sample {
    /// They distinguish the samples of a metric.
    pub labels: Vec<Label>,
    /// The value.
    pub value: u64,
}

/// A label of a sample.
#[derive(Clone, Debug)]
pub struct Label {
    /// The name.
    pub name: &'static str,
    /// Any text.
    pub value: Cow<'static, str>,
}

const PREFIX: &str = "mingle_";

impl Family {
    /// Creates a metric without samples.
    #[must_use]
    pub fn new(name: &str, help: &'static str, kind: Kind) -> Self {
        match kind {
            Kind::Counter => Self {
                name: format!("{PREFIX}{name}_total"),
                help,
                values: Values::Counters(Vec::new()),
            },
            Kind::Gauge => {
                Self { name: format!("{PREFIX}{name}"), help, values: Values::Gauges(Vec::new()) }
            }
        }
    }

    /// Creates a gauge with one sample.
    #[must_use]
    pub fn gauge(name: &str, help: &'static str, value: u64) -> Self {
        Self::new(name, help, Kind::Gauge).with(None, value)
    }

    /// Returns the metric with another sample.
    #[must_use]
    pub fn with(mut self, labels: impl IntoIterator<Item = Label>, value: u64) -> Self {
        self.add(labels, value);
        self
    }

    /// Adds a sample to a counter or gauge.
    pub fn add(&mut self, labels: impl IntoIterator<Item = Label>, value: u64) {
        match &mut self.values {
            Values::Counters(samples) | Values::Gauges(samples) => {
                samples.push(Sample { labels: labels.into_iter().collect(), value });
            }
            Values::Histogram(_) => unreachable!("a histogram has no single samples"),
        }
    }
}

impl Label {
    /// Creates a label.
    pub fn new(name: &'static str, value: impl Into<Cow<'static, str>>) -> Self {
        Self { name, value: value.into() }
    }
}

impl From<&Histogram> for Family {
    fn from(histogram: &Histogram) -> Self {
        let (name, help) = (format!("{PREFIX}{}", histogram.name), histogram.help);
        Self { name, help, values: Values::Histogram(histogram.clone()) }
    }
}

/// Encodes metrics in version 0.0.4 of Prometheus' text format.
#[must_use]
pub fn prometheus(families: &[Family]) -> String {
    let mut page = Page::default();
    families.iter().for_each(|family| page.add(family));
    page.text
}

/// Text in Prometheus' exposition format.
#[derive(Default)]
struct Page {
    text: String,
}

impl Page {
    fn add(&mut self, family: &Family) {
        let name = &family.name;
        match &family.values {
            Values::Counters(samples) => self.samples(family, "counter", samples),
            Values::Gauges(samples) => self.samples(family, "gauge", samples),
            Values::Histogram(histogram) => {
                self.describe(family, "histogram");
                self.histogram(name, histogram);
            }
        }
    }

    fn describe(&mut self, Family { name, help, .. }: &Family, kind: &str) {
        let _ = writeln!(self.text, "# HELP {name} {help}");
        let _ = writeln!(self.text, "# TYPE {name} {kind}");
    }

    fn samples(&mut self, family: &Family, kind: &str, samples: &[Sample]) {
        self.describe(family, kind);
        for Sample { labels, value } in samples {
            self.sample(&family.name, labels, value);
        }
    }

    fn histogram(&mut self, name: &str, histogram: &Histogram) {
        let Histogram { buckets, count, sum, .. } = histogram;
        let bucket = format!("{name}_bucket");
        for here in buckets {
            let bound = here.bound.as_secs_f64().to_string();
            self.sample(&bucket, &[Label::new("le", bound)], here.count);
        }
        self.sample(&bucket, &[Label::new("le", "+Inf")], count);
        self.sample(&format!("{name}_sum"), &[], sum.as_secs_f64());
        self.sample(&format!("{name}_count"), &[], count);
    }

    fn sample(&mut self, name: &str, labels: &[Label], value: impl Display) {
        self.text.push_str(name);
        for (place, Label { name, value }) in labels.iter().enumerate() {
            let text = value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
            let _ = write!(self.text, "{}{name}=\"{text}\"", if place == 0 { '{' } else { ',' });
        }
        let _ = writeln!(self.text, "{} {value}", if labels.is_empty() { "" } else { "}" });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_family_is_described_once_before_its_samples() {
        let sample =
            |state: &'static str, value| Sample { labels: vec![Label::new("state", state)], value };
        let mut page = Page::default();
        page.add(&Family {
            name: "mingle_members".to_owned(),
            help: "Members known, by state.",
            values: Values::Gauges(vec![sample("alive", 2), sample("dead", 1)]),
        });
        assert_eq!(
            page.text,
            "# HELP mingle_members Members known, by state.\n\
             # TYPE mingle_members gauge\n\
             mingle_members{state=\"alive\"} 2\n\
             mingle_members{state=\"dead\"} 1\n"
        );
    }
}
