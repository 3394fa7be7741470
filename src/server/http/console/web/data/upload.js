// Bulk-load requests for a file.

import { t } from "../lib/i18n.js";
import { v1 } from "../lib/requests.js";

/** Formats by file extension. */
const FORMATS = new Map([
  ...["ndjson", "jsonl", "json", "csv", "tsv", "parquet", "arrow", "feather", "npy", "fvecs"].map(
    (name) => /** @type {const} */ ([name, name]),
  ),
  ["txt", "csv"],
]);
const ENCODINGS = new Map([
  ["gz", "gzip"],
  ["zst", "zstd"],
]);
/** Bytes sent for a preview: more than the server's first batch, in any encoding. */
const PREVIEW_BYTES = 24 << 20;

/** @param {File} file */
function kindOf({ name }) {
  const extensions = name.toLowerCase().split(".").slice(1);
  const encoding = ENCODINGS.get(extensions.at(-1) ?? "");
  const format = FORMATS.get(extensions.at(encoding ? -2 : -1) ?? "");
  if (!format)
    throw new Error(
      t("import.unknownFormat", { name, known: [...FORMATS.keys()].map((known) => `.${known}`).join(", ") }),
    );
  return { format, encoding };
}

/** @param {string} namespace @param {File} file @param {Record<string, string>} options @returns {ApiRequest} */
export function loadRequest(namespace, file, options) {
  const { format, encoding } = kindOf(file);
  const params = Object.entries({ format, on_error: "skip", ...options }).filter(([, value]) => value);
  return {
    method: "POST",
    path: v1(namespace, `bulk?${new URLSearchParams(params)}`),
    file,
    headers: encoding ? { "Content-Encoding": encoding } : {},
  };
}

/** @param {string} namespace @param {File} file @param {Record<string, string>} options */
export function previewRequest(namespace, file, options) {
  // These formats keep their schema at the end.
  const needsAll = ["parquet", "arrow", "feather"].includes(kindOf(file).format);
  return loadRequest(namespace, needsAll ? file : new File([file.slice(0, PREVIEW_BYTES)], file.name), {
    ...options,
    dry_run: "true",
  });
}

/**
 * Proposes a namespace for a file.
 * @param {File} file
 */
export function proposedName({ name }) {
  const stem = name
    .split(".")[0]
    .normalize("NFD")
    .replace(/\p{Mark}/gu, "");
  return (
    stem
      .match(/[\w-]+/g)
      ?.join("-")
      .slice(0, 128) ?? "import"
  );
}
