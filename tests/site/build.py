"""Builds the site with mdBook: build.py FOLDER

The site keeps the layout of the repository, so a relative link means the same in both. It has the pages that
`docs/SUMMARY.md` lists, where a folder stands for all its pages, and every file that a page links to. For language
models, each page is also there as Markdown, and `llms.txt` lists the Markdown files.
"""

import posixpath
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
SUMMARY = "docs/SUMMARY.md"
# mdBook takes a file of that name for its own, so the page has another.
CONTENTS = "contents.md"
ICON = "src/server/http/console/web/icon.svg"
# Browsers show these. They would download any other file, so it gets the ending `.txt`.
SHOWN_ENDINGS = (".json", ".png", ".svg")
ENTRY = re.compile(r"(?P<indent> *)(?P<dash>- )?\[(?P<title>.+)\]\((?P<target>.+)\)")
CODE_OR_LINK = re.compile(r"(?ms)^ *```.*?^ *```|`[^`]*`|\]\((?P<target>[^):#]+)(?P<anchor>#[^)]*)?\)")


def resolve(page, target):
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), target))


def title(path):
    return path.read_text().partition("\n")[0].removeprefix("# ")


def read_summary():
    """Returns the summary with paths from the root, and the text of each page by its path."""
    lines, pages = [], {}
    for line in (ROOT / SUMMARY).read_text().splitlines():
        if not (entry := ENTRY.fullmatch(line)):
            lines.append(line)
            continue
        path, children = resolve(SUMMARY, entry["target"]), []
        if (ROOT / path).is_dir():
            children = [(title(file), f"{path}/{file.name}") for file in sorted((ROOT / path).glob("*.md"))]
            children = [(name, child) for name, child in children if not child.endswith("-template.md")]
            path = f"{path}/index.md"
            items = "".join(f"- [{name}]({posixpath.basename(child)})\n" for name, child in children)
            pages[path] = f"# {entry['title']}\n\n{items}"
        else:
            pages[path] = (ROOT / path).read_text()
        lines.append(f"{entry['indent']}{entry['dash'] or ''}[{entry['title']}]({path})")
        for name, child in children:
            pages[child] = (ROOT / child).read_text()
            lines.append(f"{entry['indent']}  - [{name}]({child})")
    pages[CONTENTS] = (ROOT / SUMMARY).read_text()
    return "\n".join([*lines, "", "---", "", f"[Contents]({CONTENTS})", ""]), pages


def with_site_links(page, text, pages, files):
    """Points the links of a page to the site's names, and adds the other files that it names to `files`."""

    def replace(link):
        if not link["target"]:
            return link[0]
        path = resolve(SUMMARY if page == CONTENTS else page, link["target"])
        if path == SUMMARY:
            path = CONTENTS
        elif (ROOT / path).is_dir():
            path = f"{path}/index.md"
        elif path not in pages and (ROOT / path).is_file() and not path.startswith("../"):
            source = path
            path = path if path.endswith(SHOWN_ENDINGS) else f"{path.removesuffix('.md')}.txt"
            files[path] = source
        return f"]({posixpath.relpath(path, posixpath.dirname(page) or '.')}{link['anchor'] or ''})"

    return CODE_OR_LINK.sub(replace, text)


def first_sentence(text):
    """Returns the beginning of a page's first paragraph, without the targets of its links."""
    paragraph = " ".join(text.split("\n\n")[1].split())
    return re.sub(r"\[([^]]*)\]\([^)]*\)", r"\1", re.split(r"(?<=[.:]) ", paragraph)[0])


def llms_txt(summary, pages):
    """Lists the pages in the format of llmstxt.org, where the section `Optional` may be skipped."""
    lines = ["# Elacsym", "", f"> {first_sentence(pages['README.md'])}"]
    for line in summary.splitlines()[1:]:
        if line.startswith("# "):
            lines += ["", "## Optional" if line == "# Internals" else f"#{line}", ""]
        elif (entry := ENTRY.fullmatch(line)) and entry["dash"]:
            lines.append(f"- [{entry['title']}]({entry['target']})")
            if not (opening := first_sentence(pages[entry["target"]])).startswith(("#", "-", "|", "`")):
                lines[-1] += f": {opening}"
    return "\n".join([*lines, ""])


def write(path, data):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)


def main(site):
    # mdBook deletes whatever is there.
    if site.exists() and any(site.iterdir()):
        sys.exit(f"tests/site: expected a new or empty folder, found files in {site}")
    summary, pages = read_summary()
    manual = {path.relative_to(ROOT).as_posix() for path in (ROOT / "docs").rglob("*.md")} - {SUMMARY}
    if unlisted := sorted(path for path in manual - pages.keys() if not path.endswith("-template.md")):
        sys.exit(f"tests/site: {SUMMARY} does not list {', '.join(unlisted)}")
    with tempfile.TemporaryDirectory() as scratch:
        book, files = Path(scratch), {}
        write(book / "src/SUMMARY.md", summary.encode())
        site_pages = {page: with_site_links(page, text, pages, files).encode() for page, text in pages.items()}
        for page, data in site_pages.items():
            write(book / "src" / page, data)
        for path, source in files.items():
            # Without the mark, a browser may take the text for Latin-1.
            mark = "\ufeff".encode() if path.endswith(".txt") else b""
            write(book / "src" / path, mark + (ROOT / source).read_bytes())
        write(book / "theme/favicon.svg", (ROOT / ICON).read_bytes())
        for name in ("book.toml", "site.css"):
            shutil.copy(HERE / name, book)
        result = subprocess.run(["mdbook", "build", "--dest-dir", site, book], capture_output=True, text=True)
    # mdBook only warns of text that it takes for HTML, such as `<name>`, and the browser then hides it.
    if result.returncode or "WARN" in result.stderr:
        sys.exit(result.stderr)
    for page, data in site_pages.items():
        write(site / page, data)
    write(site / "llms.txt", llms_txt(summary, pages).encode())


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve())
