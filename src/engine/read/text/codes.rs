//! Finds the groups in which visible documents write the digits of a long number.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::occurrences::{self, PartFunction};
use super::terms::Vocabulary;
use crate::boxed;
use crate::error::Result;
use crate::index::{FieldTerms, TextDetail};
use crate::query::search::numbers::{Code, GroupEnds};
use crate::read::source::Source;
use crate::text::QueryTokens;

/// The postings of all groups up to which their positions are read. In a large log, every short number has millions.
const POSTINGS_MAX: u64 = 1_000_000;
/// The groupings of one number that are searched for, each as a phrase.
const GROUPINGS_MAX: usize = 4;

/// The phrases that spell a code in an attribute. Errors: from the readers, naming the segment. Cancel safe.
#[boxed]
pub(super) async fn phrases(
    source: &Source,
    name: &str,
    mut code: Code,
) -> Result<Vec<QueryTokens>> {
    let groups = code.terms().iter().map(|term| term.text.clone()).collect();
    let corpus = Vocabulary::new(source, name)?.frequencies(groups).await?;
    if !(1..=POSTINGS_MAX).contains(&code.keep_stored(&corpus.having)) {
        return Ok(Vec::new());
    }
    let own_code = code.clone();
    let find: PartFunction<BTreeSet<GroupEnds>> =
        Arc::new(move |fields, rows| own_code.groupings(&fields[0], rows));
    let mut groupings = BTreeSet::new();
    for member in source.members() {
        let Some(attribute) = member.schema.get(name) else {
            continue;
        };
        let Some(full_text) = attribute.full_text else {
            continue;
        };
        let field = FieldTerms {
            attr: attribute.id,
            analysis: full_text.analysis,
            terms: code.terms().to_vec(),
        };
        let found = occurrences::map_parts(
            member,
            [field].into(),
            TextDetail::Positions,
            Arc::clone(&find),
        );
        groupings.extend(found.await?.into_iter().flatten());
    }
    let groupings = groupings.into_iter().take(GROUPINGS_MAX);
    Ok(groupings.map(|grouping| code.phrase(grouping)).collect())
}
