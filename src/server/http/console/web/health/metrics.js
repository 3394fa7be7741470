// Reads the Prometheus text format.

/**
 * Values by series, such as `name{label="value"}`.
 * @typedef {Map<string, number>} Scrape
 */

/** @param {string} text @returns {Scrape} */
export function parseScrape(text) {
  return new Map([...text.matchAll(/^elacsym_(.+) (\S+)$/gm)].map(([, series, value]) => [series, Number(value)]));
}

/**
 * Computes the growth of counters. After a restart they count from zero.
 * @param {Scrape} earlier @param {Scrape} later @returns {Scrape}
 */
export function increase(earlier, later) {
  const hasRestarted = sum(later, "http_requests_total") < sum(earlier, "http_requests_total");
  return hasRestarted
    ? later
    : new Map([...later].map(([series, value]) => [series, Math.max(0, value - (earlier.get(series) ?? 0))]));
}

/** @param {Scrape} scrape @param {string} name */
function seriesOf(scrape, name) {
  return [...scrape].filter(([series]) => series === name || series.startsWith(`${name}{`));
}

/**
 * Adds up the series of a metric whose labels match a pattern.
 * @param {Scrape} scrape @param {string} name
 */
export function sum(scrape, name, labels = /^/) {
  return seriesOf(scrape, name).reduce((total, [series, value]) => total + (labels.test(series) ? value : 0), 0);
}

/**
 * Interpolates a quantile of a histogram without labels; `NaN` if it is empty.
 * @param {Scrape} scrape @param {string} name @param {number} share
 */
export function quantile(scrape, name, share) {
  const rank = share * sum(scrape, `${name}_count`);
  let [low, below] = [0, 0];
  for (const [series, count] of rank > 0 ? seriesOf(scrape, `${name}_bucket`) : []) {
    const high = Number(/le="(.+?)"/.exec(series)?.[1]);
    if (count >= rank) return Number.isFinite(high) ? low + ((high - low) * (rank - below)) / (count - below) : low;
    [low, below] = [high, count];
  }
  return Number.NaN;
}
