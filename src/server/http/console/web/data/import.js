// The dialog that imports a file: options, preview, progress and result.

import { ApiError, isReadOnly, send } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { bytes, t } from "../lib/i18n.js";
import { href, navigate } from "../lib/route.js";
import { typingPause } from "../lib/timers.js";
import { button, checkbox, disclosure, field, hint, select, success } from "../ui/controls.js";
import { openDialog } from "../ui/dialog.js";
import { listNamespaces, nameInput } from "../ui/namespaces.js";
import { Outlet, problem } from "../ui/outlet.js";
import { requestPanel } from "../ui/request-panel.js";
import { previewTables, remarks } from "./preview.js";
import { loadRequest, previewRequest, proposedName } from "./upload.js";

/** Imports a file that is dropped anywhere on the page. */
export function acceptDrops() {
  addEventListener("dragover", (event) => event.dataTransfer?.types.includes("Files") && event.preventDefault());
  addEventListener("drop", (event) => {
    const [file, another] = event.dataTransfer?.files ?? [];
    if (!file) return;
    event.preventDefault();
    if (isReadOnly || another)
      openDialog(t("import"), () => problem(t(isReadOnly ? "readOnly.explanation" : "import.oneFile")));
    else importFile(file);
  });
}

/** @param {File} file */
export function importFile(file) {
  openDialog(t("import.title", { name: file.name, size: bytes(file.size) }), ({ closed, guard }) => {
    const outlet = new Outlet(closed);
    const panel = requestPanel();
    const name = nameInput(proposedName(file));
    /** @type {Record<string, string>} */
    const options = {};
    /** @type {Map<string, JsonObject>} */
    const declared = new Map();
    const reset = button(t("import.reset"), () => {
      declared.clear();
      setOption("schema", "");
    });
    const settings = h("fieldset", { class: "stack" }, optionFields(name, setOption), reset);

    /** @param {string} option @param {string} value */
    async function setOption(option, value) {
      options[option] = value;
      reset.hidden = declared.size === 0;
      const focused = document.activeElement?.id ?? "";
      await outlet.load(preview);
      document.getElementById(focused)?.focus();
    }

    /** @param {string} attribute @param {JsonObject} config */
    function declare(attribute, config) {
      setOption("schema", JSON.stringify(Object.fromEntries(declared.set(attribute, config))));
    }

    /** @param {AbortSignal} signal */
    async function preview(signal) {
      await typingPause(signal);
      if (!name.checkValidity()) throw new Error(t("namespaces.format"));
      /** @type {LoadPreview} */
      const reply = await send(panel.show(t("import.preview"), previewRequest(name.value, file, options)), signal);
      if (reply.rows.length + reply.errors.length === 0) return problem(t("import.empty"));
      const exists = (await listNamespaces(name.value, 1, signal))[0] === name.value;
      return [
        reply.rows.length > 0 ? previewTables(reply, declare) : problem(t("import.empty")),
        remarks(reply),
        exists && h("p", { class: "notice bad" }, t("import.exists", { name: name.value })),
        button(t("import.start"), start, { class: "primary" }),
      ];
    }

    function start() {
      // The preview on display must be that of the current options.
      if (outlet.element.ariaBusy === "true") return;
      const request = panel.show(t("import.start"), loadRequest(name.value, file, options));
      const address = href("search", { ns: name.value });
      const link = h(
        "a",
        { href: address, onclick: () => navigate(address) },
        t("import.search", { name: name.value }),
      );
      upload(outlet, request, link, (sending) => {
        settings.disabled = true;
        return guard(sending).finally(() => {
          settings.disabled = false;
        });
      });
    }

    name.oninput = () => outlet.load(preview);
    fill(outlet.element, hint(t("import.reading")));
    setOption("schema", "");
    return [settings, outlet.element, panel.element];
  });
}

/**
 * @param {Outlet} outlet @param {ApiRequest} request @param {HTMLElement} link
 * @param {(sending: Promise<LoadReport>) => Promise<LoadReport>} guard
 */
async function upload(outlet, request, link, guard) {
  // With the same key, a retry skips the batches that are committed.
  const headers = { ...request.headers, "Idempotency-Key": crypto.getRandomValues(new Uint32Array(4)).join("-") };
  await outlet.load(async (signal) => {
    const progress = h("progress", { value: 0 });
    fill(outlet.element, field(t("import.progress"), progress), hint(t("import.cancel")));
    /** @param {number} share */
    const onProgress = (share) => progress.setAttribute("value", String(share));
    const report = await guard(send({ ...request, headers }, signal, onProgress)).catch((error) => {
      const count = error instanceof ApiError ? Number(error.details.rows_upserted) : 0;
      throw count > 0 ? new Error(t("import.partial", { count, reason: error.message })) : error;
    });
    return [
      success(t("import.done", { count: report.rows_upserted + report.rows_repeated })),
      report.rows_replaced > 0 && hint(t("import.replaced", { count: report.rows_replaced })),
      report.rows_failed > 0 && problem(t("import.failed", { count: report.rows_failed })),
      remarks(report),
      link,
    ];
  });
  link.focus();
}

/** @param {HTMLInputElement} name @param {(option: string, value: string) => void} setOption */
function optionFields(name, setOption) {
  /** @param {string} option @param {string} placeholder */
  function text(option, placeholder) {
    const input = h("input", { placeholder });
    input.oninput = () => setOption(option, input.value);
    return input;
  }
  /** @param {string} option @param {(string | string[])[]} values */
  const choice = (option, values) =>
    select([["", t("import.automatic")], ...values], "", (value) => setOption(option, value));
  const more = [
    field(t("import.encoding"), text("encoding", "utf-8")),
    field(
      t("import.decimal"),
      choice("decimal", [
        [".", "1.5"],
        [",", "1,5"],
      ]),
    ),
    field(
      t("import.dates"),
      choice("dates", [
        ["dmy", t("import.dayFirst")],
        ["mdy", t("import.monthFirst")],
      ]),
    ),
    field(t("import.metric"), choice("distance_metric", ["cosine_distance", "euclidean_squared", "dot_product"])),
  ];
  return [
    h(
      "div",
      { class: "row" },
      field(t("namespace"), name),
      field(t("import.id"), text("id", "id")),
      checkbox(t("import.number"), false, (isOn) => setOption("number_rows", isOn ? "true" : "")),
    ),
    disclosure(t("import.more"), () => h("div", { class: "row" }, more)),
  ];
}
