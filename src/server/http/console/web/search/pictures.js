// Pictures of hits. Those on other hosts wait for consent: loading one tells the host what the user looks at.

import { h } from "../lib/dom.js";
import { t } from "../lib/i18n.js";
import { fields } from "../lib/json.js";
import { button } from "../ui/controls.js";

const HOST = "elacsym.pictures.";

/**
 * Finds the first attribute that is the address of a picture.
 * @param {Row} row
 */
export function pictureOf(row) {
  for (const [name, value] of fields(row)) {
    const address = Array.isArray(value) ? value[0] : value;
    if (typeof address !== "string" || !/^(https?:\/\/|data:image\/)/i.test(address) || !URL.canParse(address))
      continue;
    const url = new URL(address);
    const isPicture =
      !url.host ||
      /\.(png|jpe?g|gif|webp|avif|svg)$/i.test(url.pathname) ||
      /image|img|photo|picture|thumb|poster|avatar/i.test(name);
    if (isPicture) return { name, url, isAllowed: !url.host || sessionStorage.getItem(HOST + url.host) !== null };
  }
  return null;
}

/** @param {Row} row */
export function picture(row) {
  const found = pictureOf(row);
  if (!found?.isAllowed) return null;
  const image = h("img", { loading: "lazy", alt: "", src: found.url.href });
  image.onerror = () => image.remove();
  return image;
}

/**
 * Offers to load the pictures that wait for consent.
 * @param {Row[]} rows @param {() => void} onAllow
 */
export function pictureConsent(rows, onAllow) {
  const hosts = [
    ...new Set(rows.map(pictureOf).flatMap((found) => (found && !found.isAllowed ? [found.url.host] : []))),
  ];
  const allow = () => {
    for (const host of hosts) sessionStorage.setItem(HOST + host, "");
    onAllow();
  };
  return hosts.length > 0 && button(t("hits.pictures", { hosts: hosts.join(", ") }), allow);
}
