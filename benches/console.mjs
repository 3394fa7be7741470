// Load times of the console: node benches/console.mjs URL CHROMIUM
//
// URL is that of `elacsym serve --demo`. Needs the package `playwright-core`, for example through NODE_PATH.
// Printed: milliseconds from the start of the navigation, each time with an empty browser cache.

import { createRequire } from "node:module";

const LOADS = 15;
const [url, executablePath] = process.argv.slice(2);
const { chromium } = createRequire(import.meta.url)("playwright-core");
const args = ["--disable-gpu", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];
const browser = await chromium.launch({ executablePath, args });
const loads = [];
while (loads.length < LOADS) {
  const page = await browser.newPage();
  await page.goto(url, { waitUntil: "commit" });
  loads.push(
    await page.evaluate(async () => {
      async function appearance(selector) {
        while (!document.querySelector(selector)) await new Promise(requestAnimationFrame);
        return performance.now();
      }
      const [hits, map] = await Promise.all([".hits", ".plot svg"].map(appearance));
      return { "first paint": performance.getEntriesByName("first-contentful-paint")[0].startTime, hits, map };
    }),
  );
  await page.close();
}
await browser.close();
for (const name of Object.keys(loads[0])) {
  const times = loads.map((load) => Math.round(load[name])).sort((a, b) => a - b);
  console.log(`${name}: median ${times[LOADS >> 1]}, min ${times[0]}, max ${times.at(-1)}`);
}
