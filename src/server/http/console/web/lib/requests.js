// Builders of API requests.

/** @param {string} path @returns {ApiRequest} */
export function get(path) {
  return { method: "GET", path };
}

/** @param {string} path @param {JsonObject} [body] @returns {ApiRequest} */
export function post(path, body) {
  return { method: "POST", path, body };
}

/** @param {string} path @param {JsonObject} body @returns {ApiRequest} */
export function put(path, body) {
  return { method: "PUT", path, body };
}

/** @param {string} path @returns {ApiRequest} */
export function remove(path) {
  return { method: "DELETE", path };
}

/** @param {string} namespace @param {string} rest */
export function v1(namespace, rest) {
  return `/v1/namespaces/${encodeURIComponent(namespace)}/${rest}`;
}

/** @param {string} namespace */
export function v2(namespace) {
  return `/v2/namespaces/${encodeURIComponent(namespace)}`;
}

/** @param {Namespace} namespace @param {JsonObject} body */
export function query(namespace, body) {
  return post(`${v2(namespace.name)}/query`, body);
}

/** @param {Namespace} namespace @param {Id} id */
export function lookUp(namespace, id) {
  return query(namespace, { rank_by: ["id", "asc"], filters: ["id", "Eq", id], limit: 1, include_attributes: true });
}

/**
 * Collects the rows of a query or multi-query.
 * @param {QueryReply} reply
 */
export function rowsOf(reply) {
  return (reply.results ?? [reply]).flatMap((result) => result.rows ?? []);
}

/**
 * Tells whether a request changes data or evicts a cache.
 * @param {ApiRequest} request
 */
export function isWrite({ method, path }) {
  const action = path.split("?")[0].replace(/^(\/v\d)?\/(namespaces\/[^/]*\/?)?/, "");
  if (method === "GET") return action === "_debug/purge_cache";
  return !/^(query([/-]estimate|-explain)?|explain_query|hybrid-query|_debug\/recall)$/.test(action);
}
