//! Metrics in Prometheus' text format.

use anyhow::{Context as _, Result};

/// The metrics of a mingle agent at one moment.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Metrics(Vec<Sample>);

#[derive(Debug, Clone, PartialEq)]
struct Sample {
    name: String,
    /// The text between the braces, verbatim.
    labels: String,
    value: f64,
}

impl Metrics {
    pub(super) fn parse(text: &str) -> Result<Self> {
        let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        lines.map(Sample::parse).collect::<Result<_>>().map(Self)
    }

    /// Returns the sum of a metric over all its labels.
    ///
    /// # Errors
    ///
    /// Fails if there is no metric of that name. Otherwise a check for zero would pass after a
    /// rename.
    pub(crate) fn sum(&self, name: &str) -> Result<f64> {
        let mut found = self.0.iter().filter(|sample| sample.name == name).peekable();
        found.peek().with_context(|| format!("there is no metric {name}"))?;
        Ok(found.map(|sample| sample.value).sum())
    }

    /// Returns the value of a metric for one value of its label `reason`.
    ///
    /// # Errors
    ///
    /// Fails if there is no such metric or label.
    pub(crate) fn by_reason(&self, name: &str, reason: &str) -> Result<f64> {
        let label = format!("reason=\"{reason}\"");
        let is_it = |sample: &&Sample| sample.name == name && sample.labels.contains(&label);
        let found = self.0.iter().find(is_it);
        Ok(found.with_context(|| format!("there is no metric {name}{{{label}}}"))?.value)
    }
}

impl Sample {
    fn parse(line: &str) -> Result<Self> {
        let malformed = || format!("{line:?} is not a metric");
        let (key, value) = line.rsplit_once(' ').with_context(malformed)?;
        let (name, labels) = key.split_once('{').unwrap_or((key, ""));
        let labels = labels.strip_suffix('}').unwrap_or(labels);
        let value = value.parse().with_context(malformed)?;
        Ok(Self { name: name.to_owned(), labels: labels.to_owned(), value })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# HELP a_total Something.\n# TYPE a_total counter\na_total{reason=\"x\"} 2\na_total{reason=\"y\"} 3\nb 0.5\n";

    #[test]
    fn values_are_found_by_name_and_reason() {
        let metrics = Metrics::parse(TEXT).unwrap();
        assert_eq!(metrics.sum("a_total").unwrap(), 5.0);
        assert_eq!(metrics.by_reason("a_total", "y").unwrap(), 3.0);
        assert_eq!(metrics.sum("b").unwrap(), 0.5);
    }

    #[test]
    fn a_missing_metric_is_an_error_instead_of_zero() {
        let metrics = Metrics::parse(TEXT).unwrap();
        assert!(metrics.sum("c").is_err());
        assert!(metrics.by_reason("a_total", "z").is_err());
        assert!(Metrics::parse("a b c").is_err());
    }
}
