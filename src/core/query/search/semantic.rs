//! Search by words and meaning: rewrites a search box as a fusion of itself with searches for its embedding.

use tantivy_query_grammar::{Occur, UserInputAst, UserInputLeaf};

use super::leaf::Literal;
use super::{Translation, syntax};
use crate::error::{Error, Result};
use crate::query::request::{
    Embed, Fuse, FuseBy, FusedRanking, Query, QueryRequest, RankBy, Refinement, SearchBox,
    SearchQuery, Subquery,
};
use crate::types::embedding::is_blank;
use crate::types::{NamespaceSchema, limits};

/// The weight of meaning if a search asks for it without naming one.
pub const DEFAULT_WEIGHT: f64 = 0.5;

fn invalid(problem: &str) -> Error {
    Error::invalid(format!("`search.semantic`: {problem}"))
}

fn weight_of(search: &SearchQuery) -> Option<f64> {
    search.search.as_ref()?.semantic
}

/// Whether a search gives all weight to the meaning, and already ranks by the vector for it.
pub(super) fn is_by_meaning_alone(search: &SearchQuery) -> bool {
    let is_by_vector = |query: &Query| matches!(query.rank_by, RankBy::Vector { .. });
    weight_of(search) == Some(1.0)
        && matches!(&search.base, Subquery::Rows(query) if is_by_vector(query))
}

/// The semantic weight of a search that is yet to be expanded.
fn pending_weight(search: &SearchQuery) -> Option<f64> {
    weight_of(search).filter(|_| !is_by_meaning_alone(search))
}

/// Whether a subquery has a search box whose semantic weight is yet to be expanded.
pub fn is_requested(subquery: &Subquery) -> bool {
    matches!(subquery, Subquery::Search(search) if pending_weight(search).is_some())
}

fn take_weight(search: &mut SearchQuery) -> Option<f64> {
    let weight = pending_weight(search)?;
    search.search.as_mut()?.semantic = None;
    Some(weight)
}

/// Returns the request with a list by words, and one by meaning alone for each embedding. Errors: `InvalidRequest`.
pub fn expand(request: &QueryRequest, schema: &NamespaceSchema) -> Result<QueryRequest> {
    let mut request = request.clone();
    let weighted_search = request
        .subqueries
        .iter_mut()
        .find_map(|subquery| match subquery {
            Subquery::Search(search) => Some((take_weight(search)?, SearchQuery::clone(search))),
            _ => None,
        });
    let Some((weight, search)) = weighted_search else {
        return Ok(request);
    };
    if !(0.0..=1.0).contains(&weight) {
        return Err(invalid(&format!(
            "expected a weight of 0 to 1, found {weight}"
        )));
    }
    let (Subquery::Rows(base), Some(search_box), 1, None) = (
        &search.base,
        &search.search,
        request.subqueries.len(),
        &request.since,
    ) else {
        return Err(invalid("expected a single query for rows, without `since`"));
    };
    if base.rank_by != RankBy::Id || base.paging.is_on() {
        return Err(invalid(
            "it ranks by relevance, so it cannot be combined with `rank_by` or `cursor`",
        ));
    }
    let attributes = vector_attributes(search_box, schema)?;
    let translation = search_box.translate(schema, &[])?;
    let text = meaning(search_box, schema, &translation);
    if weight == 0.0 || is_blank(&text) {
        return Ok(request);
    }
    let mut refinement = base.refinement.clone().unwrap_or_default();
    let max_distance = refinement.max_distance.take();
    let n_candidates = refinement.n_candidates(base.offset, base.limit);
    let n_candidates = n_candidates.clamp(1, limits::QUERY_LIMIT_MAX);
    let window = refinement.window(base.limit);
    let fused = FusedRanking {
        per: base.per.clone(),
        refinement: Some(refinement).filter(|options| **options != Refinement::default()),
        is_semantic: true,
    };
    let step = fused.list_step(base.limit);
    // Each step of a list has the groups for one window.
    let n_windows = n_candidates
        .div_ceil(window)
        .min(limits::QUERY_LIMIT_MAX / step);
    let depth = if fused.per.is_some() {
        n_windows * step
    } else {
        n_candidates
            .next_multiple_of(step)
            .min(limits::QUERY_LIMIT_MAX)
    };
    let candidates = Query {
        limit: depth,
        offset: 0,
        per: None,
        refinement: None,
        ..base.clone()
    };
    let by_words = SearchQuery {
        base: Subquery::Rows(candidates.clone()),
        facets: None,
        ..search.clone()
    };
    let (mut weights, mut facets) = (vec![1.0 - weight], search.facets.clone());
    request.subqueries = vec![Subquery::Search(Box::new(by_words))];
    for attribute in &attributes {
        // Every document within the conditions has some relevance, so the facets count all of them.
        request
            .subqueries
            .push(Subquery::Search(Box::new(SearchQuery {
                base: Subquery::Rows(by_meaning(&candidates, attribute, &text, max_distance)),
                // Its conditions depend on the stored synonyms and variants, as those of the list by words do.
                search: Some(SearchBox {
                    semantic: Some(1.0),
                    ..search_box.clone()
                }),
                facets: facets.take(),
            })));
        weights.push(weight / attributes.len() as f64);
    }
    request.fuse = Some(Fuse {
        by: FuseBy::Scores,
        weights,
        limit: base.limit,
        offset: base.offset,
    });
    fused.limit_lists(&mut request.subqueries, n_windows * window);
    request.fused = fused;
    Ok(request)
}

/// The vectors of the primary embeddings of the searched attributes.
fn vector_attributes<'a>(
    search_box: &SearchBox,
    schema: &'a NamespaceSchema,
) -> Result<Vec<&'a str>> {
    let fields = &search_box.fields;
    let is_searched =
        |source: &str| fields.is_empty() || fields.iter().any(|field| field.attribute == source);
    let embeddings = schema
        .embeddings()
        .filter(|(_, embedding)| !embedding.is_secondary && is_searched(&embedding.source));
    let attributes: Vec<&str> = embeddings.map(|(attribute, _)| attribute).collect();
    match attributes.is_empty() {
        true => Err(invalid(
            "no searched attribute is embedded: set `embed` on one in the schema",
        )),
        false => Ok(attributes),
    }
}

fn by_meaning(base: &Query, attribute: &str, text: &str, max_distance: Option<f64>) -> Query {
    let refinement = Refinement {
        max_distance,
        ..Refinement::default()
    };
    Query {
        refinement: max_distance.map(|_| Box::new(refinement)),
        rank_by: RankBy::Vector {
            attribute: attribute.to_owned(),
            vector: Embed::new(text).into(),
            exact: false,
        },
        ..base.clone()
    }
}

/// The text to embed: all that was typed, unless it has conditions, whose words would distort it.
fn meaning(search_box: &SearchBox, schema: &NamespaceSchema, translation: &Translation) -> String {
    if translation.conditions.is_none() && search_box.text.contains(char::is_alphanumeric) {
        return search_box.text.clone();
    }
    let find = |name: &str| {
        schema
            .attributes
            .iter()
            .find(|(other, _)| other.eq_ignore_ascii_case(name))
    };
    let is_attribute = |name: &str| name == "id" || find(name).is_some();
    let is_text = |name: &str| {
        !is_attribute(name)
            || find(name).is_some_and(|(_, attribute)| attribute.full_text.is_some())
    };
    let (operands, _) = syntax::parse(&search_box.text, false, &is_attribute);
    let mut words = Vec::new();
    let root = UserInputAst::Clause(operands.unwrap_or_default());
    collect_words(&root, &is_text, &mut words);
    words.join(" ")
}

fn collect_words<'a>(
    ast: &'a UserInputAst,
    is_text: &dyn Fn(&str) -> bool,
    words: &mut Vec<&'a str>,
) {
    match ast {
        UserInputAst::Clause(operands) => {
            for (_, operand) in operands
                .iter()
                .filter(|(sign, _)| *sign != Some(Occur::MustNot))
            {
                collect_words(operand, is_text, words);
            }
        }
        UserInputAst::Boost(inner, _) => collect_words(inner, is_text, words),
        UserInputAst::Leaf(leaf) => {
            if let UserInputLeaf::Literal(literal) = &**leaf
                && literal.field_name.as_deref().is_none_or(is_text)
            {
                words.push(Literal::from_input(literal).text);
            }
        }
    }
}
