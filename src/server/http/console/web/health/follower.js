// The state of a followed table, as its follower has last committed it.

import { h } from "../lib/dom.js";
import { bytes, t } from "../lib/i18n.js";
import { card, hint } from "../ui/controls.js";
import { problem } from "../ui/outlet.js";

/**
 * @typedef {object} Cursor
 * @property {string} table
 * @property {string} state
 * @property {number} rows_copied
 * @property {number} rows_set_aside
 * @property {string | null} last_set_aside
 * @property {number} retained_wal_bytes
 * @property {number} lag_ms
 * @property {string} committed_at
 */

/** @param {Cursor} cursor */
function describe({ state, rows_copied, lag_ms }) {
  if (state === "following") return t("follower.following", { ms: lag_ms });
  if (state === "stopped") return t("follower.stopped");
  return state === "outdated" ? t("follower.outdated") : t("follower.copying", { count: rows_copied });
}

/**
 * Any writer can set a cursor, so it may be anything.
 * @param {string | undefined} text
 * @returns {Cursor | null}
 */
function parse(text) {
  try {
    const cursor = JSON.parse(text ?? "null");
    return typeof cursor?.committed_at === "string" ? cursor : null;
  } catch {
    return null;
  }
}

/** @param {{positions?: {postgres?: {cursor?: string}}}} metadata */
export function followerCard({ positions }) {
  const cursor = parse(positions?.postgres?.cursor);
  if (!cursor) return null;
  const { table, committed_at, retained_wal_bytes, rows_set_aside, last_set_aside } = cursor;
  return card(
    t("follower.title", { table }),
    h("p", {}, describe(cursor)),
    hint(t("follower.commit", { time: new Date(committed_at).toLocaleString(), size: bytes(retained_wal_bytes) })),
    last_set_aside && problem(t("follower.setAside", { count: rows_set_aside, row: last_set_aside })),
  );
}
