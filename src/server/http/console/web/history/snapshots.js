// The card that takes, compares, restores and deletes snapshots.

import { isReadOnly, send } from "../lib/api.js";
import { t } from "../lib/i18n.js";
import { get, post, remove, v1 } from "../lib/requests.js";
import { button, card, field, form, hint, submitButton } from "../ui/controls.js";
import { openDialog } from "../ui/dialog.js";
import { nameInput } from "../ui/namespaces.js";
import { Outlet } from "../ui/outlet.js";
import { requestPanel } from "../ui/request-panel.js";
import { Tasks } from "../ui/task.js";
import { checkpointTable, openRestore } from "./checkpoints.js";
import { differences } from "./differences.js";

/** @param {NamespacePage} page @param {(snapshots: Checkpoint[]) => void} onList */
export function snapshotsCard({ namespace, panel, signal }, onList) {
  const path = v1(namespace.name, "snapshots");
  const list = new Outlet(signal);
  /** @type {Tasks} */
  const tasks = new Tasks(panel, load);
  const name = nameInput();

  function load() {
    return list.load(async (signal) => {
      /** @type {{snapshots: Checkpoint[]}} */
      const { snapshots } = await send(panel.add(t("snapshots"), get(path)), signal);
      onList(snapshots);
      return checkpointTable(t("snapshots"), snapshots, actions);
    });
  }

  /** @param {Checkpoint} snapshot */
  function actions({ name }) {
    const own = `${path}/${encodeURIComponent(name)}`;
    const question = t(name === "merge-base" ? "snapshots.confirmBase" : "snapshots.confirm", { name });
    const deleteIt = () => tasks.run(t("snapshots.delete"), remove(own), () => t("data.deleted", { name }), question);
    return [
      button(t("differences"), () => openDifferences(namespace, name)),
      !isReadOnly && [
        button(t("restore"), () => openRestore(namespace, name, `${own}/restore`)),
        button(t("document.delete"), deleteIt, { class: "danger" }),
      ],
    ];
  }

  const take = () => tasks.run(t("snapshots.take"), post(path, { name: name.value }), () => t("data.created"));
  load();
  return card(
    t("snapshots"),
    hint(t("snapshots.hint")),
    list.element,
    !isReadOnly && form(take, field(t("data.name"), name), submitButton(t("snapshots.take"))),
    tasks.element,
  );
}

/** @param {Namespace} namespace @param {string} snapshot */
function openDifferences(namespace, snapshot) {
  openDialog(t("differences.title", { name: snapshot }), ({ closed }) => {
    const panel = requestPanel();
    return [differences({ namespace, panel, signal: closed }, snapshot), panel.element];
  });
}
