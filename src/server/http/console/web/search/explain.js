// The dialog that draws why a hit has its rank.

import { fetchRows } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { number, t } from "../lib/i18n.js";
import { own, stringify } from "../lib/json.js";
import { query } from "../lib/requests.js";
import { shorten, textOf, titleOf, unusedName } from "../lib/schema.js";
import { hint } from "../ui/controls.js";
import { openDialog } from "../ui/dialog.js";
import { Outlet } from "../ui/outlet.js";
import { requestPanel } from "../ui/request-panel.js";
import { filtersOf, hitsQuery, PAGE_ROWS, RANK_CONSTANT, scoredAttributes, wordsOf } from "./query.js";

/** Distinct words that are scored one by one; a query computes at most 256 values. */
const WORDS_MAX = 30;
/** The share of a score below which a difference is rounding. */
const ROUNDING = 1e-4;

/** @typedef {{query: number, rank: number, dist: number, filtered_out: number}} Explanation */
/** @typedef {{label: string, value: number, isMuted?: boolean}} Bar */

/** @param {Namespace} namespace @param {SearchState} state @param {Row} hit */
export function explainHit(namespace, state, hit) {
  openDialog(t("explain.title"), ({ closed }) => {
    const outlet = new Outlet(closed);
    const panel = requestPanel();
    const parts = scoreParts(namespace, state);
    const computed = parts.length > 0 ? Object.fromEntries(parts.map(({ name, clause }) => [name, clause])) : undefined;
    const request = panel.add(
      t("explain.request"),
      query(namespace, { ...hitsQuery(namespace, state, computed), explain: true }),
    );
    outlet.load(async (signal) => {
      const rows = await fetchRows(request, signal);
      const row = rows.find(({ id }) => id === hit.id);
      if (!row) throw new Error(t("explain.gone"));
      const words = parts
        .map(({ name, label }) => ({ label, value: Number(row[name]) }))
        .filter(({ value }) => value > 0);
      if (parts.length > 0 && !state.sort) words.push(...remainder(row, words));
      return [
        h("p", {}, h("bdi", {}, titleOf(namespace, row))),
        state.like && parts.length > 0 && fusion(row),
        words.length > 0 && bars(t("explain.words"), t("explain.wordsHint"), words),
        standing(namespace, state, rows, row),
        filters(namespace, state, row),
      ];
    });
    return [outlet.element, panel.element];
  });
}

/**
 * Splits the text score into a clause for each attribute and word.
 * @param {Namespace} namespace @param {SearchState} state
 */
function scoreParts(namespace, state) {
  const words = [...Map.groupBy(wordsOf(state.text), (word) => word.toLowerCase()).values()].slice(0, WORDS_MAX);
  const prefix = state.text.split(/\s/).at(-1);
  const parts = scoredAttributes(namespace, state).flatMap((attribute) => {
    const { name } = attribute;
    const whole = words.map((same) => ({
      label: t("explain.word", { word: same[0], name }),
      clause: textClause(attribute, same.join(" ")),
    }));
    if (!prefix) return whole;
    return [
      ...whole,
      { label: t("explain.prefix", { word: prefix, name }), clause: textClause(attribute, prefix, true) },
    ];
  });
  return parts.map((part, at) => ({ ...part, name: unusedName(namespace, `score_${at}`) }));
}

/** @param {Attribute} attribute @param {string} text @returns {Json[]} */
function textClause({ name, full_text_search }, text, isPrefix = false) {
  const operand = full_text_search?.tokenizer === "pre_tokenized_array" ? wordsOf(text) : text;
  return isPrefix ? [name, "BM25", operand, { last_as_prefix: true }] : [name, "BM25", operand];
}

/**
 * Returns the part of a text score that the words as typed do not account for.
 * @param {Row} row @param {Bar[]} words @returns {Bar[]}
 */
function remainder(row, words) {
  const score = explanations(row).find(({ query }) => query === 0)?.dist ?? 0;
  const value = words.reduce((rest, word) => rest - word.value, score);
  const label = t(value > 0 ? "explain.remainder" : "explain.discount");
  return Math.abs(value) > ROUNDING * score ? [{ label, value }] : [];
}

/** @param {Row} row */
function explanations(row) {
  return /** @type {Explanation[]} */ (row.$explain ?? []);
}

/** @param {Row} row */
function fusion(row) {
  const ranks = explanations(row).map(({ query, rank, dist }) => ({
    label: t(query === 0 ? "explain.byText" : "explain.byVector", { rank, dist }),
    value: 1 / (RANK_CONSTANT + rank),
  }));
  return bars(t("explain.fusion"), t("explain.fusionHint", { constant: RANK_CONSTANT }), ranks);
}

/**
 * Compares a hit with those around it.
 * @param {Namespace} namespace @param {SearchState} state @param {Row[]} rows @param {Row} row
 */
function standing(namespace, state, rows, row) {
  /** @param {Row} other */
  const rank = (other) => state.page * PAGE_ROWS + rows.indexOf(other) + 1;
  const title = t("explain.rank", { rank: rank(row) });
  if (row.$dist === undefined) {
    const name = state.sort?.[0] ?? "id";
    return [
      h("h3", {}, title),
      hint(t("explain.sorted", { name, value: shorten(textOf(own(row, name)), 100) || t("missing") })),
    ];
  }
  const first = Math.max(0, rows.indexOf(row) - 2);
  const around = rows.slice(first, first + 5).map((other) => ({
    label: `${rank(other)}. ${titleOf(namespace, other)}`,
    value: Number(other.$dist),
    isMuted: other !== row,
  }));
  return bars(title, t(scoredAttributes(namespace, state).length > 0 ? "explain.scores" : "explain.distances"), around);
}

/** @param {Namespace} namespace @param {SearchState} state @param {Row} row */
function filters(namespace, state, row) {
  const passed = filtersOf(namespace, state).map((filter) => h("li", {}, h("code", {}, stringify(filter))));
  const count = explanations(row)[0]?.filtered_out;
  return (
    passed.length > 0 && [
      h("h3", {}, t("explain.filters")),
      h("ul", {}, passed),
      hint(t("explain.excluded", { count })),
    ]
  );
}

/** @param {string} title @param {string} note @param {Bar[]} values */
function bars(title, note, values) {
  const longest = Math.max(...values.map(({ value }) => Math.abs(value))) || 1;
  const items = values.map(({ label, value, isMuted }) =>
    h(
      "li",
      { class: isMuted && "muted" },
      h("bdi", {}, label),
      h("span", { class: "bar", "--share": Math.abs(value) / longest }),
      h("data", { value }, number(value)),
    ),
  );
  return [h("h3", {}, title), hint(note), h("ul", { class: "bars", "aria-label": title }, items)];
}
