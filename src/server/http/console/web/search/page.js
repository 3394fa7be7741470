// The search page.

import { send } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { t } from "../lib/i18n.js";
import { query } from "../lib/requests.js";
import { navigate } from "../lib/route.js";
import { isFilterable, isList, isVector, searchedAttributes, titleOf } from "../lib/schema.js";
import { typingPause } from "../lib/timers.js";
import { vectorMap } from "../map/view.js";
import { button, card, field, hint, select, success } from "../ui/controls.js";
import { Outlet } from "../ui/outlet.js";
import { facetAttributes, facets } from "./facets.js";
import { hits } from "./hits.js";
import { pictureConsent } from "./pictures.js";
import { FUSED_ROWS, hitsQuery, isSemantic, PAGE_ROWS, ROWS_MAX } from "./query.js";
import { grouping, rankingControls } from "./ranking.js";
import { parseSort, readState, stateHref } from "./state.js";

/** @typedef {(change: Partial<SearchState>) => void} Update */

/** @param {NamespacePage} page */
export async function searchPage(page) {
  const { namespace, panel } = page;
  const [state, filtered] = await Promise.all([readState(page), facetAttributes(page)]);
  const results = new Outlet(page.signal);
  const summary = h("p", { role: "status", tabindex: -1, class: "summary" });
  /**
   * Opens another search, which the back button can leave.
   * @type {Update}
   */
  const open = (change) => navigate(stateHref(namespace, { ...state, page: 0, ...change }));
  const filters = facets(page, filtered, state, () => update({}));
  const clear = button(t("facets.clear"), () => open({ choices: new Map() }));
  const attribute = state.like?.attribute ?? namespace.attributes.find(isVector)?.name;
  const map = attribute ? vectorMap(page, attribute, (row) => open({ text: "", like: { row, attribute } })) : null;

  /** @type {Update} */
  function update(change) {
    Object.assign(state, { page: 0 }, change);
    clear.hidden = state.choices.size === 0;
    filters.refresh();
    results.load(search);
  }

  /** @param {number} number */
  function turnTo(number) {
    update({ page: number });
    summary.focus();
  }

  /** @param {AbortSignal} signal */
  async function search(signal) {
    const body = hitsQuery(namespace, state);
    const request = panel.show(t("hits"), query(namespace, body));
    if (results.element.hasChildNodes()) await typingPause(signal);
    history.replaceState(null, "", stateHref(namespace, state));
    /** @type {QueryReply} */
    const reply = await send(request, signal).catch((error) => {
      if (!signal.aborted) fill(summary);
      throw error;
    });
    const { rows = [], total: count = 0, search: interpretation } = reply.results?.[0] ?? reply;
    const isByDistance = state.like || isSemantic(namespace, state);
    fill(summary, t(isByDistance ? "hits.nearest" : "hits.count", { count, ms: reply.performance.server_total_ms }));
    map?.highlight(state.text || state.like || state.choices.size > 0 ? rows : []);
    // The number of groups is not known, only whether this page is the last.
    const isLastOfGroups = grouping(namespace, state) && rows.length < PAGE_ROWS;
    const pages = Math.min(
      isLastOfGroups ? state.page + 1 : Math.ceil(count / PAGE_ROWS),
      Math.floor((body.queries || body.diversity ? FUSED_ROWS : ROWS_MAX) / PAGE_ROWS),
    );
    return [
      interpretation && interpretationNotes(interpretation),
      pictureConsent(rows, () => turnTo(state.page)),
      rows.length > 0 ? hits(namespace, state, rows) : hint(t("hits.none")),
      (pages > 1 || state.page > 0) && pager(state.page, pages, turnTo),
    ];
  }

  update({ page: state.page });
  const isWide = matchMedia("(min-width: 48rem)").matches;
  return h(
    "div",
    { class: "search" },
    h("search", { class: "stack" }, searchBox(namespace, state, update), likeBanner(namespace, state, open)),
    h("details", { class: "card facets", open: isWide }, h("summary", {}, t("facets")), filters.content, clear),
    h(
      "section",
      { class: "stack", "aria-label": t("hits") },
      h("h2", { class: "visually-hidden" }, t("hits")),
      h("div", { class: "row spread" }, summary, arrangement(namespace, state, update)),
      results.element,
    ),
    h("div", { class: "stack side" }, map && card(t("map.title"), map.element), panel.element),
  );
}

/**
 * Tells which words were corrected, and what was repaired or ignored.
 * @param {Interpretation} interpretation
 */
function interpretationNotes({ corrections, warnings }) {
  const corrected = Object.entries(corrections).map(([word, replacements]) =>
    t("search.corrected", { word, replacements: replacements.join(", ") }),
  );
  return [corrected.length > 0 && success(corrected.join(" ")), warnings.map((warning) => hint(warning))];
}

/** @param {Namespace} namespace @param {SearchState} state @param {Update} update */
function searchBox(namespace, state, update) {
  const names = searchedAttributes(namespace)
    .map(({ name }) => name)
    .join(", ");
  const placeholder = names ? t("search.placeholder", { names }) : t("search.noText");
  const input = h("input", {
    type: "search",
    dir: "auto",
    value: state.text,
    placeholder,
    autofocus: names !== "",
    disabled: !names,
    "aria-label": t("search"),
  });
  input.oninput = () => update({ text: input.value });
  return input;
}

/** @param {Namespace} namespace @param {SearchState} state @param {Update} open */
function likeBanner(namespace, { like }, open) {
  if (!like) return null;
  const vectors = namespace.attributes.filter(isVector).map(({ name }) => name);
  return h(
    "div",
    { class: "notice row spread" },
    h("p", {}, t("search.like", { title: titleOf(namespace, like.row) })),
    vectors.length > 1 &&
      field(
        t("map.vector"),
        select(vectors, like.attribute, (attribute) => open({ like: { ...like, attribute } })),
      ),
    button(t("search.unlike"), () => open({ like: null })),
  );
}

/** @param {Namespace} namespace @param {SearchState} state @param {Update} update */
function arrangement(namespace, state, update) {
  const sortable = namespace.attributes.filter((attribute) => isFilterable(attribute) && !isList(attribute));
  const sorts = ["id", ...sortable.map(({ name }) => name)].flatMap((name) => [
    [`${name} asc`, t("sort.ascending", { name })],
    [`${name} desc`, t("sort.descending", { name })],
  ]);
  const views = [
    ["", t("hits.cards")],
    ["table", t("hits.table")],
  ];
  return h(
    "div",
    { class: "row inline" },
    !state.like &&
      field(
        t("sort"),
        select([["", t("sort.relevance")], ...sorts], state.sort?.join(" "), (sort) =>
          update({ sort: parseSort(sort) }),
        ),
      ),
    rankingControls(namespace, state, update),
    field(
      t("hits.view"),
      select(views, state.isTable ? "table" : "", (view) => update({ isTable: view === "table", page: state.page })),
    ),
  );
}

/** @param {number} page @param {number} pages @param {(page: number) => void} turnTo */
function pager(page, pages, turnTo) {
  return h(
    "div",
    { class: "row spread" },
    button(t("page.previous"), () => turnTo(page - 1), { disabled: page === 0 }),
    hint(t("page.position", { page: page + 1, pages })),
    button(t("page.next"), () => turnTo(page + 1), { disabled: page + 1 >= pages }),
  );
}
