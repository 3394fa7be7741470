// The preview of an import: the proposed schema, the first rows and the rejected lines.

import { h } from "../lib/dom.js";
import { t } from "../lib/i18n.js";
import { own } from "../lib/json.js";
import { attributesOf, isString, shorten, textOf } from "../lib/schema.js";
import { checkbox, select, table } from "../ui/controls.js";

const TYPES = ["string", "int", "uint", "float", "bool", "datetime", "uuid", "[]string", "[]int", "[]float"];

/** @param {LoadPreview} preview @param {(name: string, config: JsonObject) => void} declare */
export function previewTables(preview, declare) {
  const attributes = attributesOf(preview.schema);
  const schema = attributes.map((attribute, at) => {
    const { name, type } = attribute;
    const types = select([...new Set([type, ...TYPES])], type, (type) => declare(name, { type }));
    types.ariaLabel = t("import.typeOf", { name });
    // The ids let the focus return to a control after the next preview.
    types.id = `type-${at}`;
    const options = {
      filterable: Boolean(attribute.filterable),
      full_text_search: Boolean(attribute.full_text_search),
    };
    /** @param {keyof typeof options} option @param {string} label */
    function toggle(option, label) {
      const box = checkbox(h("span", { class: "visually-hidden" }, label), options[option], (isOn) =>
        declare(name, { type, ...options, [option]: isOn }),
      );
      box.children[0].id = `${option}-${at}`;
      return box;
    }
    return [
      name,
      types,
      TYPES.includes(type) && toggle("filterable", t("import.filterBy", { name })),
      isString(attribute) && toggle("full_text_search", t("import.fullTextOf", { name })),
    ];
  });
  const names = ["id", ...attributes.map(({ name }) => name)];
  return [
    h("h3", {}, t("import.schema")),
    table(
      t("import.schema"),
      [t("schema.attribute"), t("schema.type"), t("schema.filterable"), t("schema.fullText")],
      [["id", preview.schema.id?.type, "", ""], ...schema],
    ),
    h("h3", {}, t("import.rows")),
    table(
      t("import.rows"),
      names,
      preview.rows.map((row) => names.map((name) => shorten(textOf(own(row, name)), 80))),
    ),
  ];
}

/** @param {LoadReply} reply */
export function remarks({ notes, errors }) {
  const lines = errors.toSorted((a, b) => a.line - b.line).map(({ line, error }) => [String(line), error]);
  return [
    notes.length > 0 &&
      h(
        "ul",
        { class: "hint" },
        notes.map((note) => h("li", {}, note)),
      ),
    lines.length > 0 && [
      h("h3", {}, t("import.rejected")),
      table(t("import.rejected"), [t("import.line"), t("import.reason")], lines),
    ],
  ];
}
