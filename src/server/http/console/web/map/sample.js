// Draws a sample of a namespace and lays it out.

import { fetchRows } from "../lib/api.js";
import { own, stringify } from "../lib/json.js";
import { query } from "../lib/requests.js";
import { isFilterable } from "../lib/schema.js";
import { sleep } from "../lib/timers.js";
import { layOut } from "./layout.js";

const ROWS_MAX = 2_000;
/** Vector components in a sample; bounds the download and the quadratic search for neighbours. */
const COMPONENTS_MAX = 400_000;
const COLOUR_ATTRIBUTES_MAX = 16;
/** Id ranges that a large namespace is sampled from: the size of a multi-query. */
const RANGES = 16;
/** Time that the layout may block the page. */
const SLICE_MS = 25;

/** @typedef {{request: ApiRequest, rows: Row[], points: number[][]}} Sample */

/**
 * The latest sample, which outlives its page.
 * @type {{key: string, sample: Sample} | undefined}
 */
let cached;

/** @param {Namespace} namespace */
export function colourAttributes(namespace) {
  return namespace.attributes.filter(isFilterable).slice(0, COLOUR_ATTRIBUTES_MAX);
}

/**
 * @param {Namespace} namespace
 * @param {string} name The vector attribute.
 * @param {AbortSignal} signal
 * @returns {Promise<Sample>}
 */
export async function loadSample(namespace, name, signal) {
  const key = stringify([namespace.name, name, namespace.stats.seq, namespace.stats.rows]);
  if (cached?.key === key) return cached.sample;
  const vector = namespace.attributes.find((attribute) => attribute.name === name);
  const size = Math.min(ROWS_MAX, Math.ceil(COMPONENTS_MAX / Number.parseInt(vector?.type.slice(1) ?? "1", 10)));
  const shared = {
    rank_by: ["id", "asc"],
    include_attributes: [name, ...colourAttributes(namespace).map(({ name }) => name)],
  };
  /** @type {JsonObject} */
  let body = { ...shared, limit: size };
  if (namespace.stats.rows > size) {
    const ends = ["asc", "desc"].map((direction) => ({ rank_by: ["id", direction], limit: 1 }));
    const [first, last] = await fetchRows(query(namespace, { queries: ends }), signal);
    const starts = await distinctStarts(namespace, splitIds(namespace.idType, first.id, last.id), signal);
    body = {
      queries: starts.map((id) => ({ ...shared, filters: ["id", "Gte", id], limit: Math.floor(size / starts.length) })),
    };
  }
  const request = query(namespace, body);
  const found = (await fetchRows(request, signal)).filter((row) => own(row, name));
  const rows = [...new Map(found.map((row) => [row.id, row])).values()];
  const vectors = rows.map((row) => /** @type {number[]} */ (row[name]));
  const isAngular = namespace.stats.distance_metric !== "euclidean_squared";
  const points = rows.length > 0 ? await inSlices(layOut(vectors, isAngular), signal) : [];
  cached = { key, sample: { request, rows, points } };
  return cached.sample;
}

/**
 * Finds the first id from each bound on; empty ranges collapse.
 * @param {Namespace} namespace @param {Id[]} bounds @param {AbortSignal} signal
 */
async function distinctStarts(namespace, bounds, signal) {
  const queries = bounds.map((id) => ({ rank_by: ["id", "asc"], filters: ["id", "Gte", id], limit: 1 }));
  return [...new Set((await fetchRows(query(namespace, { queries }), signal)).map(({ id }) => id))];
}

/**
 * Splits the ids from `first` to `last` evenly.
 * @param {string} type @param {Id} first @param {Id} last @returns {Id[]}
 */
function splitIds(type, first, last) {
  /** @param {bigint[]} range */
  const split = ([low, high]) =>
    Array.from({ length: RANGES }, (_, at) => low + ((high + 1n - low) * BigInt(at)) / BigInt(RANGES));
  if (type === "uint") return split([first, last].map(BigInt));
  if (type === "uuid") {
    const numbers = split([first, last].map((id) => BigInt(`0x${String(id).replaceAll("-", "")}`)));
    return numbers.map((id) =>
      id
        .toString(16)
        .padStart(32, "0")
        .replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-"),
    );
  }
  const [low, high] = [[...String(first)], [...String(last)]];
  const at = Math.max(
    0,
    high.findIndex((letter, at) => letter !== low[at]),
  );
  const letters = split([low, high].map((id) => BigInt(id[at]?.codePointAt(0) ?? 0)));
  return letters.map((letter) => low.slice(0, at).join("") + String.fromCodePoint(Number(letter)).toWellFormed());
}

/** @template T @param {Generator<void, T>} steps @param {AbortSignal} signal */
async function inSlices(steps, signal) {
  for (;;) {
    for (const end = performance.now() + SLICE_MS; performance.now() < end;) {
      const step = steps.next();
      if (step.done) return step.value;
    }
    await sleep(0, signal);
  }
}
