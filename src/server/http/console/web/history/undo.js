// The card that takes back writes, after a preview.

import { fill, h } from "../lib/dom.js";
import { t } from "../lib/i18n.js";
import { post, v1 } from "../lib/requests.js";
import { button, card, field, form, hint, select, submitButton, success } from "../ui/controls.js";
import { Tasks } from "../ui/task.js";

/**
 * @typedef {object} UndoReply
 * @property {number} rows_matched
 * @property {number} rows_upserted
 * @property {number} rows_deleted
 * @property {number} until_seq
 * @property {boolean} log_truncated
 */

/** Prefixes the value of a snapshot among the kinds of point. */
const SNAPSHOT = "snapshot:";

/**
 * Builds the card. `offer` lists the snapshots that an undo may go back to.
 * @param {NamespacePage} page
 */
export function undoCard({ namespace, panel }) {
  const tasks = new Tasks(panel);
  const key = h("input", { autocapitalize: "off" });
  const time = h("input", { type: "datetime-local", step: 1 });
  const seq = h("input", { type: "number", min: 0 });
  const fields = { time: field(t("audit.time"), time), seq: field(t("versions.seq"), seq) };
  const kinds = [
    ["time", t("undo.time")],
    ["seq", t("undo.seq")],
    ["", t("undo.all")],
  ];
  const kind = select(kinds, "time", showFields);
  const snapshots = h("optgroup", { label: t("snapshots") });
  kind.append(snapshots);

  function showFields() {
    [fields.time.hidden, time.required] = [kind.value !== "time", kind.value === "time"];
    [fields.seq.hidden, seq.required] = [kind.value !== "seq", kind.value === "seq"];
    key.required = kind.value === "";
  }

  function since() {
    if (kind.value === "time") return { timestamp: new Date(time.value).toISOString() };
    if (kind.value === "seq") return { seq: seq.valueAsNumber };
    return kind.value ? { snapshot: kind.value.slice(SNAPSHOT.length) } : undefined;
  }

  /** @param {"undo.planned" | "undo.done"} message @param {UndoReply} reply */
  function summary(message, { rows_upserted, rows_deleted, log_truncated }) {
    const counts = t(message, { written: rows_upserted, deleted: rows_deleted });
    return success(counts, log_truncated && ` ${t("undo.truncated")}`);
  }

  function preview() {
    const [path, body] = [v1(namespace.name, "undo"), { since: since(), key: key.value.trim() || undefined }];
    /** @param {UndoReply} plan */
    function describe(plan) {
      if (plan.rows_matched === 0) return t("undo.nothing");
      // Writes that arrive after the preview stay.
      const request = post(path, { ...body, until: { seq: plan.until_seq } });
      const undo = () => tasks.run(t("undo"), request, (/** @type {UndoReply} */ reply) => summary("undo.done", reply));
      return [summary("undo.planned", plan), button(t("undo.confirm"), undo, { class: "danger" })];
    }
    return tasks.run(t("undo.preview"), post(path, { ...body, dry_run: true }), describe);
  }

  showFields();
  const controls = [field(t("undo.since"), kind), fields.time, fields.seq, field(t("undo.key"), key)];
  return {
    element: card(
      t("undo"),
      hint(t("undo.hint")),
      form(preview, controls, submitButton(t("undo.preview"))),
      tasks.element,
    ),
    /** @param {Checkpoint[]} list */
    offer(list) {
      const chosen = kind.value;
      const option = (/** @type {string} */ value, /** @type {string} */ name) =>
        h("option", { value, selected: value === chosen }, name);
      fill(
        snapshots,
        list.map(({ name }) => option(SNAPSHOT + name, name)),
      );
      showFields();
    },
  };
}
