// The API reference, rendered from the OpenAPI description.

import { baseUrl, send } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { t } from "../lib/i18n.js";
import { get } from "../lib/requests.js";
import { disclosure } from "../ui/controls.js";
import { prose, schemaText, schemaTree } from "./schema.js";
import { tryForm } from "./try.js";

/** @param {Page} page */
export async function referencePage({ namespace, signal }) {
  /** @type {OpenApi} */
  const api = await send(get("/openapi.json"), signal);
  /** @param {string} path */
  const version = (path) => Number(/^\/v(\d+)/.exec(path)?.[1] ?? 0);
  const paths = Object.entries(api.paths).sort(([a], [b]) => version(b) - version(a));
  const entries = paths.flatMap(([path, operations]) =>
    Object.entries(operations)
      .reverse()
      .map(([method, operation]) => entry(api, method.toUpperCase(), path, operation, namespace?.name)),
  );
  const input = h("input", {
    type: "search",
    autofocus: true,
    placeholder: t("reference.search"),
    "aria-label": t("reference.search"),
  });
  const count = h("p", { class: "hint", role: "status" });

  function filter() {
    const words = input.value.toLowerCase().split(/\s+/);
    for (const { element, text } of entries) element.hidden = !words.every((word) => text.includes(word));
    fill(count, t("reference.count", { count: entries.filter(({ element }) => !element.hidden).length }));
  }

  input.oninput = filter;
  filter();
  return [
    h("p", {}, api.info.description, " ", h("a", { href: `${baseUrl}/openapi.json` }, "openapi.json")),
    h("search", {}, input),
    count,
    entries.map(({ element }) => element),
  ];
}

/**
 * @param {OpenApi} api
 * @param {string} method
 * @param {string} path
 * @param {Operation} operation
 * @param {string | undefined} namespace
 */
function entry(api, method, path, operation, namespace) {
  const responses = Object.entries(operation.responses).map(([status, { content }]) => ({
    title: status === "default" ? t("reference.error") : t("reference.status", { status }),
    content,
  }));
  const bodies = [{ title: t("reference.body"), content: operation.requestBody?.content }, ...responses].flatMap(
    ({ title, content }) => {
      const schema = content?.["application/json"]?.schema;
      return schema && schema.format !== "binary" ? [{ title, schema }] : [];
    },
  );
  const summary = [
    h("b", { class: "method" }, method),
    " ",
    h("code", {}, path),
    " ",
    h("span", { class: "hint" }, prose(operation.summary)),
  ];
  const element = disclosure(summary, () =>
    h(
      "div",
      { class: "halves" },
      h("div", { class: "stack" }, h("h2", {}, t("reference.try")), tryForm(method, path, operation, namespace)),
      h(
        "div",
        { class: "stack" },
        h("h2", {}, t("reference.fields")),
        bodies.map(({ title, schema }) => disclosure(title, () => schemaTree(api, schema))),
      ),
    ),
  );
  element.className = "card operation";
  const words = [
    method,
    path,
    operation.summary,
    operation.parameters?.map(({ name }) => name),
    bodies.map(({ schema }) => schemaText(api, schema)),
  ];
  return { element, text: words.join(" ").toLowerCase() };
}
