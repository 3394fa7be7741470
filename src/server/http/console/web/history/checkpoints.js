// What snapshots and backups share: their table, and the dialog that restores one.

import { h } from "../lib/dom.js";
import { dateTime, number, t } from "../lib/i18n.js";
import { post } from "../lib/requests.js";
import { button, field, form, hint, submitButton, success, table } from "../ui/controls.js";
import { openDialog } from "../ui/dialog.js";
import { nameInput, namespaceLink } from "../ui/namespaces.js";
import { requestPanel } from "../ui/request-panel.js";
import { Tasks } from "../ui/task.js";

/**
 * Builds the table of snapshots or backups, the newest first.
 * @param {string} label @param {Checkpoint[]} checkpoints @param {(checkpoint: Checkpoint) => Child} actions
 */
export function checkpointTable(label, checkpoints, actions) {
  if (checkpoints.length === 0) return hint(t("history.none"));
  const rows = checkpoints
    .toReversed()
    .map((checkpoint) => [
      checkpoint.name,
      dateTime(checkpoint.created_at),
      number(checkpoint.rows),
      h("div", { class: "actions" }, actions(checkpoint)),
    ]);
  return table(label, [t("data.name"), t("history.created"), t("data.documents"), t("hits.actions")], rows);
}

/**
 * Opens the dialog that restores a snapshot or backup, in place or under a new name.
 * @param {Namespace} namespace @param {string} name @param {string} path
 */
export function openRestore(namespace, name, path) {
  openDialog(t("restore.title", { name }), ({ guard }) => {
    const panel = requestPanel();
    const tasks = new Tasks(panel);
    const target = nameInput(`${namespace.name}.${name}`.slice(0, 128));
    /** @param {{rows: number}} reply */
    const restored = ({ rows }) => t("restore.done", { count: rows });

    function restoreAsNew() {
      const ns = target.value;
      /** @param {{rows: number}} reply */
      const describe = (reply) => success(restored(reply), " ", namespaceLink("history", ns));
      return guard(tasks.run(t("restore"), post(path, { target: ns }), describe));
    }

    function restoreInPlace() {
      const question = t("restore.confirm", { namespace: namespace.name, name });
      return guard(tasks.run(t("restore"), post(path, {}), restored, question));
    }

    return [
      form(restoreAsNew, field(t("restore.target"), target), submitButton(t("restore.asNew"))),
      button(t("restore.inPlace", { namespace: namespace.name }), restoreInPlace, { class: "danger" }),
      tasks.element,
      panel.element,
    ];
  });
}
