// The map page: a click on a document lists its neighbours.

import { fetchRows } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { number, t } from "../lib/i18n.js";
import { query } from "../lib/requests.js";
import { href, navigate } from "../lib/route.js";
import { isVector, titleAttribute, titleOf } from "../lib/schema.js";
import { card, field, hint, select, table } from "../ui/controls.js";
import { Outlet } from "../ui/outlet.js";
import { vectorMap } from "./view.js";

const NEIGHBOURS = 10;

/** @param {NamespacePage} page */
export function mapPage(page) {
  const { namespace, params, panel } = page;
  const ns = namespace.name;
  const vectors = namespace.attributes.filter(isVector).map(({ name }) => name);
  const vector = params.get("vector") ?? vectors[0];
  if (!vector) return card(t("map.title"), hint(t("map.none")));
  const neighbours = new Outlet(page.signal);
  const map = vectorMap(page, vector, (row) => neighbours.load((signal) => searchFrom(row, signal)));

  /** @param {Row} row @param {AbortSignal} signal @returns {Promise<Child>} */
  async function searchFrom(row, signal) {
    const title = titleAttribute(namespace);
    const body = {
      rank_by: [vector, "ANN", row[vector] ?? null],
      limit: NEIGHBOURS,
      include_attributes: title && [title.name],
    };
    const rows = await fetchRows(panel.show(t("map.neighbours"), query(namespace, body)), signal);
    map.highlight([row, ...rows]);
    return [
      table(
        t("map.neighbours"),
        [t("map.document"), t("map.distance")],
        rows.map((row) => [titleOf(namespace, row), number(Number(Number(row.$dist).toFixed(5)))]),
      ),
      h("a", { href: href("search", { ns, vector, like: String(row.id) }) }, t("map.search")),
    ];
  }

  fill(neighbours.element, hint(t("map.pick")));
  const choice =
    vectors.length > 1 &&
    field(
      t("map.vector"),
      select(vectors, vector, (vector) => navigate(href("map", { ns, vector }))),
    );
  return h(
    "div",
    { class: "columns" },
    card(t("map.title"), choice, map.element),
    h("div", { class: "stack" }, card(t("map.neighbours"), neighbours.element), panel.element),
  );
}
