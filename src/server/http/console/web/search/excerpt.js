// Excerpts of attribute values, with the matched words marked.

import { h } from "../lib/dom.js";
import { own } from "../lib/json.js";
import { searchedAttributes, textOf } from "../lib/schema.js";
import { highlightName, wordsOf } from "./query.js";

const EXCERPT_CHARS = 200;
/** Characters kept in front of the first match. */
const LEAD_CHARS = 50;

/** @typedef {{match_ranges: number[][], array_index?: number}} Fragment */

/**
 * @param {Namespace} namespace
 * @param {SearchState} state
 * @param {Row} row
 * @param {Attribute} attribute
 * @returns {Child}
 */
export function excerpt(namespace, state, row, attribute) {
  const value = own(row, attribute.name);
  const text = textOf(value);
  if (attribute.full_text_search) {
    return marked(
      text,
      fragmentRanges(value, /** @type {Fragment[]} */ (row[highlightName(namespace, attribute)] ?? [])),
    );
  }
  return marked(text, searchedAttributes(namespace).includes(attribute) ? substringRanges(text, state.text) : []);
}

/**
 * Locates the server's matches in the text of a value.
 * @param {Json | undefined} value @param {Fragment[]} fragments
 */
function fragmentRanges(value, fragments) {
  return fragments.flatMap(({ match_ranges, array_index }) => {
    const before = Array.isArray(value) ? textOf([...value.slice(0, array_index), ""]).length : 0;
    return match_ranges.map((range) => range.map((offset) => before + offset));
  });
}

/** @param {string} text @param {string} words */
function substringRanges(text, words) {
  return wordsOf(words).flatMap((word) => {
    const match = new RegExp(word.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"), "iu").exec(text);
    return match ? [[match.index, match.index + match[0].length]] : [];
  });
}

/** @param {string} text @param {number[][]} ranges */
function marked(text, ranges) {
  ranges.sort((a, b) => a[0] - b[0]);
  /** @param {number} offset */
  const boundary = (offset) => ((text.codePointAt(offset - 1) ?? 0) > 0xffff ? offset + 1 : offset);
  let at = ranges[0]?.[1] > EXCERPT_CHARS ? boundary(Math.max(0, ranges[0][0] - LEAD_CHARS)) : 0;
  const end = boundary(at + EXCERPT_CHARS);
  /** @type {Child[]} */
  const parts = [at > 0 && "…"];
  for (const range of ranges) {
    const [from, to] = [Math.max(range[0], at), Math.min(range[1], end)];
    if (from >= to) continue;
    parts.push(text.slice(at, from), h("mark", {}, text.slice(from, to)));
    at = to;
  }
  return [parts, text.slice(at, end), end < text.length && "…"];
}
