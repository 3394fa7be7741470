//! The console's files, embedded at compile time.

/// The page of `/console` and `/docs`; `{mode}` stands for `server.console`.
pub(super) const INDEX_HTML: &str = include_str!("web/index.html");

macro_rules! embed {
    ($($path:literal,)*) => { &[$(($path, include_str!(concat!("web/", $path)))),*] };
}

/// Paths below `/console/` and their contents.
pub(super) const FILES: &[(&str, &str)] = embed![
    "app.js",
    "data/import.js",
    "data/page.js",
    "data/preview.js",
    "data/upload.js",
    "health/metrics.js",
    "health/page.js",
    "health/storage.js",
    "health/tiles.js",
    "icon.svg",
    "lib/api.js",
    "lib/dom.js",
    "lib/i18n.js",
    "lib/json.js",
    "lib/requests.js",
    "lib/route.js",
    "lib/schema.js",
    "lib/snippets.js",
    "lib/timers.js",
    "locales/en.js",
    "map/colours.js",
    "map/layout.js",
    "map/page.js",
    "map/plot.js",
    "map/sample.js",
    "map/view.js",
    "reference/page.js",
    "reference/schema.js",
    "reference/try.js",
    "search/excerpt.js",
    "search/explain.js",
    "search/facets.js",
    "search/hits.js",
    "search/page.js",
    "search/pictures.js",
    "search/query.js",
    "search/state.js",
    "styles/base.css",
    "styles/charts.css",
    "styles/layout.css",
    "styles/search.css",
    "ui/controls.js",
    "ui/dialog.js",
    "ui/document.js",
    "ui/header.js",
    "ui/namespaces.js",
    "ui/outlet.js",
    "ui/request-panel.js",
];
