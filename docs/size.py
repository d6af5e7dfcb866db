"""Counts the handwritten words, as `wc -w` does, and fails if the manual is too long.

The manual is what one reads in an evening. The total adds what one looks up, and the folders' READMEs. It leaves out
what a program writes, and the changelog. `python docs/size.py --pages` lists each page.
"""

import re
import sys
from pathlib import Path

ROOT = Path(__file__).parent.parent
MOST_WORDS = 46_000
LOOKED_UP = {"reference", "benchmarks.md", "protocol", "protocol.md", "reproductions.md"}
GENERATED_PAGE = "<!-- made by docs/reference.py -->"
MEASURED_TABLE = re.compile(r"<!-- \w+: edgora .+?<!-- end -->", re.DOTALL)


def handwritten_words(page: Path) -> int:
    text = page.read_text(encoding="utf-8")
    if text.startswith(GENERATED_PAGE) or page.name == "reproductions.md":
        return 0
    return len(MEASURED_TABLE.sub("", text).split())


def main() -> int:
    docs = sorted((ROOT / "docs").rglob("*.md"))
    manual = [ROOT / "README.md", *(page for page in docs if page.relative_to(ROOT / "docs").parts[0] not in LOOKED_UP)]
    others = [*ROOT.glob("*.md"), *ROOT.glob("[!.]*/README.md"), *ROOT.glob("clients/edgora/*/README.md")]
    counts = {page: handwritten_words(page) for page in (*docs, *others) if page.name != "CHANGELOG.md"}
    if "--pages" in sys.argv:
        print("\n".join(f"{count:7,} {page.relative_to(ROOT)}" for page, count in counts.items() if count))
    words, in_all = sum(counts[page] for page in manual), sum(counts.values())
    print(f"the manual has {len(manual)} pages and {words:,} words (at most {MOST_WORDS:,})")
    print(f"all handwritten pages have {in_all:,} words")
    return words > MOST_WORDS


if __name__ == "__main__":
    sys.exit(main())
