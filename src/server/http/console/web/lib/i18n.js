// Messages, and the formats of numbers and times.

import { language, messages } from "../locales/en.js";

export { language };

const plurals = new Intl.PluralRules(language);
const integers = new Intl.NumberFormat(language, { maximumFractionDigits: 0 });
const fractions = new Intl.NumberFormat(language, { maximumSignificantDigits: 3 });
const percents = new Intl.NumberFormat(language, { style: "percent", maximumFractionDigits: 1 });
const times = new Intl.DateTimeFormat(language, { dateStyle: "medium", timeStyle: "medium" });

/**
 * Renders a message. The value `count` selects its plural form.
 * @param {keyof typeof messages} key @param {Record<string, string | number>} values
 */
export function t(key, values = {}) {
  /** @type {string | Record<string, string>} */
  const message = messages[key];
  const text = typeof message === "string" ? message : (message[plurals.select(Number(values.count))] ?? message.other);
  return text.replace(/\{(\w+)\}/g, (_, name) => {
    const value = values[name];
    return typeof value === "number" ? number(value) : value;
  });
}

/** @param {number} value */
export function number(value) {
  if (!Number.isFinite(value)) return "–";
  return (Math.abs(value) < 100 ? fractions : integers).format(value);
}

/**
 * Renders a time in the browser's zone.
 * @param {string | number} time RFC 3339, or Unix milliseconds.
 */
export function dateTime(time) {
  return times.format(new Date(time));
}

/** @param {number} share */
export function percent(share) {
  return Number.isFinite(share) ? percents.format(share) : "–";
}

/** @param {number} count */
export function bytes(count) {
  const units = ["B", "kB", "MB", "GB", "TB"];
  const power = count >= 1 ? Math.min(Math.floor(Math.log10(count) / 3), units.length - 1) : 0;
  return `${number(count / 1000 ** power)} ${units[power]}`;
}
