"""Counts the pages and words of the manual, as `wc -w` does, and fails if it is too long to read in an evening."""

import sys
from pathlib import Path

DOCS = Path(__file__).parent
MOST_PAGES, MOST_WORDS = 30, 48_000
LOOKED_UP = {"reference", "benchmarks.md", "protocol", "protocol.md", "reproductions.md"}


def main() -> int:
    pages = [
        DOCS.parent / "README.md",
        *(page for page in DOCS.rglob("*.md") if page.relative_to(DOCS).parts[0] not in LOOKED_UP),
    ]
    words = sum(len(page.read_text(encoding="utf-8").split()) for page in pages)
    print(f"the manual has {len(pages)} pages (at most {MOST_PAGES}) and {words:,} words (at most {MOST_WORDS:,})")
    return len(pages) > MOST_PAGES or words > MOST_WORDS


if __name__ == "__main__":
    sys.exit(main())
