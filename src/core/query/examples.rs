//! Stored rows that stand for a query vector: the mean of their vectors. The engine looks them up before it runs the query.

use super::attribute::dense_vector;
use super::embed::vectors_mut;
use super::reply::{Row, SubqueryResult};
use super::request::{Include, Query, QueryRequest, RankBy, Subquery, VectorInput};
use crate::error::{Error, Result};
use crate::rows::raw;
use crate::types::document::RawValue;
use crate::types::filter::Filter;
use crate::types::{DistanceMetric, DocId, NamespaceSchema, Value, limits};

/// The rows that a request names, bound to a schema.
#[derive(Debug)]
pub struct Examples {
    /// A list for each query vector that is given by rows, in the order of the request.
    lists: Vec<ExampleList>,
}

#[derive(Debug)]
struct ExampleList {
    attribute: String,
    dims: usize,
    ids: Vec<DocId>,
    metric: Option<DistanceMetric>,
}

impl Examples {
    /// Binds the rows of a request; `None` if it names none. Errors: `InvalidRequest`.
    pub fn bind(request: &mut QueryRequest, schema: &NamespaceSchema) -> Result<Option<Self>> {
        let mut lists = Vec::new();
        for (attribute, vector) in request.subqueries.iter_mut().flat_map(vectors_mut) {
            if let VectorInput::Rows(ids) = vector {
                let list = ExampleList::bind(attribute, ids, schema);
                lists.push(list.map_err(|error| error.within("`Rows`"))?);
            }
        }
        let (n_lists, max) = (lists.len(), limits::SUBQUERIES_MAX);
        if n_lists > max {
            return Err(Error::invalid(format!(
                "`Rows`: expected at most {max} in one request, found {n_lists}"
            )));
        }
        if n_lists > 0 && request.since.is_some() {
            return Err(Error::invalid(
                "`Rows` cannot be combined with `since`, between whose states the rows may change: send their vector",
            ));
        }
        Ok((n_lists > 0).then_some(Self { lists }))
    }

    /// The request for their vectors, in the state and under the policy of `request`.
    pub fn lookup(&self, request: &QueryRequest) -> QueryRequest {
        let query = |list: &ExampleList| {
            Subquery::Rows(Query {
                filter: Some(Filter::In {
                    attribute: "id".to_owned(),
                    values: list.ids.iter().map(raw::of_id).collect(),
                    negated: false,
                }),
                include: Include::Only(vec![list.attribute.clone()]),
                ..Query::new(RankBy::Id, list.ids.len())
            })
        };
        QueryRequest {
            consistency: request.consistency,
            as_of: request.as_of.clone(),
            allow_degraded: request.allow_degraded,
            policy: request.policy.clone(),
            ..QueryRequest::new(self.lists.iter().map(query).collect())
        }
    }

    /// Replaces the rows by their means, given the results of [`Self::lookup`]. Errors: `InvalidRequest` for a missing row or vector.
    pub fn resolve(&self, request: &mut QueryRequest, results: Vec<SubqueryResult>) -> Result<()> {
        let lists = self.lists.iter().zip(results);
        let means = lists.map(|(list, result)| list.mean(&result.into_rows()));
        self.replace(request, means.collect::<Result<_>>()?);
        Ok(())
    }

    /// Replaces the rows by arbitrary vectors, on which no estimate depends.
    pub fn resolve_blindly(&self, request: &mut QueryRequest) {
        let vectors = self.lists.iter().map(|list| vec![1.0; list.dims]);
        self.replace(request, vectors.collect());
    }

    fn replace(&self, request: &mut QueryRequest, vectors: Vec<Vec<f32>>) {
        let mut lists = self.lists.iter().zip(vectors).peekable();
        for subquery in &mut request.subqueries {
            // The ranking is a subquery's first vector.
            if let (Some(query), Some((list, _))) = (subquery.rows_mut(), lists.peek())
                && matches!(
                    &query.rank_by,
                    RankBy::Vector {
                        vector: VectorInput::Rows(_),
                        ..
                    }
                )
            {
                let refinement = query.refinement.get_or_insert_default();
                refinement.excluded_ids.clone_from(&list.ids);
            }
            for (attribute, input) in vectors_mut(subquery) {
                if let Some((list, vector)) =
                    lists.next_if(|_| matches!(input, VectorInput::Rows(_)))
                {
                    attribute.clone_from(&list.attribute);
                    *input = raw::of_vector(&vector).into();
                }
            }
        }
    }
}

impl ExampleList {
    fn bind(name: &str, ids: &[RawValue], schema: &NamespaceSchema) -> Result<Self> {
        let (n_ids, max) = (ids.len(), limits::EXAMPLE_ROWS_MAX);
        if !(1..=max).contains(&n_ids) {
            return Err(Error::invalid(format!(
                "expected 1 to {max} ids, found {n_ids}"
            )));
        }
        let (attribute, dims) = dense_vector(schema, name)?;
        let ids = ids.iter().map(|id| raw::lenient_id(schema.id_kind, id));
        let mut ids: Vec<DocId> = ids.collect::<Result<_>>()?;
        ids.sort_unstable();
        ids.dedup();
        Ok(Self {
            attribute: attribute.to_owned(),
            dims: dims as usize,
            metric: schema.metric_by_name(attribute),
            ids,
        })
    }

    /// Under the cosine, each vector counts by its direction alone.
    fn mean(&self, rows: &[Row]) -> Result<Vec<f32>> {
        let mut sum = vec![0.0_f64; self.dims];
        for id in &self.ids {
            let row = rows.iter().find(|row| row.id == *id);
            let Some(Value::Vector(numbers)) = row.and_then(|row| row.attribute(&self.attribute))
            else {
                return Err(Error::invalid(format!(
                    "`Rows`: no document with the id `{id}` has the vector `{}`",
                    self.attribute
                )));
            };
            let numbers = numbers.iter().map(|number| f64::from(*number));
            let length = match self.metric {
                Some(DistanceMetric::Cosine) => numbers.clone().map(|x| x * x).sum::<f64>().sqrt(),
                _ => 1.0,
            };
            let divisor = length.max(f64::MIN_POSITIVE) * self.ids.len() as f64;
            (sum.iter_mut().zip(numbers)).for_each(|(sum, number)| *sum += number / divisor);
        }
        Ok(sum.into_iter().map(|number| number as f32).collect())
    }
}
