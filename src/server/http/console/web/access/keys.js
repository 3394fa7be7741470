// The card that lists, creates, rotates and revokes API keys.

import { isReadOnly } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { dateTime, t } from "../lib/i18n.js";
import { parseTyped, stringify } from "../lib/json.js";
import { post, remove } from "../lib/requests.js";
import {
  button,
  card,
  checkbox,
  disclosure,
  field,
  form,
  hint,
  select,
  submitButton,
  success,
  table,
} from "../ui/controls.js";
import { pagedList, Tasks } from "../ui/task.js";

const KEYS = "/v1/admin/keys";
const DAY_SECONDS = 86_400;
/** Time to hand a rotated secret to the programs that use it. */
const GRACE_SECONDS = 3_600;

/**
 * @typedef {object} Key
 * @property {string} name
 * @property {string} role
 * @property {string[]} namespaces
 * @property {string[]} hidden_attributes
 * @property {Json} [filter]
 * @property {number} [expires_at]
 * @property {string} [key]
 */

/** @param {Page} page @param {() => unknown} onChange */
export function keysCard(page, onChange) {
  const list = pagedList(page, t("keys"), KEYS, keyTable);
  /** @type {Tasks} */
  const tasks = new Tasks(page.panel, () => Promise.all([list.load(), onChange()]));

  /** @param {{keys: Key[], next_cursor?: string}} reply @returns {Child} */
  function keyTable({ keys }) {
    if (keys.length === 0) return hint(t("keys.none"));
    const columns = [t("data.name"), t("keys.role"), t("namespaces.title"), t("keys.sees"), t("keys.expires")];
    const rows = keys.map((key) => [
      key.name,
      key.role,
      key.namespaces.join(", "),
      restrictions(key),
      key.expires_at ? dateTime(key.expires_at * 1000) : t("keys.never"),
      ...(isReadOnly ? [] : [actions(key)]),
    ]);
    return table(t("keys"), isReadOnly ? columns : [...columns, t("hits.actions")], rows);
  }

  /** @param {Key} key */
  function actions({ name }) {
    const own = `${KEYS}/${encodeURIComponent(name)}`;
    const rotation = post(`${own}/rotate`, { grace_seconds: GRACE_SECONDS });
    const rotate = () => tasks.run(t("keys.rotate"), rotation, secret, t("keys.confirmRotation", { name }));
    const revoked = () => t("keys.revoked", { name });
    const revoke = () => tasks.run(t("keys.revoke"), remove(own), revoked, t("keys.confirmRevocation", { name }));
    return h(
      "div",
      { class: "actions" },
      button(t("keys.rotate"), rotate),
      button(t("keys.revoke"), revoke, { class: "danger" }),
    );
  }

  list.load();
  return card(t("keys"), list.element, !isReadOnly && creation(page, tasks), tasks.element);
}

/** @param {Key} key */
function restrictions({ filter, hidden_attributes }) {
  const parts = [
    filter && h("div", {}, h("code", {}, typeof filter === "string" ? filter : stringify(filter))),
    hidden_attributes.length > 0 && h("div", {}, t("keys.without", { names: hidden_attributes.join(", ") })),
  ].filter((part) => part instanceof Node);
  return parts.length > 0 ? parts : t("keys.everything");
}

/** @param {Key} key */
function secret({ name, key }) {
  const input = h("input", { readonly: true, value: key, class: "secret" });
  input.onfocus = () => input.select();
  return [success(t("keys.shownOnce", { name })), field(t("keys.secret"), input)];
}

/** @param {string} text */
function listOf(text) {
  return text
    .split(",")
    .map((item) => item.trim())
    .filter(Boolean);
}

/** @param {Page} page @param {Tasks} tasks */
function creation({ namespace }, tasks) {
  const name = h("input", { required: true, autocapitalize: "off" });
  const role = select(["read", "write", "admin", "erase"]);
  const namespaces = h("input", { required: true, autocapitalize: "off", value: namespace?.name });
  const days = h("input", { type: "number", min: 1, placeholder: t("keys.never") });
  const filter = h("input", { autocapitalize: "off", placeholder: '["team", "Eq", "sales"]' });
  const hidden = h("input", { autocapitalize: "off" });
  let allowsUnknown = false;

  function request() {
    const [filterText, hiddenNames] = [filter.value.trim(), listOf(hidden.value)];
    return post(KEYS, {
      name: name.value.trim(),
      role: role.value,
      namespaces: listOf(namespaces.value),
      ttl_seconds: days.valueAsNumber * DAY_SECONDS || undefined,
      filter: filterText.startsWith("[") ? parseTyped(filterText) : filterText || undefined,
      hidden_attributes: hiddenNames.length > 0 ? hiddenNames : undefined,
      allow_unknown_attributes: allowsUnknown || undefined,
    });
  }

  const limits = disclosure(t("keys.rowSecurity"), () => [
    hint(t("keys.rowSecurityHint")),
    h("div", { class: "row" }, field(t("keys.filter"), filter), field(t("keys.hidden"), hidden)),
    checkbox(t("keys.allowUnknown"), allowsUnknown, (isOn) => {
      allowsUnknown = isOn;
    }),
  ]);
  return form(
    () => tasks.run(t("keys.create"), request, secret),
    field(t("data.name"), name),
    field(t("keys.role"), role),
    field(t("keys.namespaces"), namespaces),
    field(t("keys.days"), days),
    limits,
    submitButton(t("keys.create")),
  );
}
