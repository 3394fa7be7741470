// Filters from the schema: sliders for numbers and dates, counted values for the rest.

import { send } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { number, t } from "../lib/i18n.js";
import { own, stringify } from "../lib/json.js";
import { query, rowsOf } from "../lib/requests.js";
import {
  isFilterable,
  isNumeric,
  isString,
  magnitude,
  magnitudeText,
  shorten,
  textOf,
  titleAttribute,
} from "../lib/schema.js";
import { typingPause } from "../lib/timers.js";
import { checkbox, hint } from "../ui/controls.js";
import { Outlet } from "../ui/outlet.js";
import { facetQuery } from "./query.js";

/** Facets that are open at first. Each open one costs a query per search. */
const OPEN_MAX = 5;
const SHOWN_VALUES = 7;
/** Rows from each end of the ids that show which attributes have few values. */
const SAMPLE_ROWS = 100;
const FEW_VALUES_MAX = 20;

/** @typedef {(choice: FacetChoice) => void} Choose */

/**
 * Lists the filterable attributes: those with few values, then sliders, then the others, and last ids and the title.
 * @param {NamespacePage} page
 */
export async function facetAttributes({ namespace, signal }) {
  const attributes = namespace.attributes.filter(isFilterable);
  const title = titleAttribute(namespace);
  const counted = attributes.filter((attribute) => !isNumeric(attribute) && attribute !== title);
  const sample = { limit: SAMPLE_ROWS, include_attributes: counted.map(({ name }) => name) };
  const queries = ["asc", "desc"].map((order) => ({ rank_by: ["id", order], ...sample }));
  // The search itself reports a failure, and a quota may refuse the sample alone.
  const rows = counted.length === 0 ? [] : await send(query(namespace, { queries }), signal).then(rowsOf, () => []);
  /** @param {Attribute} attribute */
  const rank = (attribute) => {
    if (attribute === title) return 5;
    if (/[_.]id$/i.test(attribute.name)) return 4;
    if (isNumeric(attribute)) return 1;
    const count = new Set(rows.flatMap((row) => own(row, attribute.name) ?? []).map(textOf)).size;
    return count > FEW_VALUES_MAX ? 3 : count < 2 ? 2 : count / (FEW_VALUES_MAX + 1);
  };
  const ranked = attributes.map((attribute) => ({ attribute, rank: rank(attribute) }));
  return ranked.sort((a, b) => a.rank - b.rank).map(({ attribute }) => attribute);
}

/**
 * Builds the filters. They change `state` and call `onChange`; `refresh` updates their counts.
 * @param {NamespacePage} page @param {Attribute[]} attributes @param {SearchState} state @param {() => void} onChange
 */
export function facets(page, attributes, state, onChange) {
  const title = titleAttribute(page.namespace);
  const parts = attributes.map((attribute, at) => {
    /** @type {Choose} */
    const choose = (choice) => {
      if (choice.values?.length || (choice.min ?? choice.max) !== undefined) state.choices.set(attribute.name, choice);
      else state.choices.delete(attribute.name);
      onChange();
    };
    const { content, load } = (isNumeric(attribute) ? rangeFacet : valueFacet)(page, state, attribute, choose);
    const open = state.choices.has(attribute.name) || (at < OPEN_MAX && attribute !== title);
    const element = h("details", { open, "aria-label": attribute.name }, h("summary", {}, attribute.name), content);
    const refresh = () => element.open && load();
    element.ontoggle = refresh;
    return { element, refresh };
  });
  return {
    content: parts.length > 0 ? parts.map(({ element }) => element) : hint(t("facets.none")),
    refresh() {
      for (const { refresh } of parts) refresh();
    },
  };
}

/** @param {NamespacePage} page @param {SearchState} state @param {Attribute} attribute @param {Choose} choose */
function valueFacet({ namespace, panel, signal }, state, attribute, choose) {
  const { name } = attribute;
  const outlet = new Outlet(signal);
  const needle = h("input", {
    type: "search",
    hidden: true,
    placeholder: t("facets.find"),
    "aria-label": t("facets.findIn", { name }),
  });
  const chosen = () => state.choices.get(name)?.values ?? [];
  let loaded = "";

  /** @param {Map<Json, number>} counts */
  function boxes(counts) {
    const frequent = [...counts].sort((a, b) => b[1] - a[1]).slice(0, SHOWN_VALUES);
    return [...new Set([...frequent.map(([value]) => value), ...chosen()])].map((value) => {
      const label = [
        h("bdi", {}, shorten(textOf(value), 60) || '""'),
        " ",
        h("small", {}, number(counts.get(value) ?? Number.NaN)),
      ];
      return checkbox(label, chosen().includes(value), (isOn) =>
        choose({ values: isOn ? [...chosen(), value] : chosen().filter((other) => other !== value) }),
      );
    });
  }

  function load() {
    const body = facetQuery(namespace, state, attribute, needle.value);
    // A click on one of its own values changes nothing here, and keeps the focus.
    if (stringify(body) === loaded) return;
    loaded = stringify(body);
    outlet.load(async (signal) => {
      await typingPause(signal);
      /** @type {QueryReply} */
      const reply = await send(panel.add(t("facets.request", { name }), query(namespace, body)), signal);
      const { values = [], distinct } = Object.values(reply.facets ?? {})[0] ?? {};
      // A row that has the needle in one element of a list counts for its other elements too.
      const found = values.filter(({ value }) => textOf(value).toLowerCase().includes(needle.value.toLowerCase()));
      const counts = new Map(found.map(({ value, count }) => [value, count]));
      if (counts.size > SHOWN_VALUES && isString(attribute)) needle.hidden = false;
      return [
        h("div", {}, boxes(counts)),
        counts.size === 0 && hint(t("facets.empty")),
        distinct === null && hint(t("facets.partial")),
      ];
    });
  }

  needle.oninput = load;
  return { content: [needle, outlet.element], load };
}

/** @param {NamespacePage} page @param {SearchState} state @param {Attribute} attribute @param {Choose} choose */
function rangeFacet({ namespace, panel, signal }, state, attribute, choose) {
  const { name } = attribute;
  const outlet = new Outlet(signal);
  let isLoaded = false;

  function load() {
    if (isLoaded) return;
    isLoaded = true;
    outlet.load(async (signal) => {
      const request = query(namespace, { aggregate_by: { min: ["Min", name], max: ["Max", name] } });
      /** @type {QueryReply} */
      const { aggregations } = await send(panel.add(t("facets.request", { name }), request), signal);
      const [low, high] = [magnitude(aggregations?.min), magnitude(aggregations?.max)];
      if (Number.isNaN(low)) return hint(t("facets.empty"));
      return low < high
        ? sliders(attribute, [low, high], state.choices.get(name) ?? {}, choose)
        : hint(magnitudeText(attribute, low));
    });
  }

  return { content: outlet.element, load };
}

/**
 * Picks a round step that divides a span into at least a hundred.
 * @param {Attribute} attribute @param {number} span
 */
function stepOf({ type }, span) {
  if (type === "datetime") return [86_400_000, 3_600_000, 60_000].find((ms) => 100 * ms <= span) ?? 1_000;
  return Math.max(Number(`1e${Math.floor(Math.log10(span)) - 2}`), type === "float" ? 0 : 1);
}

/** @param {Attribute} attribute @param {number[]} range @param {FacetChoice} choice @param {Choose} choose */
function sliders(attribute, [low, high], choice, choose) {
  const step = stepOf(attribute, high - low);
  const [min, max] = [Math.floor(low / step), Math.ceil(high / step)].map((steps) =>
    Number((steps * step).toPrecision(15)),
  );
  const shared = { type: "range", min, max, step };
  const from = h("input", {
    ...shared,
    value: choice.min ?? min,
    "aria-label": t("facets.from", { name: attribute.name }),
  });
  const to = h("input", {
    ...shared,
    value: choice.max ?? max,
    "aria-label": t("facets.to", { name: attribute.name }),
  });
  const labels = h("div", { class: "row spread hint" });

  function label() {
    for (const input of [from, to]) input.ariaValueText = magnitudeText(attribute, input.valueAsNumber);
    fill(labels, h("span", {}, from.ariaValueText), h("span", {}, to.ariaValueText));
  }

  for (const [moved, other] of [
    [from, to],
    [to, from],
  ]) {
    moved.oninput = () => {
      if (from.valueAsNumber > to.valueAsNumber) other.value = moved.value;
      label();
      choose({
        min: from.valueAsNumber > min ? from.valueAsNumber : undefined,
        max: to.valueAsNumber < max ? to.valueAsNumber : undefined,
      });
    };
  }
  label();
  return h("div", {}, from, to, labels);
}
