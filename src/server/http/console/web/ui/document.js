// The dialog that shows, changes and deletes a document.

import { fetchRows, isReadOnly, send } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { t } from "../lib/i18n.js";
import { fields, own, parseObject, stringify } from "../lib/json.js";
import { lookUp, post, v2 } from "../lib/requests.js";
import { href } from "../lib/route.js";
import { isVector } from "../lib/schema.js";
import { button, field, success } from "./controls.js";
import { openDialog } from "./dialog.js";
import { Outlet } from "./outlet.js";
import { requestPanel } from "./request-panel.js";

/** Longer values, and vectors, enter the editor only on request. */
const EDITED_CHARS_MAX = 10_000;

/** @param {Namespace} namespace @param {Id} id */
export function openDocument(namespace, id) {
  openDialog(t("document.title", { id: String(id) }), ({ closed, guard }) => {
    const outlet = new Outlet(closed);
    const panel = requestPanel();
    /** @param {string} label @param {JsonObject} body */
    async function write(label, body) {
      /** @type {{rows_affected: number}} */
      const reply = await guard(send(panel.show(label, post(v2(namespace.name), body))));
      if (reply.rows_affected === 0) throw new Error(t("document.missing", { id: String(id) }));
    }
    outlet.load(async (signal) => {
      const [row] = await fetchRows(panel.add(t("document.open"), lookUp(namespace, id)), signal);
      if (!row) throw new Error(t("document.missing", { id: String(id) }));
      return editor(namespace, row, write);
    });
    const versions = h("a", { href: href("history", { ns: namespace.name, id: String(id) }) }, t("versions"));
    return [outlet.element, versions, panel.element];
  });
}

/** @param {Namespace} namespace @param {Row} row @param {(label: string, body: JsonObject) => Promise<void>} write */
function editor(namespace, { id, ...attributes }, write) {
  const vectors = namespace.attributes.filter(isVector).map(({ name }) => name);
  /** @param {[string, Json]} entry */
  const isLong = ([name, value]) => vectors.includes(name) || stringify(value).length > EDITED_CHARS_MAX;
  let saved = attributes;
  let hidden = Object.fromEntries(fields(saved).filter(isLong));
  const text = h("textarea", { rows: 12, spellcheck: "false", readonly: isReadOnly });
  text.value = stringify(Object.fromEntries(fields(saved).filter((entry) => !isLong(entry))));
  const edited = () => ({ ...hidden, ...parseObject(text.value) });
  const outcome = new Outlet();

  async function reveal() {
    text.value = stringify(edited());
    hidden = {};
    revealer.remove();
    text.focus();
    return null;
  }

  async function save() {
    const next = edited();
    if (Object.hasOwn(next, "id")) throw new Error(t("document.idFixed"));
    const patch = difference(saved, next);
    // A patch keeps concurrent changes to other attributes, but cannot set a vector.
    if (vectors.some((name) => Object.hasOwn(patch, name))) {
      if (!confirm(t("document.replace"))) return null;
      const [current] = await fetchRows(lookUp(namespace, id));
      if (!current) throw new Error(t("document.missing", { id: String(id) }));
      // A vector that is sent is kept, so that of a changed text must stay out.
      for (const { name, embed } of namespace.attributes) {
        if (embed && Object.hasOwn(patch, name)) delete current[embed.attribute];
      }
      await write(t("document.save"), { upsert_rows: [{ ...current, ...patch }] });
    } else {
      await write(t("document.save"), { patch_rows: [{ id, ...patch }] });
    }
    saved = next;
    return success(t("document.saved"));
  }

  async function remove() {
    if (!confirm(t("document.confirm", { id: String(id) }))) return null;
    await write(t("document.delete"), { deletes: [id] });
    return success(t("document.deleted"));
  }

  const names = Object.keys(hidden).join(", ");
  const revealer = button(t("document.reveal", { names }), () => outcome.submit(reveal), { hidden: !names });
  const actions = !isReadOnly && [
    button(t("document.save"), () => outcome.submit(save), { class: "primary" }),
    button(t("document.delete"), () => outcome.submit(remove), { class: "danger" }),
  ];
  return [field(t("document.attributes"), text), h("div", { class: "row" }, actions, revealer), outcome.element];
}

/**
 * Builds the patch from one document to another; `null` removes an attribute.
 * @param {JsonObject} from @param {JsonObject} to
 */
function difference(from, to) {
  const names = Object.keys({ ...from, ...to });
  const changed = names.filter((name) => stringify(own(from, name) ?? null) !== stringify(own(to, name) ?? null));
  return Object.fromEntries(changed.map((name) => [name, own(to, name) ?? null]));
}
