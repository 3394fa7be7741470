//! A scrape of `/metrics`, and the few operations of PromQL that the screen needs. Pure.

use std::collections::{BTreeMap, BTreeSet};

type Labels = BTreeMap<String, String>;

/// Labels that a series must have.
pub(super) type Selector<'a> = &'a [(&'a str, &'a str)];

/// The value of each series, by name and labels.
#[derive(Debug)]
pub(super) struct Scrape(BTreeMap<(String, Labels), f64>);

impl Scrape {
    /// Parses the text format as Elacsym writes it: without timestamps, and without quotes in labels.
    pub(super) fn parse(page: &str) -> Self {
        let samples = page
            .lines()
            .filter(|line| !line.starts_with('#'))
            .filter_map(|line| {
                let (series, value) = line.rsplit_once(' ')?;
                let (name, labels) = series.split_once('{').unwrap_or((series, ""));
                let labels = labels
                    .trim_end_matches("\"}")
                    .split("\",")
                    .filter_map(|label| label.split_once("=\""));
                let labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned()));
                Some(((name.to_owned(), labels.collect()), value.parse().ok()?))
            });
        Self(samples.collect())
    }

    /// The per-second rate of every series. A decrease is treated as a counter reset.
    pub(super) fn rates_since(&self, earlier_scrape: &Self, seconds: f64) -> Self {
        let start_time = |scrape: &Self| scrape.sum("process_start_time_seconds", &[]);
        let is_same_process = start_time(self) == start_time(earlier_scrape);
        let rates = self.0.iter().map(|(series, now)| {
            let earlier_value = match earlier_scrape.0.get(series) {
                Some(earlier_value) if is_same_process && earlier_value <= now => *earlier_value,
                // A namespace newly among the busiest appears with its accumulated count.
                None if series.1.contains_key("namespace") => *now,
                _ => 0.0,
            };
            (series.clone(), (now - earlier_value) / seconds)
        });
        Self(rates.collect())
    }

    fn select(&self, name: &str, selector: Selector<'_>) -> impl Iterator<Item = (&Labels, f64)> {
        let matches_selector = |labels: &Labels| {
            selector.iter().all(|(label, value)| {
                labels
                    .get(*label)
                    .is_some_and(|actual_value| actual_value == value)
            })
        };
        self.0
            .iter()
            .filter(move |((metric_name, labels), _)| {
                metric_name == name && matches_selector(labels)
            })
            .map(|((_, labels), value)| (labels, *value))
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.select(name, &[]).next().is_some()
    }

    pub(super) fn sum(&self, name: &str, selector: Selector<'_>) -> f64 {
        self.select(name, selector)
            .fold(0.0, |sum, (_, value)| sum + value)
    }

    /// Sums a metric by a label; the largest sum comes first.
    pub(super) fn sum_by(&self, name: &str, label: &str) -> Vec<(&str, f64)> {
        let values: BTreeSet<&String> = self
            .select(name, &[])
            .filter_map(|(labels, _)| labels.get(label))
            .collect();
        let mut sums: Vec<_> = values
            .into_iter()
            .map(|value| (value.as_str(), self.sum(name, &[(label, value)])))
            .collect();
        sums.sort_by(|a, b| b.1.total_cmp(&a.1));
        sums
    }

    /// Estimates a quantile of a histogram as `histogram_quantile` does; `None` without observations.
    pub(super) fn quantile(&self, histogram: &str, quantile: f64) -> Option<f64> {
        let buckets = self
            .sum_by(&format!("{histogram}_bucket"), "le")
            .into_iter();
        let mut buckets: Vec<(f64, f64)> = buckets
            .filter_map(|(bound, count)| Some((bound.parse().ok()?, count)))
            .collect();
        buckets.sort_by(|a, b| a.0.total_cmp(&b.0));
        let rank = quantile * buckets.last().filter(|(_, total)| *total > 0.0)?.1;
        let bucket_index = buckets.iter().position(|(_, count)| *count >= rank)?;
        let ((low, below), (high, within)) = (
            bucket_index
                .checked_sub(1)
                .map_or((0.0, 0.0), |previous_index| buckets[previous_index]),
            buckets[bucket_index],
        );
        Some(if high.is_finite() {
            low + (high - low) * (rank - below) / (within - below)
        } else {
            low
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Scrape;

    #[test]
    fn metric_rates_stay_correct_with_counter_resets_new_series_and_braces_in_labels() {
        let earlier_scrape = Scrape::parse("# HELP a 1\na{route=\"/{ns}\",x=\"1\"} 10\nreset 50\n");
        let now = Scrape::parse(
            "a{route=\"/{ns}\",x=\"1\"} 30\na{route=\"/{ns}\"} 2\nreset 4\nn{namespace=\"b\"} 900\n<html>",
        );
        let rates = now.rates_since(&earlier_scrape, 2.0);
        assert_eq!(rates.sum_by("a", "route"), [("/{ns}", 11.0)]);
        assert_eq!((rates.sum("reset", &[]), rates.sum("n", &[])), (2.0, 0.0));
    }

    #[test]
    fn histogram_quantile_is_interpolated_in_its_bucket_and_capped_at_the_last_bound() {
        let scrape = Scrape::parse(
            "t_bucket{le=\"2\"} 40\nt_bucket{le=\"10\"} 80\nt_bucket{le=\"+Inf\"} 100\n",
        );
        assert_eq!(
            [0.2, 0.5, 0.99].map(|quantile| scrape.quantile("t", quantile)),
            [1.0, 4.0, 10.0].map(Some)
        );
        assert_eq!(scrape.rates_since(&scrape, 1.0).quantile("t", 0.5), None);
    }
}
