// JSON that keeps 64-bit integers exact. A rounded id would change or delete another document.

import { t } from "./i18n.js";

/** Finds integers that a plain number may round. */
export const LONG_INTEGER = /(^|[^.\d])\d{16}/;
const LINE_CHARS_MAX = 56;

/** @param {string} text @returns {Json} */
export function parse(text) {
  return JSON.parse(text, LONG_INTEGER.test(text) ? revive : undefined);
}

/** @param {string} key @param {unknown} value @param {{source: string}} [context] */
function revive(key, value, context) {
  if (!Number.isInteger(value) || Number.isSafeInteger(value)) return value;
  if (!context && key === "id") throw new Error(t("error.oldBrowser"));
  return context && /^-?\d+$/.test(context.source) ? BigInt(context.source) : value;
}

/**
 * Parses JSON that a user typed.
 * @param {string} text
 */
export function parseTyped(text) {
  try {
    return parse(text);
  } catch (cause) {
    throw new Error(t("error.notJson", { reason: /** @type {Error} */ (cause).message }));
  }
}

/**
 * Parses a JSON object that a user typed.
 * @param {string} text
 */
export function parseObject(text) {
  const value = parseTyped(text);
  if (!isObject(value)) throw new Error(t("error.notObject"));
  return value;
}

/** @param {Json | undefined} value @returns {value is JsonObject} */
export function isObject(value) {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/**
 * Reads a field, which may be named like an inherited property.
 * @param {JsonObject} object @param {string} name
 */
export function own(object, name) {
  return Object.hasOwn(object, name) ? object[name] : undefined;
}

/**
 * Lists the fields that are set.
 * @param {JsonObject} object
 */
export function fields(object) {
  return /** @type {[string, Json][]} */ (Object.entries(object).filter(([, value]) => value !== undefined));
}

/**
 * Serializes a value, with short parts and vectors on one line.
 * @param {Json} value
 * @param {Record<string, string>} keywords Other spellings of `true`, `false` and `null`.
 * @returns {string}
 */
export function stringify(value, keywords = {}) {
  if (typeof value === "string") return JSON.stringify(value);
  if (value === null || typeof value !== "object") return keywords[String(value)] ?? String(value);
  const isList = Array.isArray(value);
  const items = isList
    ? value.map((item) => stringify(item, keywords))
    : fields(value).map(([name, item]) => `${JSON.stringify(name)}: ${stringify(item, keywords)}`);
  const [open, close] = isList ? "[]" : "{}";
  const line = items.join(", ");
  if (line.length <= LINE_CHARS_MAX || (isList && value.every((item) => typeof item === "number"))) {
    return open + line + close;
  }
  return `${open}\n  ${items.join(",\n").replaceAll("\n", "\n  ")}\n${close}`;
}
