"""The check of links finds planted faults."""

import tempfile
import unittest
from pathlib import Path

from links import check

GOOD = ["a.html", "#top", "b/c.html#part", "https://example.com/absent"]
BAD = ["absent.html", "#part", "b/c.html#top", "b/", "../outside.html"]


class Links(unittest.TestCase):
    def test_missing_files_and_anchors_are_reported(self):
        with tempfile.TemporaryDirectory() as scratch:
            site = Path(scratch).resolve() / "site"
            (site / "b").mkdir(parents=True)
            (site.parent / "outside.html").touch()
            (site / "b/c.html").write_text('<h2 id="part">')
            (site / "a.html").write_text('<h1 id="top">' + "".join(f'<a href="{link}">' for link in GOOD + BAD))
            self.assertEqual(check(site)[1], [f"a.html: broken link `{link}`" for link in BAD])

    def test_missing_page_of_llms_txt_is_reported(self):
        with tempfile.TemporaryDirectory() as scratch:
            site = Path(scratch).resolve()
            (site / "a.md").touch()
            (site / "llms.txt").write_text("- [A](a.md): Text.\n- [B](b.md)\n")
            self.assertEqual(check(site), (2, ["llms.txt: broken link `b.md`"]))
