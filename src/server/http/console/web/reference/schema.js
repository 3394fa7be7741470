// JSON schemas of the OpenAPI description, as text and as a tree.

import { h } from "../lib/dom.js";
import { t } from "../lib/i18n.js";
import { stringify } from "../lib/json.js";
import { disclosure, hint } from "../ui/controls.js";

/** @param {JsonSchema} schema @returns {string} */
function typeName(schema) {
  if (schema.$ref) return schema.$ref.slice(schema.$ref.lastIndexOf("/") + 1);
  if (schema.const !== undefined) return stringify(schema.const);
  const names =
    schema.enum?.map((value) => stringify(value)) ??
    (schema.anyOf ?? schema.oneOf)?.map(typeName) ??
    [schema.type ?? "any"].flat();
  const useful = names.length > 1 ? names.filter((name) => name !== "null") : names;
  return [...new Set(useful)].join(" | ");
}

/**
 * Lists a schema, its alternatives and its elements. Schemas may be recursive.
 * @param {OpenApi} api @param {JsonSchema} schema
 */
function expand(api, schema, withFields = false) {
  const found = new Set([schema]);
  for (const each of found) {
    const referenced = each.$ref ? api.components.schemas[typeName(each)] : undefined;
    const fields = withFields ? Object.values(each.properties ?? {}) : [];
    for (const inner of [
      referenced,
      each.items,
      each.additionalProperties,
      ...(each.anyOf ?? each.oneOf ?? []),
      ...fields,
    ]) {
      if (typeof inner === "object") found.add(inner);
    }
  }
  return [...found];
}

/**
 * Collects all field names and descriptions, for searching.
 * @param {OpenApi} api @param {JsonSchema} schema
 */
export function schemaText(api, schema) {
  return expand(api, schema, true)
    .flatMap((each) => [each.description, ...Object.keys(each.properties ?? {})])
    .join(" ");
}

/**
 * Renders the spans in backticks as code.
 * @param {string} text
 */
export function prose(text = "") {
  return text.split("`").map((part, at) => (at % 2 === 1 ? h("code", {}, part) : part));
}

/** @param {OpenApi} api @param {JsonSchema} schema @returns {Child[]} */
export function schemaTree(api, schema) {
  return expand(api, schema).map((each) => {
    const items = Object.entries(each.properties ?? {}).map(([name, field]) => {
      const head = [
        h("code", {}, name),
        " ",
        h("small", {}, typeName(field), each.required?.includes(name) && t("reference.required")),
      ];
      const hasParts = expand(api, field).some((inner) => inner.$ref || inner.properties);
      return h(
        "li",
        {},
        hasParts ? disclosure(head, () => schemaTree(api, field)) : head,
        hint(prose(field.description)),
      );
    });
    const isListed = each.enum || each.const !== undefined;
    return [
      each !== schema && h("p", {}, isListed && [h("code", {}, typeName(each)), " "], prose(each.description)),
      items.length > 0 && h("ul", { class: "fields" }, items),
    ];
  });
}
