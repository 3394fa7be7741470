// Translates the state of the search page into queries.

import { own } from "../lib/json.js";
import { isList, isVector, searchedAttributes, unusedName } from "../lib/schema.js";

export const PAGE_ROWS = 12;
/** The server's limit on `offset + limit`. */
export const ROWS_MAX = 10_000;
export const RANK_CONSTANT = 60;
/** Rows of each ranking in a hybrid search. Fixed, so that pages neither repeat nor skip rows. */
export const FUSED_ROWS = 60;
export const FACET_VALUES_MAX = 1_000;
const HIGHLIGHTS_MAX = 32;
/** Words that are matched without a text index; a filter has at most 64 patterns. */
const PATTERN_WORDS_MAX = 7;

/** @param {string} text */
export function wordsOf(text) {
  return text.split(/\s+/).filter(Boolean);
}

/**
 * Builds a clause on a text index.
 * @param {Attribute} attribute @param {string} operator @param {string} text @returns {Json[]}
 */
export function textClause({ name, full_text_search }, operator, text, isPrefix = false) {
  const operand = full_text_search?.tokenizer === "pre_tokenized_array" ? wordsOf(text) : text;
  return isPrefix ? [name, operator, operand, { last_as_prefix: true }] : [name, operator, operand];
}

/**
 * Returns the word that is still being typed.
 * @param {string} text
 */
export function openWord(text) {
  return text.split(/\s/).at(-1) ?? "";
}

/**
 * Matches the words, and the open word as a prefix too: a prefix alone is neither stemmed nor weighted.
 * @param {Attribute} attribute @param {string} operator @param {string} text
 */
function textClauses(attribute, operator, text) {
  const whole = textClause(attribute, operator, text);
  return openWord(text) ? [whole, textClause(attribute, operator, openWord(text), true)] : [whole];
}

/**
 * Lists the attributes whose text index a search uses.
 * @param {Namespace} namespace @param {SearchState} state
 */
export function scoredAttributes(namespace, { text }) {
  return text.trim() ? searchedAttributes(namespace).filter((attribute) => attribute.full_text_search) : [];
}

/** @param {string} operator @param {Json[]} operands @returns {Json | undefined} */
function combine(operator, operands) {
  return operands.length > 1 ? [operator, operands] : operands[0];
}

/** @param {string} name @param {string} text */
function contains(name, text) {
  return [name, "IGlob", `*${text.replace(/[\\*?[\]{}]/g, "\\$&")}*`];
}

/** @param {Attribute} attribute @param {FacetChoice} choice @returns {Json[]} */
function choiceFilters(attribute, { values, min, max }) {
  const { name, type } = attribute;
  if (values?.length) return [[name, isList(attribute) ? "ContainsAny" : "In", values]];
  /** @param {number} value */
  const bound = (value) => (type === "datetime" ? new Date(value).toISOString() : value);
  if (max === undefined) return min === undefined ? [] : [[name, "Gte", bound(min)]];
  // `Lte` alone would match missing values.
  return [min === undefined ? [name, "NotEq", null] : [name, "Gte", bound(min)], [name, "Lte", bound(max)]];
}

/**
 * Lists the filters that apply besides the ranking.
 * @param {Namespace} namespace @param {SearchState} state @param {string} [except]
 */
export function filtersOf(namespace, state, except) {
  const filters = namespace.attributes.flatMap((attribute) =>
    attribute.name === except ? [] : choiceFilters(attribute, state.choices.get(attribute.name) ?? {}),
  );
  if (state.like) filters.push(["id", "NotEq", state.like.row.id]);
  if (scoredAttributes(namespace, state).length > 0) return filters;
  for (const word of wordsOf(state.text).slice(0, PATTERN_WORDS_MAX)) {
    const anywhere = combine(
      "Or",
      searchedAttributes(namespace).map(({ name }) => contains(name, word)),
    );
    if (anywhere) filters.push(anywhere);
  }
  return filters;
}

/**
 * Lists the filters that select every possible hit.
 * @param {Namespace} namespace @param {SearchState} state @param {string} [except]
 */
function matchFilters(namespace, state, except) {
  const scored = state.like ? [] : scoredAttributes(namespace, state);
  const words = combine(
    "Or",
    scored.flatMap((attribute) => textClauses(attribute, "ContainsAnyToken", state.text)),
  );
  return [...filtersOf(namespace, state, except), ...(words ? [words] : [])];
}

/** @param {Namespace} namespace @param {Attribute} attribute */
export function highlightName(namespace, attribute) {
  return unusedName(namespace, `matches_${namespace.attributes.indexOf(attribute)}`);
}

/** @param {Namespace} namespace @param {SearchState} state @returns {JsonObject | undefined} */
function highlights(namespace, state) {
  const entries = scoredAttributes(namespace, state).map((attribute) => {
    /** @type {JsonObject} */
    const options = { fragment_by: "word", fragment_limit: HIGHLIGHTS_MAX, include_offsets: "utf-16" };
    if (state.sort)
      options.rank_fragments_by = combine("Sum", textClauses({ ...attribute, name: "$fragment" }, "BM25", state.text));
    return [highlightName(namespace, attribute), ["Highlight", attribute.name, options]];
  });
  return entries.length > 0 ? Object.fromEntries(entries) : undefined;
}

/**
 * Builds the query for a page of hits.
 * @param {Namespace} namespace @param {SearchState} state @returns {JsonObject}
 */
export function hitsQuery(namespace, state, compute_attributes = highlights(namespace, state)) {
  const { like, sort, text } = state;
  const vectors = namespace.attributes.filter(isVector).map(({ name }) => name);
  const returned = vectors.length > 0 ? { exclude_attributes: vectors } : { include_attributes: true };
  const page = { limit: PAGE_ROWS, offset: state.page * PAGE_ROWS || undefined };
  const filters = combine("And", (sort ? matchFilters : filtersOf)(namespace, state));
  const byText = combine(
    "Sum",
    scoredAttributes(namespace, state).flatMap((attribute) => textClauses(attribute, "BM25", text)),
  );
  const byVector = like && [like.attribute, "ANN", own(like.row, like.attribute) ?? null];
  if (!byText || !byVector) {
    return { rank_by: byVector ?? sort ?? byText ?? ["id", "asc"], filters, ...page, ...returned, compute_attributes };
  }
  const shared = { filters, limit: FUSED_ROWS, ...returned };
  return {
    queries: [
      { rank_by: byText, ...shared, compute_attributes },
      { rank_by: byVector, ...shared },
    ],
    rerank_by: ["RRF", { rank_constant: RANK_CONSTANT }],
    ...page,
  };
}

/** @param {Namespace} namespace @param {SearchState} state */
export function countQuery(namespace, state) {
  return { aggregate_by: { count: ["Count"] }, filters: combine("And", matchFilters(namespace, state)) };
}

/**
 * Counts the values of a facet that contain `needle`. Its own choice is left out, so that the alternatives stay listed.
 * @param {Namespace} namespace @param {SearchState} state @param {Attribute} attribute @param {string} needle
 */
export function facetQuery(namespace, state, attribute, needle) {
  const { name } = attribute;
  const [key, count] = [isList(attribute) ? unusedName(namespace, "value") : name, unusedName(namespace, "count")];
  const body = {
    aggregate_by: { [count]: ["Count"] },
    group_by: [isList(attribute) ? { [key]: ["ForEachUnique", name] } : name],
    filters: combine("And", [...matchFilters(namespace, state, name), ...(needle ? [contains(name, needle)] : [])]),
    limit: FACET_VALUES_MAX,
  };
  return { body, key, count };
}
