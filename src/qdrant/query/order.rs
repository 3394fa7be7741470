//! The order by a number or a time in the payload.

use std::ops::{Bound, RangeInclusive};

use serde_json::Value;

use super::Hit;
use super::run::{NO_SCORE, best_rows};
use crate::collection::{Collection, PAYLOAD};
use crate::error::Result;
use crate::field::Field;
use crate::filter::{at, not, parse_time};
use crate::rows::json::microseconds;
use crate::selection::payload_of;
use crate::types::filter::{Filter, JsonTest};
use crate::types::json::{JsonPath, between};
use crate::types::order_bits;
use elacsym_engine::query::reply::Row;
use elacsym_engine::query::request::{OrderKey, Query, RankBy};

/// An order. Points without such a value are left out.
#[derive(Clone)]
pub(crate) struct OrderBy {
    key: OrderKey,
    path: JsonPath,
    /// The order bits of the numbers, and of the times, from `start_from` on; `None` if that kind does not count.
    numbers: Option<RangeInclusive<u64>>,
    times: Option<RangeInclusive<u64>>,
    has_floats: bool,
    has_start: bool,
    /// A `start_from` that its float does not tell from its neighbours.
    large_start: Option<i128>,
}

/// An integer from 2^53 on, which the engine cannot tell from its neighbours.
fn large_integer(value: &Value) -> Option<i128> {
    let integer = value.as_number()?.as_i128()?;
    (integer.unsigned_abs() >= 1 << f64::MANTISSA_DIGITS).then_some(integer)
}

fn float_bits(value: &Value) -> u64 {
    order_bits::of_float(value.as_f64().unwrap_or_default())
}

impl OrderBy {
    pub(crate) fn parse(field: &Field<'_>, collection: &Collection) -> Result<Self> {
        let key = if field.value.is_string() {
            field.clone()
        } else {
            field.required("key")?
        };
        let descending = field.optional("direction", |direction| match direction.text()? {
            name @ ("asc" | "desc") => Ok(name == "desc"),
            _ => Err(direction.expected("`asc` or `desc`")),
        })?;
        let descending = descending.unwrap_or(false);
        let from = |bits: Option<u64>| {
            let bound = [bits.map_or(Bound::Unbounded, Bound::Included)];
            if descending {
                between(&[], &bound)
            } else {
                between(&bound, &[])
            }
        };
        let index_type = collection.index_type(key.text()?);
        let start = field.get("start_from");
        let is_time = start.as_ref().is_some_and(|start| start.value.is_string())
            || index_type.as_deref() == Some("datetime");
        let is_number = !is_time && (start.is_some() || index_type.is_some());
        let time = |start: &Field<'_>| {
            start
                .value
                .as_i64()
                .map_or_else(|| parse_time(start), Ok)
                .map(order_bits::of_int)
        };
        Ok(Self {
            key: OrderKey {
                attribute: format!("{PAYLOAD}.{}", key.text()?),
                descending,
            },
            path: key.json_path()?,
            numbers: if is_time {
                None
            } else {
                Some(from(
                    field
                        .optional("start_from", Field::number)?
                        .map(order_bits::of_float),
                ))
            },
            times: if is_number {
                None
            } else {
                Some(from(field.optional("start_from", time)?))
            },
            has_floats: index_type.as_deref() == Some("float"),
            has_start: start.is_some(),
            large_start: start.and_then(|start| large_integer(start.value)),
        })
    }

    /// The first points. With `repeats_points`, each comes once for each of its values.
    pub(crate) async fn run(
        &self,
        collection: &Collection,
        filter: Option<Filter>,
        limit: usize,
        mut attributes: Vec<String>,
        repeats_points: bool,
    ) -> Result<Vec<Hit>> {
        attributes.push(PAYLOAD.to_owned());
        let hits = self
            .hits_by_floats(
                collection,
                filter.clone(),
                limit,
                &attributes,
                repeats_points,
            )
            .await?;
        let last_value = hits.last().and_then(|hit| hit.order_value.as_ref());
        let Some(last_value) = last_value.filter(|value| large_integer(value).is_some()) else {
            return Ok(hits);
        };
        // The engine may have cut the list among the integers that have one float.
        let bits = float_bits(last_value);
        let is_tied = at(&self.path, JsonTest::Numbers(bits..=bits));
        let mut rows = collection
            .first_rows(Filter::both(filter, Some(is_tied)), usize::MAX, &attributes)
            .await?;
        rows.extend(hits.into_iter().map(|hit| hit.row));
        let order = self.clone();
        let exact_hits = move || {
            rows.sort_by(|first, second| first.id.cmp(&second.id));
            rows.dedup_by(|first, second| first.id == second.id);
            Ok(order.hits(&rows, limit, repeats_points).0)
        };
        collection.compute(exact_hits).await
    }

    async fn hits_by_floats(
        &self,
        collection: &Collection,
        filter: Option<Filter>,
        limit: usize,
        attributes: &[String],
        repeats_points: bool,
    ) -> Result<Vec<Hit>> {
        // A filter for a kind of value visits every distinct value, and as a rule all points have the same kind.
        if !self.has_start {
            let rows = self
                .first_rows(collection, filter.clone(), limit, attributes)
                .await?;
            let order = self.clone();
            let hits = move || {
                let (hits, is_exact) = order.hits(&rows, limit, repeats_points);
                Ok(is_exact.then_some(hits))
            };
            if let Some(hits) = collection.compute(hits).await? {
                return Ok(hits);
            }
        }
        let kinds = [
            (&self.numbers, JsonTest::Numbers as fn(_) -> _),
            (&self.times, JsonTest::Times),
        ];
        let (mut inside, mut before) = (Vec::new(), Vec::new());
        for (range, test) in kinds {
            inside.extend(range.clone().map(|range| at(&self.path, test(range))));
            // Some of the integers with the float of a large start lie before the start.
            let edge = if self.large_start.is_some() {
                Bound::Included
            } else {
                Bound::Excluded
            };
            let outside = match range {
                None => 0..=u64::MAX,
                Some(range) if self.key.descending => between(&[edge(*range.end())], &[]),
                Some(range) => between(&[], &[edge(*range.start())]),
            };
            before.push(at(&self.path, test(outside)));
        }
        let (filter, has_other) = (
            Filter::both(filter, Some(Filter::Or(inside))),
            Filter::Or(before),
        );
        // The engine sorts a point by its first value, so one with a value that does not count is sorted here.
        let mut rows = collection
            .first_rows(
                Filter::both(filter.clone(), Some(has_other.clone())),
                usize::MAX,
                attributes,
            )
            .await?;
        let filter = Filter::both(filter, Some(not(has_other)));
        rows.extend(
            self.first_rows(collection, filter, limit, attributes)
                .await?,
        );
        let order = self.clone();
        collection
            .compute(move || Ok(order.hits(&rows, limit, repeats_points).0))
            .await
    }

    async fn first_rows(
        &self,
        collection: &Collection,
        filter: Option<Filter>,
        limit: usize,
        attributes: &[String],
    ) -> Result<Vec<Row>> {
        let query = Query {
            filter,
            ..Query::new(RankBy::Order(vec![self.key.clone()]), limit)
        };
        best_rows(collection, query, attributes).await
    }

    /// The first hits, and whether the engine has sorted each of the rows by a value that counts.
    fn hits(&self, rows: &[Row], limit: usize, repeats_points: bool) -> (Vec<Hit>, bool) {
        let (mut places, mut is_exact) = (Vec::new(), true);
        for (position, row) in rows.iter().enumerate() {
            let payload = payload_of(row);
            let mut values = self.values(&payload);
            is_exact &= !values.is_empty() && values.len() == self.path.elements(&payload).count();
            values.sort_by_key(|value| self.rank(value));
            values.dedup();
            values.truncate(if repeats_points { limit } else { 1 });
            places.extend(values.into_iter().map(|value| (value, position)));
        }
        places.sort_by_key(|(value, _)| self.rank(value));
        let hit = |(value, position): (Value, usize)| Hit {
            order_value: Some(value),
            ..Hit::new(rows[position].clone(), NO_SCORE)
        };
        (places.into_iter().take(limit).map(hit).collect(), is_exact)
    }

    fn rank(&self, value: &Value) -> (u64, i128) {
        let bits = float_bits(value);
        let integer = large_integer(value).unwrap_or_default();
        if self.key.descending {
            (!bits, -integer)
        } else {
            (bits, integer)
        }
    }

    fn precedes_large_start(&self, value: &Value) -> bool {
        let both = large_integer(value).zip(self.large_start);
        both.is_some_and(|(integer, start)| {
            if self.key.descending {
                integer > start
            } else {
                integer < start
            }
        })
    }

    /// The values of a point that count. A time is given in microseconds.
    fn values(&self, payload: &Value) -> Vec<Value> {
        let values = self.path.elements(payload).filter_map(|value| match value {
            Value::String(text) => microseconds(text)
                .filter(|time| {
                    self.times
                        .as_ref()
                        .is_some_and(|range| range.contains(&order_bits::of_int(*time)))
                })
                .map(Value::from),
            _ if self.precedes_large_start(value) => None,
            _ => {
                let number = value.as_f64().filter(|number| {
                    self.numbers
                        .as_ref()
                        .is_some_and(|range| range.contains(&order_bits::of_float(*number)))
                })?;
                Some(if self.has_floats {
                    number.into()
                } else {
                    value.clone()
                })
            }
        });
        values.collect()
    }
}
