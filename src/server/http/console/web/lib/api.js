// The connection to the server: API key, transport and errors.

import { t } from "./i18n.js";
import { isObject, LONG_INTEGER, parse, stringify } from "./json.js";
import { get, isWrite, rowsOf } from "./requests.js";

/** The server's address, including the path prefix of a proxy. */
export const baseUrl = new URL("../..", import.meta.url).href.slice(0, -1);
export const isReadOnly = document.documentElement.dataset.mode === "read_only";

const KEY = "elacsym.key";
const OPERATION_POLL_MS = 1_000;

/** Whether any response has held an integer that a plain number may round. */
export let hasLongIntegers = false;

export function apiKey() {
  return sessionStorage.getItem(KEY) ?? "";
}

/**
 * Keeps a key for this tab.
 * @param {string} key
 */
export function setApiKey(key) {
  sessionStorage.setItem(KEY, key);
}

/** An error response, or a lost connection (status 0). */
export class ApiError extends Error {
  /** @param {number} status @param {string} message @param {Json} [details] */
  constructor(status, message, details) {
    super(message);
    this.status = status;
    this.details = isObject(details) ? details : {};
  }
}

/** @param {unknown} error @param {number} status */
export function hasStatus(error, status) {
  return error instanceof ApiError && error.status === status;
}

/**
 * Sends a request and returns any response. Uses `XMLHttpRequest`, as `fetch` reports no upload progress.
 * @param {ApiRequest} request @param {AbortSignal} [signal] @param {(share: number) => void} [onProgress]
 * @returns {Promise<{status: number, text: string, json: Json | undefined, location: string | null}>}
 */
export async function exchange(request, signal, onProgress) {
  if (isReadOnly && isWrite(request)) throw new Error(t("readOnly.explanation"));
  signal?.throwIfAborted();
  const http = new XMLHttpRequest();
  http.open(request.method, baseUrl + request.path);
  if (apiKey()) http.setRequestHeader("Authorization", `Bearer ${apiKey()}`);
  if (request.body) http.setRequestHeader("Content-Type", "application/json");
  for (const [name, value] of Object.entries(request.headers ?? {})) http.setRequestHeader(name, value);
  if (onProgress) http.upload.onprogress = (event) => onProgress(event.loaded / (event.total || 1));
  const abort = () => http.abort();
  signal?.addEventListener("abort", abort);
  await new Promise((resolve) => {
    http.onloadend = resolve;
    http.send(request.body ? stringify(request.body) : request.file);
  });
  signal?.removeEventListener("abort", abort);
  if (signal?.reason?.name !== "TimeoutError") signal?.throwIfAborted();
  const { status, responseText: text } = http;
  if (status === 0)
    throw new ApiError(0, t(isWrite(request) ? "error.outcomeUnknown" : "error.unreachable", { baseUrl }));
  hasLongIntegers ||= request.path.endsWith("/query") && LONG_INTEGER.test(text);
  const json = http.getResponseHeader("Content-Type")?.includes("json") ? parse(text) : undefined;
  return { status, text, json, location: http.getResponseHeader("Location") };
}

/**
 * Sends a request and returns the body of a successful response.
 * @template Reply
 * @param {ApiRequest} request @param {AbortSignal} [signal] @param {(share: number) => void} [onProgress]
 * @returns {Promise<Reply>}
 */
export async function send(request, signal, onProgress) {
  return /** @type {Reply} */ (bodyOf(await exchange(request, signal, onProgress)));
}

/**
 * Like `send`, and waits for the end of a long operation.
 * @template Reply
 * @param {ApiRequest} request
 * @returns {Promise<Reply>}
 */
export async function sendAndWait(request) {
  const response = await exchange(request);
  if (response.status !== 202 || !response.location) return /** @type {Reply} */ (bodyOf(response));
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, OPERATION_POLL_MS));
    /** @type {{result?: {success: Reply, error?: {status_code: number, detail: {error: string}}}}} */
    const { result } = await send(get(response.location));
    if (result?.error) throw new ApiError(result.error.status_code, result.error.detail.error);
    if (result) return result.success;
  }
}

/** @param {{status: number, text: string, json: Json | undefined}} response */
function bodyOf({ status, text, json }) {
  if (status < 300) return json ?? text;
  if (isObject(json) && json.error) throw new ApiError(status, String(json.error), json.details);
  throw new ApiError(status, t("error.status", { status }));
}

/**
 * Sends a query and returns its rows.
 * @param {ApiRequest} request @param {AbortSignal} [signal]
 */
export async function fetchRows(request, signal) {
  return rowsOf(await send(request, signal));
}

/**
 * Reads `/health`, which describes a failing store under status 503.
 * @param {AbortSignal} signal
 */
export async function fetchHealth(signal) {
  const { status, json } = await exchange({ method: "GET", path: "/health" }, signal);
  if (!isObject(json) || !json.store) throw new ApiError(status, t("error.status", { status }));
  return /** @type {Health} */ (/** @type {unknown} */ (json));
}
