// Tiles that show a metric: its recent value, its course, and its value since the server started.

import { h, svg } from "../lib/dom.js";
import { bytes, number, percent, t } from "../lib/i18n.js";
import { hint } from "../ui/controls.js";
import { increase, quantile, sum } from "./metrics.js";

/** Scrapes that a chart spans. */
export const HISTORY = 60;
/** Scrapes that the recent value spans. */
const RECENT = 5;

/** @typedef {import("./metrics.js").Scrape} Scrape */
/** @typedef {{seconds: number, scrape: Scrape}} Reading */
/** @typedef {{title: string, read: (scrape: Scrape) => number, format: (value: number) => string, isRate?: boolean, isAlarm?: boolean}} Tile */

/** @param {string} title @param {string} name @param {RegExp} [labels] @returns {Tile} */
function rate(title, name, labels) {
  return { title, read: (scrape) => sum(scrape, name, labels), format: number, isRate: true };
}

/** @param {string} title @param {string} name @param {number} share @returns {Tile} */
function latency(title, name, share) {
  return {
    title,
    read: (scrape) => 1000 * quantile(scrape, name, share),
    format: (ms) => (Number.isNaN(ms) ? number(ms) : t("health.ms", { ms })),
  };
}

/** @param {Scrape} scrape */
function hitRatio(scrape) {
  const hits = sum(scrape, "cache_hits_total", /memory/);
  return hits / (hits + sum(scrape, "cache_misses_total", /memory/));
}

/** @type {Tile[]} */
const TILES = [
  rate(t("health.queries"), "queries_total"),
  latency(t("health.median"), "query_duration_seconds", 0.5),
  latency(t("health.p99"), "query_duration_seconds", 0.99),
  {
    title: t("health.recall"),
    read: (scrape) => sum(scrape, "recall_ratio_sum") / sum(scrape, "recall_ratio_count"),
    format: percent,
  },
  rate(t("health.rows"), "written_rows_total"),
  latency(t("health.commit"), "wal_append_seconds", 0.99),
  rate(t("health.refused"), "http_requests_total", /status="4/),
  { ...rate(t("health.failed"), "http_requests_total", /status="5/), isAlarm: true },
  { title: t("health.cache"), read: hitRatio, format: percent },
  rate(t("health.storeReads"), "store_requests_total", /operation="get/),
  rate(t("health.storeWrites"), "store_requests_total", /operation="(?!get)/),
  { ...rate(t("health.storeBytes"), "store_bytes_total"), format: bytes },
];

/** @param {Reading} earlier @param {Reading} later @returns {Reading} */
function between(earlier, later) {
  return { seconds: later.seconds - earlier.seconds, scrape: increase(earlier.scrape, later.scrape) };
}

/** @param {Reading[]} readings At least one, oldest first. */
export function tiles(readings) {
  const last = readings[readings.length - 1];
  const steps = readings.slice(1).map((reading, at) => between(readings[at], reading));
  const recent = between(readings.at(-1 - RECENT) ?? readings[0], last);
  const items = TILES.map(({ title, read, format, isRate, isAlarm }) => {
    /** @param {Reading} step */
    const valueIn = ({ scrape, seconds }) => read(scrape) / (isRate ? seconds : 1);
    const value = valueIn(recent);
    const text = isRate ? t("health.rate", { value: format(value) }) : format(value);
    return h(
      "li",
      { class: isAlarm && value > 0 ? "card bad" : "card" },
      h("h3", {}, title),
      h("strong", {}, Number.isNaN(value) ? number(value) : text),
      sparkline(steps.map(valueIn)),
      hint(t("health.total", { value: format(read(last.scrape)) })),
    );
  });
  return h("ul", { class: "tiles" }, items);
}

/** @param {number[]} values */
function sparkline(values) {
  const top = Math.max(0, ...values.filter(Number.isFinite));
  const columns = values.map((value, at) =>
    value > 0 ? `M${HISTORY - values.length + at} 1h.8v${-value / top}h-.8z` : "",
  );
  return svg(
    "svg",
    { viewBox: `0 0 ${HISTORY} 1`, preserveAspectRatio: "none", "aria-hidden": "true" },
    svg("path", { d: columns.join("") }),
  );
}
