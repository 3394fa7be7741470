//! The result of an evaluation, as a table and as JSON. Pure.

use console::{Alignment, measure_text_width, pad_str, truncate_str};
use serde_json::{Value, json};

use super::Question;
use super::measures::Measures;

/// Columns of a question's text in the table.
const TEXT_COLUMNS: usize = 90;

/// The measures of a setting for each question.
#[derive(Debug)]
pub(super) struct Run {
    pub(super) label: String,
    pub(super) measures: Vec<Measures>,
}

/// All runs, of which the first is the baseline.
#[derive(Debug)]
pub struct Report {
    pub(super) questions: Vec<Question>,
    pub(super) runs: Vec<Run>,
    pub(super) cutoff: usize,
    pub(super) depth: usize,
}

impl Report {
    /// The means of each run, and the measures of every question.
    pub fn to_json(&self) -> Value {
        let settings = self.runs.iter().map(|run| {
            let by_question = self.questions.iter().zip(&run.measures);
            let mut setting = json!(Measures::mean(&run.measures));
            setting["name"] = run.label.as_str().into();
            setting["questions"] = by_question
                .map(|(question, measures)| (&question.id, json!(measures)))
                .collect();
            setting
        });
        json!({"cutoff": self.cutoff, "depth": self.depth, "settings": settings.collect::<Value>()})
    }

    /// The table of means, and up to `n_worst` questions for each comparison.
    pub fn to_lines(&self, n_worst: usize) -> Vec<String> {
        let labels = self.runs.iter().map(|run| measure_text_width(&run.label));
        let width = labels.fold("setting".len(), usize::max);
        let row = |label: &str, cells: Vec<String>| {
            let cells: String = cells.iter().map(|cell| format!("{cell:>12}")).collect();
            format!("{}{cells}", pad_str(label, width, Alignment::Left, None))
        };
        let (cutoff, depth) = (self.cutoff, self.depth);
        let mut headings = vec![
            format!("nDCG@{cutoff}"),
            format!("recall@{depth}"),
            format!("MRR@{cutoff}"),
        ];
        let Some((baseline, others)) = self.runs.split_first() else {
            return Vec::new();
        };
        if !others.is_empty() {
            headings.extend(["better", "worse"].map(str::to_owned));
        }
        let mut lines = vec![
            format!("{} questions", self.questions.len()),
            row("setting", headings),
        ];
        for (position, run) in self.runs.iter().enumerate() {
            let mean = Measures::mean(&run.measures);
            let mut cells = Vec::from(
                [mean.ndcg, mean.recall, mean.mrr].map(|measure| format!("{measure:.4}")),
            );
            if position > 0 {
                let pairs = run.measures.iter().zip(&baseline.measures);
                let gains = pairs.map(|(own, first)| own.ndcg - first.ndcg);
                cells.push(gains.clone().filter(|gain| *gain > 0.0).count().to_string());
                cells.push(gains.filter(|gain| *gain < 0.0).count().to_string());
            }
            lines.push(row(&run.label, cells));
        }
        if others.is_empty() {
            let heading = format!("Lowest nDCG@{cutoff}:");
            lines.extend(self.losses(heading, baseline, None, n_worst));
        }
        for run in others {
            let heading = format!("Lost most from `{}` to `{}`:", baseline.label, run.label);
            lines.extend(self.losses(heading, run, Some(baseline), n_worst));
        }
        lines
    }

    /// The questions on which `run` is furthest below `baseline`, or else below the ideal ranking.
    fn losses(
        &self,
        heading: String,
        run: &Run,
        baseline: Option<&Run>,
        n_worst: usize,
    ) -> Vec<String> {
        let before =
            |position: usize| baseline.map_or(1.0, |baseline| baseline.measures[position].ndcg);
        let loss = |position: &usize| before(*position) - run.measures[*position].ndcg;
        let mut positions: Vec<usize> = (0..self.questions.len())
            .filter(|position| loss(position) > 0.0)
            .collect();
        positions.sort_by(|a, b| loss(b).total_cmp(&loss(a)));
        positions.truncate(n_worst);
        if positions.is_empty() {
            return Vec::new();
        }
        let lines = positions.into_iter().map(|position| {
            let Question { id, text, .. } = &self.questions[position];
            let question = format!("{id}: {text}").replace(char::is_control, " ");
            let earlier =
                baseline.map_or_else(String::new, |_| format!("{:.2} -> ", before(position)));
            format!(
                "  {earlier}{:.2}  {}",
                run.measures[position].ndcg,
                truncate_str(&question, TEXT_COLUMNS, "…")
            )
        });
        [String::new(), heading].into_iter().chain(lines).collect()
    }
}
