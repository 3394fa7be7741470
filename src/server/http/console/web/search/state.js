// The state of a search in the page's address, so that it can be reloaded and shared.

import { fetchRows } from "../lib/api.js";
import { t } from "../lib/i18n.js";
import { fields, parseObject, stringify } from "../lib/json.js";
import { lookUp } from "../lib/requests.js";
import { href } from "../lib/route.js";
import { idOf, isVector } from "../lib/schema.js";

/** @param {NamespacePage} page @returns {Promise<SearchState>} */
export async function readState({ namespace, params, signal }) {
  const id = params.get("like");
  const attribute = params.get("vector") ?? namespace.attributes.find(isVector)?.name;
  let like = null;
  if (id !== null && attribute) {
    const [row] = await fetchRows(lookUp(namespace, idOf(namespace, id)), signal);
    if (!row) throw new Error(t("document.missing", { id }));
    like = { row, attribute };
  }
  return {
    text: params.get("q") ?? "",
    like,
    choices: new Map(/** @type {[string, FacetChoice][]} */ (fields(parseObject(params.get("filters") ?? "{}")))),
    sort: like ? null : parseSort(params.get("sort") ?? ""),
    onePer: params.get("per") ?? "",
    isDiverse: params.has("diverse"),
    page: Math.max(0, Math.trunc(Number(params.get("page"))) - 1) || 0,
    isTable: params.get("view") === "table",
  };
}

/** @param {string} text @returns {SearchState["sort"]} */
export function parseSort(text) {
  const match = /^(.+) (asc|desc)$/s.exec(text);
  return match && [match[1], match[2]];
}

/** @param {Namespace} namespace @param {SearchState} state */
export function stateHref(namespace, { text, like, choices, sort, onePer, isDiverse, page, isTable }) {
  return href("search", {
    ns: namespace.name,
    q: text,
    like: like?.row.id.toString(),
    vector: like?.attribute,
    filters: choices.size > 0 ? stringify(/** @type {JsonObject} */ (Object.fromEntries(choices))) : "",
    sort: sort?.join(" "),
    per: onePer,
    diverse: isDiverse ? "1" : "",
    page: page > 0 ? String(page + 1) : "",
    view: isTable ? "table" : "",
  });
}
