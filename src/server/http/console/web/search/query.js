// Translates the state of the search page into queries.

import { own } from "../lib/json.js";
import { isList, isVector, isVectorList, searchedAttributes, unusedName } from "../lib/schema.js";
import { rankingFields } from "./ranking.js";

export const PAGE_ROWS = 12;
/** The server's limit on `offset + limit`. */
export const ROWS_MAX = 10_000;
export const RANK_CONSTANT = 60;
/** Rows of each ranking in a hybrid search. Fixed, so that pages neither repeat nor skip rows. */
export const FUSED_ROWS = 60;
/** Values that are counted for a facet; the smallest tier allows as many. */
const FACET_VALUES_MAX = 100;
const HIGHLIGHTS_MAX = 32;
/** Attributes that are highlighted and explained. */
const SCORED_MAX = 8;
/** Words that are matched without a text index; a filter has at most 64 patterns. */
const PATTERN_WORDS_MAX = 7;

/** @param {string} text */
export function wordsOf(text) {
  return text.split(/\s+/).filter(Boolean);
}

/**
 * Lists the attributes whose matches are shown.
 * @param {Namespace} namespace @param {SearchState} state
 */
export function scoredAttributes(namespace, { text }) {
  const indexed = searchedAttributes(namespace).filter((attribute) => attribute.full_text_search);
  return text.trim() ? indexed.slice(0, SCORED_MAX) : [];
}

/**
 * Builds the `search` of a query; `undefined` without text, or if only plain strings are searched.
 * @param {Namespace} namespace @param {SearchState} state
 */
function searchOf(namespace, state) {
  const hasWords = searchedAttributes(namespace).some(
    ({ type, full_text_search }) => full_text_search || type === "json",
  );
  return hasWords && state.text.trim() ? { query: state.text, last_as_prefix: true } : undefined;
}

/**
 * Whether the hits are ranked by the meaning of the text too.
 * @param {Namespace} namespace @param {SearchState} state
 */
export function isSemantic(namespace, { text, like, sort }) {
  return text.trim() !== "" && !like && !sort && namespace.attributes.some((attribute) => attribute.embed);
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
  if (searchOf(namespace, state) || isSemantic(namespace, state)) return filters;
  for (const word of wordsOf(state.text).slice(0, PATTERN_WORDS_MAX)) {
    const anywhere = combine(
      "Or",
      searchedAttributes(namespace).map(({ name }) => contains(name, word)),
    );
    if (anywhere) filters.push(anywhere);
  }
  return filters;
}

/** @param {Namespace} namespace @param {Attribute} attribute */
export function highlightName(namespace, attribute) {
  return unusedName(namespace, `matches_${namespace.attributes.indexOf(attribute)}`);
}

/** @param {Namespace} namespace @param {SearchState} state @returns {JsonObject | undefined} */
function highlights(namespace, state) {
  const options = { fragment_by: "word", fragment_limit: HIGHLIGHTS_MAX, include_offsets: "utf-16" };
  const entries = scoredAttributes(namespace, state).map((attribute) => [
    highlightName(namespace, attribute),
    ["Highlight", attribute.name, options],
  ]);
  return entries.length > 0 ? Object.fromEntries(entries) : undefined;
}

/**
 * Builds the query for a page of hits. Its empty `facets` ask for their total.
 * @param {Namespace} namespace @param {SearchState} state @returns {JsonObject}
 */
export function hitsQuery(namespace, state, compute_attributes = highlights(namespace, state)) {
  const { like, sort } = state;
  const vectors = namespace.attributes.filter((one) => isVector(one) || isVectorList(one)).map(({ name }) => name);
  const returned = vectors.length > 0 ? { exclude_attributes: vectors } : { include_attributes: true };
  const page = {
    ...rankingFields(namespace, state, PAGE_ROWS, FUSED_ROWS),
    offset: state.page * PAGE_ROWS || undefined,
  };
  const [byWords, filters] = [searchOf(namespace, state), combine("And", filtersOf(namespace, state))];
  const search = isSemantic(namespace, state) ? { query: state.text, ...byWords, semantic: true } : byWords;
  const byVector = like && [like.attribute, "ANN", own(like.row, like.attribute) ?? null];
  if (!search || !byVector) {
    const rank_by = byVector ?? sort ?? (search ? undefined : ["id", "asc"]);
    return { search, rank_by, filters, facets: [], ...page, ...returned, compute_attributes };
  }
  const shared = { filters, limit: FUSED_ROWS, ...returned };
  return {
    queries: [
      { search, ...shared, compute_attributes },
      { rank_by: byVector, facets: [], ...shared },
    ],
    rerank_by: ["RRF", { rank_constant: RANK_CONSTANT }],
    ...page,
  };
}

/**
 * Counts the values of a facet that contain `needle`. Its own choice is left out, so that the alternatives stay listed.
 * @param {Namespace} namespace @param {SearchState} state @param {Attribute} attribute @param {string} needle
 */
export function facetQuery(namespace, state, { name }, needle) {
  return {
    search: state.like ? undefined : searchOf(namespace, state),
    rank_by: ["id", "asc"],
    filters: combine("And", [...filtersOf(namespace, state, name), ...(needle ? [contains(name, needle)] : [])]),
    facets: [{ attribute: name, limit: FACET_VALUES_MAX }],
    limit: 1,
  };
}
