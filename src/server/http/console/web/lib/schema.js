// The roles that attributes play on a page, derived from their types.

import { own, stringify } from "./json.js";

/** Maximum attributes that are searched for substrings; a filter has a limited number of patterns. */
const SEARCHED_MAX = 8;

/** @param {Record<string, AttributeConfig>} schema @returns {Attribute[]} */
export function attributesOf(schema) {
  return Object.entries(schema).flatMap(([name, config]) => (name === "id" ? [] : [{ ...config, name }]));
}

/** @param {Attribute} attribute */
export const isVector = ({ type }) => /^\[\d+\]/.test(type);
/** @param {Attribute} attribute */
export const isVectorList = ({ type }) => type.startsWith("[][");
/** @param {Attribute} attribute */
export const isList = ({ type }) => type.startsWith("[]");
/** @param {Attribute} attribute */
export const isString = ({ type }) => type.endsWith("string");
/** @param {Attribute} attribute */
export const isNumeric = ({ type }) => ["int", "uint", "float", "datetime"].includes(type);
/** @param {Attribute} attribute */
export const isFilterable = ({ type, filterable }) => filterable === true && !["[]unknown", "json"].includes(type);

/**
 * Lists the attributes that the search box covers: those with a text index, or else plain strings, or else JSON.
 * @param {Namespace} namespace
 */
export function searchedAttributes(namespace) {
  const attributes = shownAttributes(namespace);
  const indexed = attributes.filter((attribute) => attribute.full_text_search);
  const strings = attributes.filter(isFilterable).filter(isString).slice(0, SEARCHED_MAX);
  const json = attributes.filter(({ type, filterable }) => type === "json" && filterable);
  return [indexed, strings].find((some) => some.length > 0) ?? json;
}

/**
 * Lists the attributes other than vectors: title, text, the rest.
 * @param {Namespace} namespace
 */
export function shownAttributes(namespace) {
  const title = titleAttribute(namespace);
  /** @param {Attribute} attribute */
  const rank = (attribute) => (attribute === title ? 0 : attribute.full_text_search ? 1 : 2);
  const shown = namespace.attributes.filter((attribute) => !isVector(attribute) && !isVectorList(attribute));
  return shown.sort((a, b) => rank(a) - rank(b));
}

/**
 * Guesses the attribute that names a document.
 * @param {Namespace} namespace
 */
export function titleAttribute({ attributes }) {
  const strings = attributes.filter(({ type }) => type === "string");
  return (
    strings.find(({ name }) => /^(title|name|headline|subject|label)$/i.test(name)) ??
    strings.find((attribute) => attribute.full_text_search)
  );
}

/**
 * Finds the attribute with the text, if the namespace holds the chunks of files.
 * @param {Namespace} namespace
 */
export function chunkText({ attributes }) {
  const names = attributes.map(({ name }) => name);
  if (!["source", "headings", "chunk"].every((name) => names.includes(name))) return undefined;
  const texts = attributes.filter(
    ({ name, full_text_search }) =>
      full_text_search && !["source", "title", "headings", "defined_words"].includes(name),
  );
  return texts.find(({ name }) => name === "text") ?? texts.find(({ embed }) => embed) ?? texts[0];
}

/**
 * Names a document in a few words.
 * @param {Namespace} namespace @param {Row} row
 */
export function titleOf(namespace, row) {
  return shorten(textOf(own(row, titleAttribute(namespace)?.name ?? "id")).trim() || String(row.id), 100);
}

/**
 * Renders a value as plain text.
 * @param {Json | undefined} value @returns {string}
 */
export function textOf(value) {
  if (Array.isArray(value)) return value.map(textOf).join(", ");
  if (value === undefined || value === null) return "";
  return typeof value === "string" ? value : stringify(value);
}

/** @param {string} text @param {number} length */
export function shorten(text, length) {
  return text.length > length ? `${text.slice(0, length).replace(/\p{Surrogate}$/u, "")}…` : text;
}

/**
 * Converts typed text to an id; the server rejects text that is none.
 * @param {Namespace} namespace @param {string} text
 */
export function idOf({ idType }, text) {
  return idType === "uint" && /^\s*\d+\s*$/.test(text) ? BigInt(text) : text;
}

/**
 * Returns a name for a computed value that no attribute has.
 * @param {Namespace} namespace @param {string} name @returns {string}
 */
export function unusedName(namespace, name) {
  return namespace.attributes.some((attribute) => attribute.name === name) ? unusedName(namespace, `${name}_`) : name;
}

/**
 * Places a number or date on an axis.
 * @param {Json | undefined} value
 */
export function magnitude(value) {
  return typeof value === "string" ? Date.parse(value) : Number(value ?? Number.NaN);
}

/**
 * Inverts `magnitude`, for display.
 * @param {Attribute} attribute @param {number} value
 */
export function magnitudeText({ type }, value) {
  return type === "datetime"
    ? new Date(value)
        .toISOString()
        .replace("T", " ")
        .replace(/(:00)?\.\d+Z/, "")
    : String(value);
}
