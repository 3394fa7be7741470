// The vector map with its caption and legend.

import { fetchRows } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { t } from "../lib/i18n.js";
import { lookUp } from "../lib/requests.js";
import { titleOf } from "../lib/schema.js";
import { typingPause } from "../lib/timers.js";
import { field, hint, select } from "../ui/controls.js";
import { Outlet } from "../ui/outlet.js";
import { colourGroups, mostTelling } from "./colours.js";
import { scatterPlot } from "./plot.js";
import { colourAttributes, loadSample } from "./sample.js";

/** @param {NamespacePage} page @param {string} attribute The vector attribute. @param {(row: Row) => void} onPick */
export function vectorMap({ namespace, panel, signal }, attribute, onPick) {
  const [outlet, caption] = [new Outlet(signal), new Outlet(signal)];
  /** @type {ReturnType<typeof scatterPlot> | undefined} */
  let plot;
  /** @type {Row[]} */
  let highlighted = [];

  /**
   * Looks up the title, which may be too long to be part of the sample.
   * @param {Row} row
   */
  function describe(row) {
    caption.load(async (signal) => {
      await typingPause(signal);
      const [whole = row] = await fetchRows(lookUp(namespace, row.id), signal);
      return h("bdi", {}, titleOf(namespace, whole));
    });
  }

  fill(outlet.element, h("div", { class: "plot pending" }, hint(t("map.loading"))));
  outlet.load(async (signal) => {
    const sample = await loadSample(namespace, attribute, signal);
    panel.add(t("map.sample"), sample.request);
    if (sample.rows.length === 0) return hint(t("map.none"));
    plot = scatterPlot(sample, describe, onPick);
    plot.highlight(highlighted);
    fill(caption.element, hint(t("map.caption", { count: sample.rows.length, total: namespace.stats.rows })));
    return [
      plot.element,
      h("div", { class: "caption", role: "status" }, caption.element),
      legend(namespace, sample.rows, plot.colour),
    ];
  });
  return {
    element: outlet.element,
    /** @param {Row[]} rows */
    highlight(rows) {
      highlighted = rows;
      plot?.highlight(rows);
    },
  };
}

/**
 * @param {Namespace} namespace
 * @param {Row[]} rows
 * @param {(groups: import("./colours.js").ColourGroup[]) => void} paint
 */
function legend(namespace, rows, paint) {
  const attributes = colourAttributes(namespace);
  const list = h("ul", { class: "legend" });

  /** @param {string | undefined} name */
  function colourBy(name) {
    const attribute = attributes.find((attribute) => attribute.name === name);
    const groups = attribute ? colourGroups(rows, attribute) : [{ label: "", colour: "var(--category-0)", rows }];
    paint(groups);
    fill(
      list,
      groups.map(({ label, colour }) => h("li", { "--colour": colour }, h("bdi", {}, label))),
    );
  }

  const first = mostTelling(rows, attributes)?.name;
  colourBy(first);
  return (
    first &&
    h(
      "div",
      { class: "row inline" },
      field(
        t("map.colour"),
        select(
          attributes.map(({ name }) => name),
          first,
          colourBy,
        ),
      ),
      list,
    )
  );
}
