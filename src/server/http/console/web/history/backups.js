// The card that takes, verifies, restores and deletes backups.

import { isReadOnly, send } from "../lib/api.js";
import { bytes, t } from "../lib/i18n.js";
import { get, post, remove, v1 } from "../lib/requests.js";
import { button, card, field, form, hint, submitButton } from "../ui/controls.js";
import { nameInput } from "../ui/namespaces.js";
import { Outlet, problem } from "../ui/outlet.js";
import { Tasks } from "../ui/task.js";
import { checkpointTable, openRestore } from "./checkpoints.js";

/** @param {NamespacePage} page */
export function backupsCard({ namespace, panel, signal }) {
  const path = v1(namespace.name, "backups");
  const list = new Outlet(signal);
  /** @type {Tasks} */
  const tasks = new Tasks(panel, load);
  const name = nameInput();

  function load() {
    return list.load(async (signal) => {
      /** @type {{backups: Checkpoint[], unreadable?: string[]}} */
      const { backups, unreadable = [] } = await send(panel.add(t("backups"), get(path)), signal);
      return [
        checkpointTable(t("backups"), backups, actions),
        unreadable.map((name) => problem(t("backups.unreadable", { name }))),
      ];
    });
  }

  /** @param {Checkpoint} backup */
  function actions({ name }) {
    const own = `${path}/${encodeURIComponent(name)}`;
    const verify = () => tasks.run(t("backups.verify"), get(`${own}/verify`), () => t("backups.verified", { name }));
    const question = t("backups.confirm", { name });
    const deleteIt = () => tasks.run(t("backups.delete"), remove(own), () => t("data.deleted", { name }), question);
    return [
      button(t("backups.verify"), verify),
      !isReadOnly && [
        button(t("restore"), () => openRestore(namespace, name, `${own}/restore`)),
        button(t("document.delete"), deleteIt, { class: "danger" }),
      ],
    ];
  }

  /** @param {{rows: number, copied_bytes: number}} reply */
  const taken = ({ rows, copied_bytes }) => t("backups.taken", { count: rows, size: bytes(copied_bytes) });
  const take = () => tasks.run(t("backups.take"), post(path, { name: name.value }), taken);
  load();
  return card(
    t("backups"),
    hint(t("backups.hint")),
    list.element,
    !isReadOnly && form(take, field(t("data.name"), name), submitButton(t("backups.take"))),
    tasks.element,
  );
}
