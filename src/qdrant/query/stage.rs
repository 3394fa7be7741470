//! The stages of a search, with the vectors of the points that it names.

use futures::FutureExt;
use futures::future::BoxFuture;

use super::examples::{Examples, Strategy};
use super::formula::Formula;
use super::fusion::Fusion;
use super::order::OrderBy;
use crate::collection::Collection;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::field::{Field, unsupported};
use crate::filter::not;
use crate::point::{PointId, has_id};
use crate::reads::DEFAULT_LIMIT;
use crate::types::filter::Filter;
use crate::types::limits;
use crate::vector::{Space, Vector, attribute_of};
use elacsym_engine::text::TextUse;

/// Stages of one search.
const STAGES_MAX: usize = 64;
/// Levels of `prefetch`.
const DEPTH_MAX: usize = 16;
const KINDS: [&str; 10] = [
    "nearest",
    "recommend",
    "discover",
    "context",
    "order_by",
    "fusion",
    "rrf",
    "formula",
    "sample",
    "relevance_feedback",
];

/// The ranking of a stage.
pub(super) enum Ranking {
    /// By id.
    None,
    Nearest(Space, Vector),
    /// Maximal marginal relevance among the nearest.
    Diverse {
        space: Space,
        vector: Vector,
        diversity: f64,
        n_candidates: Option<usize>,
    },
    Examples(Examples),
    Order(OrderBy),
    Fusion(Fusion),
    Formula(Formula),
    Random,
}

/// A ranking of the points of earlier stages, or else of all.
pub(super) struct Stage {
    pub(super) earlier: Vec<Stage>,
    pub(super) ranking: Ranking,
    pub(super) filter: Option<Filter>,
    pub(super) threshold: Option<f64>,
    /// The points that a later stage gets.
    pub(super) limit: usize,
    pub(super) is_exact: bool,
}

/// A whole search.
pub(super) struct Search {
    pub(super) stage: Stage,
}

struct Parser<'a> {
    collection: &'a Collection,
    /// The points whose vectors it uses, and which it does not find.
    named_ids: Vec<PointId>,
    n_stages: usize,
    n_vectors: usize,
}

/// The place where a stage looks up the points that it names.
struct Lookup {
    collection: Option<Collection>,
    name: String,
}

impl Search {
    pub(super) async fn parse(collection: &Collection, request: &Field<'_>) -> Result<Self> {
        request.refuse_shards()?;
        if request
            .get("with_prefetch_scores")
            .is_some_and(|field| field.value != false)
        {
            return Err(unsupported(
                "`with_prefetch_scores`: send each prefetch as a query of a batch instead",
            ));
        }
        let mut parser = Parser {
            collection,
            named_ids: Vec::new(),
            n_stages: 0,
            n_vectors: 0,
        };
        let mut stage = parser.stage(request, 0).await?;
        let others = (!parser.named_ids.is_empty()).then(|| not(has_id(&parser.named_ids)));
        stage.filter = Filter::both(stage.filter, others);
        Ok(Self { stage })
    }
}

impl Parser<'_> {
    fn stage<'a>(
        &'a mut self,
        request: &'a Field<'a>,
        depth: usize,
    ) -> BoxFuture<'a, Result<Stage>> {
        async move {
            request.object()?;
            self.n_stages += 1;
            if self.n_stages > STAGES_MAX || depth > DEPTH_MAX {
                return Err(Error::invalid(format!(
                    "a search has at most {STAGES_MAX} stages, in {DEPTH_MAX} levels of `prefetch`, found more"
                )));
            }
            let mut earlier = Vec::new();
            for prefetch in request.several("prefetch", |field| Ok(field.clone()))? {
                earlier.push(self.stage(&prefetch, depth + 1).await?);
            }
            let params = request.get("params");
            let param = |name: &str| params.as_ref().and_then(|params| params.get(name));
            if param("idf").is_some_and(|scope| scope.value != "global") {
                return Err(unsupported(
                    "`params.idf` with a corpus: frequencies count the whole collection",
                ));
            }
            param("hnsw_ef").as_ref().map(Field::positive_count).transpose()?;
            let stage = Stage {
                ranking: self.ranking(request, earlier.len()).await?,
                earlier,
                filter: self.collection.filter(request, "filter")?,
                threshold: request.optional("score_threshold", Field::number)?,
                limit: request
                    .optional("limit", Field::positive_count)?
                    .unwrap_or(DEFAULT_LIMIT),
                is_exact: param("exact").map_or(Ok(false), |exact| exact.flag())?,
            };
            let problem = match (&stage.ranking, stage.earlier.is_empty(), stage.threshold) {
                (Ranking::None, false, _) => "`prefetch` needs a `query` that merges its points",
                (Ranking::None | Ranking::Order(_) | Ranking::Random, _, Some(_)) => {
                    "`score_threshold` needs a `query` that gives scores"
                }
                (Ranking::Fusion(_), ..)
                    if request.get("using").is_some_and(|name| name.value != "") =>
                {
                    // Qdrant's words, which its clients compare.
                    let message = "Fusion queries cannot be combined with the 'using' field.";
                    return Err(Error::new(ErrorKind::InvalidRequest, Code::Malformed, message));
                }
                (Ranking::Fusion(_) | Ranking::Formula(_), true, _) => {
                    "a fusion or a formula needs `prefetch`"
                }
                _ => return Ok(stage),
            };
            Err(request.invalid(problem))
        }
        .boxed()
    }

    async fn ranking(&mut self, request: &Field<'_>, n_earlier: usize) -> Result<Ranking> {
        let Some(query) = request.get("query") else {
            return Ok(Ranking::None);
        };
        let is_vector = !query.value.is_object()
            || query.get("indices").is_some()
            || query.get("model").is_some();
        let (kind, operand) = if is_vector {
            ("nearest", query.clone())
        } else {
            query.one_of(&KINDS)?
        };
        match kind {
            "order_by" => return OrderBy::parse(&operand, self.collection).map(Ranking::Order),
            "fusion" | "rrf" => return Fusion::parse(&operand, n_earlier).map(Ranking::Fusion),
            "formula" => {
                return Formula::parse(&query, &self.collection.filter_context(), n_earlier)
                    .map(Ranking::Formula);
            }
            "sample" if operand.value == "random" => return Ok(Ranking::Random),
            "sample" => return Err(operand.expected("`random`")),
            _ => {}
        }
        let space = self
            .collection
            .space(request.optional("using", Field::text)?.unwrap_or_default())?
            .clone();
        let lookup = &self.lookup(request, &space).await?;
        let fields = |name: &str| {
            operand
                .optional(name, |list| Ok(Vec::from_iter(list.items()?)))
                .map(Option::unwrap_or_default)
        };
        let (strategy, positive, negative) = match kind {
            "nearest" => {
                let vector = self
                    .vectors(&[operand], &space, lookup)
                    .await?
                    .swap_remove(0);
                return nearest(space, vector, query.get("mmr").as_ref());
            }
            "recommend" => (
                Strategy::parse(operand.get("strategy").as_ref())?,
                fields("positive")?,
                fields("negative")?,
            ),
            "relevance_feedback" => {
                let mut examples = vec![operand.required("target")?];
                for item in fields("feedback")? {
                    examples.push(item.required("example")?);
                }
                (Strategy::of_feedback(&operand)?, examples, Vec::new())
            }
            _ => {
                let context = if kind == "context" { &query } else { &operand };
                let pairs = context.several("context", |pair| {
                    Ok((pair.required("positive")?, pair.required("negative")?))
                })?;
                let (positive, negative) = pairs.into_iter().unzip();
                let target = if kind == "context" {
                    None
                } else {
                    self.vectors(&[operand.required("target")?], &space, lookup)
                        .await?
                        .pop()
                };
                (Strategy::Context(target), positive, negative)
            }
        };
        let has_idf = self
            .collection
            .schema
            .get(&space.attribute)
            .is_some_and(|attribute| attribute.idf);
        if has_idf && !matches!(strategy, Strategy::Average) {
            return Err(unsupported(
                "this search by examples under the modifier `idf`: recommend with `average_vector`",
            ));
        }
        let positive = self.vectors(&positive, &space, lookup).await?;
        let negative = self.vectors(&negative, &space, lookup).await?;
        Examples {
            space,
            strategy,
            positive,
            negative,
        }
        .into_ranking()
    }

    async fn lookup(&self, request: &Field<'_>, space: &Space) -> Result<Lookup> {
        let Some(location) = request.get("lookup_from") else {
            return Ok(Lookup {
                collection: None,
                name: space.name.clone(),
            });
        };
        location.refuse_shards()?;
        let other = self
            .collection
            .open_other(&location.required("collection")?)
            .await?;
        let name = location
            .optional("vector", Field::text)?
            .unwrap_or_default();
        Ok(Lookup {
            collection: Some(other)
                .filter(|other| other.tenant.name() != self.collection.tenant.name()),
            name: name.to_owned(),
        })
    }

    /// Reads vectors, each of which may be the id of a point.
    async fn vectors(
        &mut self,
        inputs: &[Field<'_>],
        space: &Space,
        lookup: &Lookup,
    ) -> Result<Vec<Vector>> {
        self.n_vectors += inputs.len();
        if self.n_vectors > limits::EXAMPLE_ROWS_MAX {
            return Err(Error::invalid(format!(
                "a search has at most {} vectors and examples, found more",
                limits::EXAMPLE_ROWS_MAX
            )));
        }
        let id_of = |input: &Field<'_>| {
            (input.value.is_number() || input.value.is_string())
                .then(|| PointId::parse(input))
                .transpose()
        };
        let input_ids = inputs.iter().map(id_of).collect::<Result<Vec<_>>>()?;
        let ids = Vec::from_iter(input_ids.iter().flatten().cloned());
        let source = lookup.collection.as_ref().unwrap_or(self.collection);
        let points = source.fetch(&ids, &[attribute_of(&lookup.name)]).await?;
        self.named_ids
            .extend(ids.into_iter().filter(|_| lookup.collection.is_none()));
        let vector = |(input, id): (&Field<'_>, Option<PointId>)| {
            space.admit(match id {
                None if input.value.as_array().is_some_and(Vec::is_empty) => {
                    return Err(input.expected("at least one number"));
                }
                None => Vector::parse(input, TextUse::Query)?,
                Some(id) => {
                    let value = points
                        .get(&id)
                        .ok_or_else(|| id.not_found())?
                        .attribute(&source.space(&lookup.name)?.attribute);
                    value
                        .and_then(Vector::stored)
                        .ok_or_else(|| id.not_found().within(&format!("vector `{}`", space.name)))?
                }
            })
        };
        inputs.iter().zip(input_ids).map(vector).collect()
    }
}

fn nearest(space: Space, vector: Vector, mmr: Option<&Field<'_>>) -> Result<Ranking> {
    let Some(mmr) = mmr else {
        return Ok(Ranking::Nearest(space, vector));
    };
    let diversity = mmr.optional("diversity", Field::number)?.unwrap_or(0.5);
    if !(0.0..=1.0).contains(&diversity) {
        return Err(mmr.out_of_range(format_args!(
            "diversity {diversity} invalid, must be from 0 to 1"
        )));
    }
    Ok(Ranking::Diverse {
        space,
        vector,
        diversity,
        n_candidates: mmr.optional("candidates_limit", Field::count)?,
    })
}
