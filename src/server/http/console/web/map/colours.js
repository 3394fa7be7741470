// Assigns colours to the rows of a sample: by quantile for numbers and dates, by value for the rest.

import { t } from "../lib/i18n.js";
import { own } from "../lib/json.js";
import { isNumeric, magnitude, magnitudeText, shorten, textOf } from "../lib/schema.js";

const CATEGORIES = 7;
const QUANTILES = 5;

/** @typedef {{label: string, colour: string, rows: Row[]}} ColourGroup */

/** @param {Row[]} rows @param {Attribute} attribute @returns {ColourGroup[]} */
export function colourGroups(rows, attribute) {
  const groups = (isNumeric(attribute) ? byQuantile : byValue)(rows, attribute);
  const coloured = new Set(groups.flatMap((group) => group.rows));
  const rest = rows.filter((row) => !coloured.has(row));
  return rest.length > 0 ? [...groups, { label: t("map.other"), colour: "var(--faint)", rows: rest }] : groups;
}

/**
 * Picks the attribute whose colours carry the most information, preferring categories.
 * @param {Row[]} rows @param {Attribute[]} attributes
 */
export function mostTelling(rows, attributes) {
  /** @param {Attribute} attribute */
  function entropy(attribute) {
    const shares = colourGroups(rows, attribute).map((group) => group.rows.length / rows.length);
    return shares.reduce((sum, share) => sum - share * Math.log(share), 0) / (isNumeric(attribute) ? 3 : 1);
  }
  const scores = attributes.map(entropy);
  return attributes.at(scores.indexOf(Math.max(...scores)));
}

/**
 * Colours a list by its first element.
 * @param {Row[]} rows @param {Attribute} attribute
 */
function byValue(rows, { name }) {
  const groups = Map.groupBy(rows, (row) => {
    const value = own(row, name);
    return textOf(Array.isArray(value) ? value[0] : value);
  });
  groups.delete("");
  const largest = [...groups].sort((a, b) => b[1].length - a[1].length).slice(0, CATEGORIES);
  return largest.map(([value, rows], at) => ({ label: shorten(value, 40), colour: `var(--category-${at})`, rows }));
}

/** @param {Row[]} rows @param {Attribute} attribute */
function byQuantile(rows, attribute) {
  /** @param {Row} row */
  const size = (row) => magnitude(own(row, attribute.name));
  const sorted = rows.filter((row) => !Number.isNaN(size(row))).sort((a, b) => size(a) - size(b));
  const sizes = sorted.map(size);
  const groups = Map.groupBy(sorted, (row) => Math.floor((QUANTILES * sizes.indexOf(size(row))) / sizes.length));
  return [...groups].map(([at, rows]) => {
    const ends = new Set([rows[0], rows[rows.length - 1]].map((row) => magnitudeText(attribute, size(row))));
    return { label: [...ends].join(" – "), colour: `var(--scale-${at})`, rows };
  });
}
