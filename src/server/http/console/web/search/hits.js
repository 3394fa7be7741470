// Hits as cards or as a table.

import { h } from "../lib/dom.js";
import { t } from "../lib/i18n.js";
import { own } from "../lib/json.js";
import { chunkText, isVector, shownAttributes, textOf, titleAttribute } from "../lib/schema.js";
import { button, definitions, table } from "../ui/controls.js";
import { openDocument } from "../ui/document.js";
import { excerpt } from "./excerpt.js";
import { explainHit } from "./explain.js";
import { picture, pictureOf } from "./pictures.js";
import { stateHref } from "./state.js";

const CARD_ATTRIBUTES_MAX = 8;
const TABLE_COLUMNS_MAX = 64;

/** @param {Namespace} namespace @param {SearchState} state @param {Row[]} rows */
export function hits(namespace, state, rows) {
  const text = chunkText(namespace);
  if (text && !state.isTable && !state.sort) return files(namespace, state, rows, text);
  if (!state.isTable)
    return h(
      "ol",
      { class: "hits" },
      rows.map((row) => hitCard(namespace, state, row)),
    );
  const columns = shownAttributes(namespace).slice(0, TABLE_COLUMNS_MAX);
  const cells = rows.map((row) => [
    [picture(row), idLabel(row)],
    ...columns.map((attribute) => excerpt(namespace, state, row, attribute)),
    actions(namespace, state, row),
  ]);
  return table(t("hits.table"), ["id", ...columns.map(({ name }) => name), t("hits.actions")], cells);
}

/**
 * Lists chunks under their files, which are in the order of their best ones.
 * @param {Namespace} namespace @param {SearchState} state @param {Row[]} rows @param {Attribute} text
 */
function files(namespace, state, rows, text) {
  /** @param {Row} row @param {string} name */
  const part = (row, name) => {
    const attribute = namespace.attributes.find((one) => one.name === name);
    return attribute && excerpt(namespace, state, row, attribute);
  };
  /** @param {Row} row */
  const place = ({ page, line }) =>
    page ? t("hits.page", { number: textOf(page) }) : line ? t("hits.line", { number: textOf(line) }) : "";
  /** @param {Row} row */
  const chunk = (row) =>
    h(
      "div",
      { class: "chunk" },
      h("p", { class: "id" }, h("strong", {}, place(row)), " ", h("bdi", {}, part(row, "headings"))),
      h("p", { dir: "auto" }, excerpt(namespace, state, row, text)),
      actions(namespace, state, row),
    );
  const cards = [...new Set(rows.map((row) => row.source))].map((source) => {
    const chunks = rows.filter((row) => row.source === source);
    return h(
      "li",
      { class: "card stack" },
      h("h3", { dir: "auto" }, part(chunks[0], "title")),
      h("bdi", { class: "id" }, part(chunks[0], "source")),
      chunks.map(chunk),
    );
  });
  return h("ol", { class: "hits files" }, cards);
}

/** @param {Row} row */
function idLabel(row) {
  return h("bdi", { class: "id" }, String(row.id));
}

/** @param {Namespace} namespace @param {SearchState} state @param {Row} row */
function hitCard(namespace, state, row) {
  const present = shownAttributes(namespace).filter(({ name }) => textOf(own(row, name)).trim());
  const title = present.find((attribute) => attribute === titleAttribute(namespace));
  const shown = pictureOf(row);
  const rest = present.filter(
    (attribute) => attribute !== title && !(shown?.isAllowed && attribute.name === shown.name),
  );
  return h(
    "li",
    { class: "card stack" },
    picture(row),
    h("h3", { dir: "auto" }, title ? excerpt(namespace, state, row, title) : String(row.id)),
    rest.length > 0 &&
      definitions(
        rest
          .slice(0, CARD_ATTRIBUTES_MAX)
          .map((attribute) => [attribute.name, excerpt(namespace, state, row, attribute)]),
      ),
    h("div", { class: "row spread" }, actions(namespace, state, row), idLabel(row)),
  );
}

/** @param {Namespace} namespace @param {SearchState} state @param {Row} row */
function actions(namespace, state, row) {
  const attribute = state.like?.attribute ?? namespace.attributes.find(isVector)?.name;
  const similar =
    attribute && stateHref(namespace, { ...state, text: "", sort: null, page: 0, like: { row, attribute } });
  return h(
    "div",
    { class: "actions" },
    similar && h("a", { href: similar }, t("hits.similar")),
    button(t("hits.why"), () => explainHit(namespace, state, row)),
    button(t("document.open"), () => openDocument(namespace, row.id)),
  );
}
