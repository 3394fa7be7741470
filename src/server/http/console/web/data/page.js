// The data page: imports files, and describes, creates, deletes and undeletes namespaces.

import { isReadOnly, send } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes, number, t } from "../lib/i18n.js";
import { parseObject, stringify } from "../lib/json.js";
import { get, post, v1, v2 } from "../lib/requests.js";
import { href, navigate } from "../lib/route.js";
import { idOf } from "../lib/schema.js";
import { button, card, definitions, field, form, hint, submitButton, success, table } from "../ui/controls.js";
import { openDocument } from "../ui/document.js";
import { listNamespaces, nameInput, namespaceLink } from "../ui/namespaces.js";
import { Outlet } from "../ui/outlet.js";
import { importFile } from "./import.js";
import { synonymsCard } from "./synonyms.js";

const FIRST_SCHEMA = { id: "string", title: { type: "string", full_text_search: true }, year: "int" };

/** @param {Page} page */
export function dataPage(page) {
  const { namespace, params, panel } = page;
  const deleted = params.get("deleted");
  const described = namespace && [
    description({ ...page, namespace }),
    namespace.attributes.some((attribute) => attribute.full_text_search) && synonymsCard({ ...page, namespace }),
  ];
  const sections = isReadOnly
    ? [hint(t("readOnly.explanation")), described]
    : [
        deleted && undeletion(page, deleted),
        fileChooser(),
        described,
        creation(page),
        !deleted && undeletion(page, ""),
      ];
  return h("div", { class: "columns" }, h("div", { class: "stack" }, sections), panel.element);
}

function fileChooser() {
  const input = h("input", { type: "file" });
  input.onchange = () => {
    if (input.files?.[0]) importFile(input.files[0]);
    input.value = "";
  };
  return card(t("import"), h("div", { class: "drop" }, field(t("import.drop"), input)));
}

/** @param {NamespacePage} page */
function description({ namespace, panel }) {
  const { name, stats } = namespace;
  panel.add(t("schema"), get(v1(name, "schema")));
  panel.add(t("storage"), get(v1(name, "stats")));
  const attributes = namespace.attributes.map(({ name, type, filterable, full_text_search, ann }) => [
    name,
    h("code", {}, type),
    [filterable && t("schema.filterable"), full_text_search && t("schema.fullText"), ann && stats.distance_metric]
      .filter(Boolean)
      .join(", "),
  ]);
  const id = h("input", { required: true });
  return card(
    t("namespaces.current", { name }),
    definitions([
      [t("data.documents"), number(stats.rows)],
      [t("data.stored"), bytes(stats.segments.document_bytes + stats.segments.index_bytes + stats.wal.bytes)],
    ]),
    table(
      t("schema"),
      [t("schema.attribute"), t("schema.type"), t("schema.indexes")],
      [["id", h("code", {}, namespace.idType), ""], ...attributes],
    ),
    form(
      () => openDocument(namespace, idOf(namespace, id.value)),
      field(t("data.id"), id),
      h("button", {}, t("document.open")),
    ),
    !isReadOnly && deletion(name, panel),
  );
}

/** @param {string} name @param {RequestPanel} panel */
function deletion(name, panel) {
  const request = panel.add(t("data.delete"), { method: "DELETE", path: v2(name) });
  const outcome = new Outlet();
  async function remove() {
    if (!confirm(t("data.confirm", { name }))) return null;
    await send(request);
    navigate(href("data", { deleted: name }));
    return null;
  }
  return [button(t("data.delete"), () => outcome.submit(remove), { class: "danger" }), outcome.element];
}

/** @param {Page} page */
function creation({ panel, signal }) {
  const name = nameInput();
  const schema = h("textarea", { rows: 5, spellcheck: "false" }, stringify(FIRST_SCHEMA));
  const outcome = new Outlet();
  async function create() {
    const ns = name.value;
    // The same write would change the schema of an existing namespace.
    if ((await listNamespaces(ns, 1, signal))[0] === ns) throw new Error(t("data.exists", { name: ns }));
    await send(
      panel.show(t("data.create"), post(v2(ns), { create_namespace: true, schema: parseObject(schema.value) })),
    );
    return success(t("data.created"), " ", namespaceLink("data", ns));
  }
  return card(
    t("data.createTitle"),
    form(
      () => outcome.submit(create),
      field(t("data.name"), name),
      field(t("schema"), schema),
      submitButton(t("data.create")),
    ),
    outcome.element,
  );
}

/** @param {Page} page @param {string} deleted */
function undeletion({ panel }, deleted) {
  const name = nameInput(deleted);
  const outcome = new Outlet();
  if (deleted) outcome.element.append(success(t("data.deleted", { name: deleted })));
  async function undelete() {
    const ns = name.value;
    await send(panel.show(t("data.undelete"), post(v1(ns, "undelete"))));
    if (ns === deleted) history.replaceState(null, "", href("data", { ns }));
    return success(t("data.undeleted"), " ", namespaceLink("data", ns));
  }
  return card(
    t("data.undeleteTitle"),
    form(() => outcome.submit(undelete), field(t("data.name"), name), submitButton(t("data.undelete"))),
    outcome.element,
  );
}
