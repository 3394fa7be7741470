// The documents that differ from a snapshot, with their old and new values.

import { fetchRows, send } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { t } from "../lib/i18n.js";
import { own, stringify } from "../lib/json.js";
import { query } from "../lib/requests.js";
import { shorten, textOf, titleOf } from "../lib/schema.js";
import { definitions, hint, table } from "../ui/controls.js";
import { Outlet } from "../ui/outlet.js";
import { pageButtons } from "../ui/task.js";

const PAGE_ROWS = 20;
const VALUE_CHARS_MAX = 120;

/**
 * Builds the pages of the differences.
 * @param {Omit<NamespacePage, "params">} page @param {string} snapshot
 */
export function differences({ namespace, panel, signal }, snapshot) {
  const outlet = new Outlet(signal);
  outlet.element.tabIndex = -1;

  /** @param {Row[]} rows @param {AbortSignal} signal */
  async function earlierVersions(rows, signal) {
    const ids = rows.filter((row) => row.$change !== "added").map(({ id }) => id);
    if (ids.length === 0) return new Map();
    const body = { as_of: { snapshot }, rank_by: ["id", "asc"], filters: ["id", "In", ids], include_attributes: true };
    const request = panel.add(t("differences.earlier"), query(namespace, { ...body, limit: ids.length }));
    return new Map((await fetchRows(request, signal)).map((row) => [row.id, row]));
  }

  /** @param {string} [cursor] */
  function load(cursor) {
    const body = { since: { snapshot }, include_attributes: true, limit: PAGE_ROWS, cursor };
    outlet.load(async (signal) => {
      /** @type {QueryReply} */
      const { rows = [], next_cursor } = await send(panel.add(t("differences"), query(namespace, body)), signal);
      const earlier = await earlierVersions(rows, signal);
      const cells = rows.map(({ $change, ...row }) => {
        const [before, after] = [earlier.get(row.id), $change === "left" ? undefined : row];
        return [String(row.id), changeName(String($change)), changeOf(namespace, before, after)];
      });
      return [
        rows.length > 0
          ? table(t("differences"), ["id", t("differences.change"), t("differences.values")], cells)
          : hint(t("differences.none")),
        pageButtons(cursor, next_cursor, (next) => {
          load(next);
          outlet.element.focus();
        }),
      ];
    });
  }

  load();
  return outlet.element;
}

/** @param {string} change As a feed or a document's history names it. */
export function changeName(change) {
  return t(change === "added" ? "change.added" : change === "changed" ? "change.changed" : "change.removed");
}

/**
 * Shows the attributes in which two versions differ, or names the document if one of them is missing.
 * @param {Namespace} namespace @param {Row | undefined} before @param {Row | undefined} after
 */
export function changeOf(namespace, before, after) {
  if (!before || !after) {
    const row = before ?? after;
    return row && titleOf(namespace, row);
  }
  /** @param {Row} row @param {string} name */
  const shown = (row, name) => shorten(textOf(own(row, name)), VALUE_CHARS_MAX) || t("missing");
  const names = Object.keys({ ...before, ...after }).filter(
    (name) => stringify(own(before, name) ?? null) !== stringify(own(after, name) ?? null),
  );
  return (
    names.length > 0 &&
    definitions(
      names.map((name) => [name, [h("del", {}, shown(before, name)), " → ", h("ins", {}, shown(after, name))]]),
    )
  );
}
