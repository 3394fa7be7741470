"""Checks that every link of a built site leads to one of its files and anchors: links.py FOLDER

Links to other hosts are not followed.
"""

import re
import sys
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit


class Page(HTMLParser):
    def __init__(self, text):
        super().__init__()
        self.anchors, self.links = set(), []
        self.feed(text)

    def handle_starttag(self, tag, attributes):
        for name, value in attributes:
            if name == "id":
                self.anchors.add(value)
            elif name in ("href", "src") and tag != "base":
                self.links.append(value)


def check(site):
    """Returns the number of links within the site, and the broken ones."""
    pages = {path: Page(path.read_text()) for path in sorted(site.rglob("*.html"))}
    count, broken = 0, []
    for path, page in pages.items():
        for link in page.links:
            parts = urlsplit(link)
            if parts.scheme or parts.netloc:
                continue
            count += 1
            target = (path.parent / unquote(parts.path)).resolve() if parts.path else path
            anchors = pages[target].anchors if target in pages else ()
            has_anchor = not parts.fragment or unquote(parts.fragment) in anchors
            if not (target.is_relative_to(site) and target.is_file() and has_anchor):
                broken.append(f"{path.relative_to(site)}: broken link `{link}`")
    for index in site.glob("llms.txt"):
        links = re.findall(r"(?m)^- \[.*?\]\((.*?)\)", index.read_text())
        count += len(links)
        broken += [f"{index.name}: broken link `{link}`" for link in links if not (site / link).is_file()]
    return count, broken


if __name__ == "__main__":
    count, broken = check(Path(sys.argv[1]).resolve())
    print(*broken, f"tests/site: {count} links, {len(broken)} broken", sep="\n")
    sys.exit(1 if broken or not count else 0)
