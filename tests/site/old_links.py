"""Checks that each page and section of an earlier manual still exists, so that links from outside keep working.

A section that was renamed or moved leaves `<a id="old-name"></a>` beside its new heading, or beside a link to it.
"""

import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# Commits from which the site was built.
PUBLISHED = ("4ffdde9c", "e075bfe8")
# A replaced decision keeps only its title, and a link to its successor.
WITHOUT_SECTIONS = "docs/decisions/"
CODE_BLOCK = re.compile(r"(?ms)^ *```.*?^ *```")
HEADING = re.compile(r"(?m)^#+ (.*)$")
EXPLICIT_ANCHOR = re.compile(r'<a id="([^"]+)">')


def anchors(text):
    """Returns the anchors that GitHub gives a page, without that of its title."""
    prose = CODE_BLOCK.sub("", text)
    found = []
    for heading in HEADING.findall(prose):
        anchor = slug = re.sub(r"[^\w -]", "", heading.strip().lower()).replace(" ", "-")
        n_repeats = 0
        while anchor in found:
            n_repeats += 1
            anchor = f"{slug}-{n_repeats}"
        found.append(anchor)
    return {*found[1:], *EXPLICIT_ANCHOR.findall(prose)}


def lost_links(old_pages, read_page):
    """Lists the pages and anchors of `old_pages` that are gone. `read_page` returns today's text, or None."""
    for page, old_text in old_pages.items():
        if (text := read_page(page)) is None:
            yield page
        elif not page.startswith(WITHOUT_SECTIONS):
            yield from (f"{page}#{anchor}" for anchor in anchors(old_text) - anchors(text))


def git(*arguments):
    return subprocess.run(["git", "-C", ROOT, *arguments], capture_output=True, text=True, check=True).stdout


def pages_at(commit):
    paths = git("ls-tree", "-r", "--name-only", commit, "README.md", "docs").splitlines()
    return {path: git("show", f"{commit}:{path}") for path in paths if path.endswith(".md")}


def current_page(page):
    return (ROOT / page).read_text() if (ROOT / page).exists() else None


if __name__ == "__main__":
    lost = sorted({link for commit in PUBLISHED for link in lost_links(pages_at(commit), current_page)})
    print(*(f"old link leads nowhere: {link}" for link in lost), f"tests/site: {len(lost)} old links broken", sep="\n")
    sys.exit(1 if lost else 0)
