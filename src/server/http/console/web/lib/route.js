// Addresses of pages: `#/page?parameters`. The fragment never reaches the server or its logs.

/** @typedef {Record<string, string | undefined>} Params */

export function currentRoute() {
  const [, name, params] = /^#\/(\w*)(.*)/.exec(location.hash) ?? [];
  const home = location.pathname.endsWith("/docs") ? "reference" : "search";
  return { name: name || home, params: new URLSearchParams(params) };
}

/**
 * Builds the address of a page, without empty parameters.
 * @param {string} name @param {Params} params
 */
export function href(name, params = {}) {
  const set = Object.entries(params).flatMap(([key, value]) => (value ? [[key, value]] : []));
  return `#/${name}?${new URLSearchParams(set)}`;
}

/**
 * Opens a page, or renders the current one again.
 * @param {string} address
 */
export function navigate(address = location.hash) {
  if (address === location.hash) dispatchEvent(new HashChangeEvent("hashchange"));
  else location.hash = address;
}
