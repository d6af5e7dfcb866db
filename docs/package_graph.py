"""Draws docs/images/packages.svg: the packages of the source tree and the imports between them.

`make package-graph` writes the picture, `make check` compares it. A package stands above every package that it imports. An arrow that
follows from two others is left out. The run fails if packages import each other in a circle.
"""

import sys
from collections.abc import Mapping
from graphlib import CycleError, TopologicalSorter
from html import escape
from pathlib import Path

import grimp

ROOT = Path(__file__).parent.parent
PICTURE = ROOT / "docs/images/packages.svg"
FOLDER_COLOURS = {
    "cli": "#e8e0f5",
    "lab": "#e2e2e2",
    "deploy": "#fde8cf",
    "clients": "#d9edf7",
    "allocator": "#fff3bf",
    "services": "#dff0d8",
    "contracts": "#f5dcdc",
}
PAPERS = ("mta", "tcr", "dpe", "baas", "privacy")
WIDTH = 960
ROW_GAP = 44
BOX_WIDTH, BOX_HEIGHT = 116, 40

Imports = Mapping[str, set[str]]
"""The packages that each package imports."""


def package_of(module: str) -> str | None:
    """Return the package below `edgora`; the papers' folders are drawn as one."""
    parts = module.split(".")[1:]
    if not parts:
        return None
    return "papers" if parts[0] == "allocator" and len(parts) > 1 and parts[1] in PAPERS else parts[0]


def read_imports() -> Imports:
    graph = grimp.build_graph("edgora", cache_dir=None)
    packages: dict[str, set[str]] = {}
    for module in graph.modules:
        package = package_of(module)
        if package is not None:
            imported = {package_of(name) for name in graph.find_modules_directly_imported_by(module)}
            packages.setdefault(package, set()).update(name for name in imported if name not in {None, package})
    return packages


def layers(packages: Imports) -> list[list[str]]:
    """Group the packages into layers, top first. Raises CycleError if packages import each other."""
    height: dict[str, int] = {}
    for package in TopologicalSorter(packages).static_order():
        height[package] = 1 + max((height[below] for below in packages[package]), default=-1)
    return [sorted(r for r in packages if height[r] == level) for level in range(max(height.values()), -1, -1)]


def direct_imports(packages: Imports) -> list[tuple[str, str]]:
    """Return the imports that no chain of other imports implies (the transitive reduction)."""

    def reachable(package: str) -> set[str]:
        return packages[package].union(*(reachable(name) for name in packages[package]))

    return [
        (package, imported)
        for package in sorted(packages)
        for imported in sorted(packages[package])
        if not any(imported in reachable(via) for via in packages[package])
    ]


def folder_of(package: str) -> str:
    if package == "papers":
        return "allocator"
    return next(
        f for f in FOLDER_COLOURS if any((ROOT / f / "edgora" / name).exists() for name in (package, f"{package}.py"))
    )


def draw(packages: Imports) -> str:
    rows = layers(packages)
    arrows = direct_imports(packages)
    positions: dict[str, tuple[float, int]] = {}
    for level, row in enumerate(rows):
        # Sort the row by the mean x of each package's importers, so that few arrows cross.
        importer_xs = {
            package: [positions[source][0] for source, target in arrows if target == package] for package in row
        }
        row.sort(key=lambda package: (sum(importer_xs[package]) / max(1, len(importer_xs[package])), package))
        shift = 0 if len(row) > 1 else (level % 3 - 1) * WIDTH / 8  # stagger rows of a single package
        for column, package in enumerate(row):
            positions[package] = (column + 0.5) * WIDTH / len(row) + shift, 30 + level * (BOX_HEIGHT + ROW_GAP)
    height = 60 + len(rows) * (BOX_HEIGHT + ROW_GAP)
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" font-family="sans-serif" font-size="14">',
        "<title>Packages of the source tree; arrows point to what a package imports</title>",
        (
            '<defs><marker id="tip" viewBox="0 0 8 8" refX="7" refY="4" markerWidth="7" markerHeight="7" orient="auto">'
            '<path d="M0 0 8 4 0 8z" fill="#777"/></marker></defs>'
        ),
        f'<rect width="{WIDTH}" height="{height}" fill="#fff"/>',
    ]
    for importer, imported in arrows:
        (x1, y1), (x2, y2) = positions[importer], positions[imported]
        y1, y2 = y1 + BOX_HEIGHT, y2 - 2
        bend = (y2 - y1) / 2
        parts.append(
            f'<path d="M{x1:.0f} {y1} C{x1:.0f} {y1 + bend:.0f} {x2:.0f} {y2 - bend:.0f} {x2:.0f} {y2}" '
            'fill="none" stroke="#999" marker-end="url(#tip)"/>'
        )
    for package, (x, y) in sorted(positions.items()):
        colour = FOLDER_COLOURS[folder_of(package)]
        parts.append(
            f'<rect x="{x - BOX_WIDTH / 2:.0f}" y="{y}" width="{BOX_WIDTH}" height="{BOX_HEIGHT}" rx="6" fill="{colour}" stroke="#666"/>'
            f'<text x="{x:.0f}" y="{y + 25}" text-anchor="middle">{escape(package)}</text>'
        )
    for column, (folder, colour) in enumerate(FOLDER_COLOURS.items()):
        x = 20 + column * 135
        parts.append(
            f'<rect x="{x}" y="{height - 28}" width="14" height="14" fill="{colour}" stroke="#666"/>'
            f'<text x="{x + 20}" y="{height - 16}">{folder}/</text>'
        )
    return "\n".join([*parts, "</svg>", ""])


def main(arguments: list[str]) -> int:
    try:
        svg = draw(read_imports())
    except CycleError as error:
        print(f"packages import each other in a circle: {' -> '.join(error.args[1])}", file=sys.stderr)
        return 1
    if "--check" not in arguments:
        PICTURE.write_text(svg, encoding="utf-8")
    elif not PICTURE.exists() or PICTURE.read_text(encoding="utf-8") != svg:
        print(f"{PICTURE.relative_to(ROOT)} is not what the imports say: run make package-graph", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
