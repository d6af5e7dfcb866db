"""Draws docs/images/house.svg: the packages ("rooms") of the source tree and the imports between them.

`make house` writes the picture, `make check` compares it. A room stands above every room that it imports. An arrow that
follows from two others is left out. The run fails if rooms import each other in a circle, or if a folder of Python
source has too many files or too few.
"""

import sys
from collections.abc import Mapping
from graphlib import CycleError, TopologicalSorter
from html import escape
from pathlib import Path

import grimp

ROOT = Path(__file__).parent.parent
PICTURE = ROOT / "docs/images/house.svg"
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
FEWEST_FILES, MOST_FILES = 3, 22
"""A folder has about 20 files at most: as many as one takes in at a glance. Fewer than three are not worth a folder."""
WIDTH = 960
ROW_GAP = 44
BOX_WIDTH, BOX_HEIGHT = 116, 40

Imports = Mapping[str, set[str]]
"""The rooms that each room imports."""


def room_of(module: str) -> str | None:
    """A room is a package below `edgora`; the papers' folders are drawn as one."""
    parts = module.split(".")[1:]
    if not parts or parts[0] == "compat":  # it knows every package, and none imports it
        return None
    return "papers" if parts[0] == "allocator" and len(parts) > 1 and parts[1] in PAPERS else parts[0]


def read_imports() -> Imports:
    graph = grimp.build_graph("edgora", cache_dir=None)
    rooms: dict[str, set[str]] = {}
    for module in graph.modules:
        room = room_of(module)
        if room is not None:
            imported = {room_of(name) for name in graph.find_modules_directly_imported_by(module)}
            rooms.setdefault(room, set()).update(name for name in imported if name not in {None, room})
    return rooms


def layers(rooms: Imports) -> list[list[str]]:
    """Group the rooms into layers, top first. Raises CycleError if rooms import each other."""
    height: dict[str, int] = {}
    for room in TopologicalSorter(rooms).static_order():
        height[room] = 1 + max((height[below] for below in rooms[room]), default=-1)
    return [sorted(r for r in rooms if height[r] == level) for level in range(max(height.values()), -1, -1)]


def direct_imports(rooms: Imports) -> list[tuple[str, str]]:
    """Return the imports that no chain of other imports implies (the transitive reduction)."""

    def reachable(room: str) -> set[str]:
        return rooms[room].union(*(reachable(name) for name in rooms[room]))

    return [
        (room, imported)
        for room in sorted(rooms)
        for imported in sorted(rooms[room])
        if not any(imported in reachable(via) for via in rooms[room])
    ]


def folder_of(room: str) -> str:
    if room == "papers":
        return "allocator"
    return next(
        f for f in FOLDER_COLOURS if any((ROOT / f / "edgora" / name).exists() for name in (room, f"{room}.py"))
    )


def draw(rooms: Imports) -> str:
    rows = layers(rooms)
    arrows = direct_imports(rooms)
    positions: dict[str, tuple[float, int]] = {}
    for level, row in enumerate(rows):
        # Sort the row by the mean x of each room's importers, so that few arrows cross.
        importer_xs = {room: [positions[source][0] for source, target in arrows if target == room] for room in row}
        row.sort(key=lambda room: (sum(importer_xs[room]) / max(1, len(importer_xs[room])), room))
        shift = 0 if len(row) > 1 else (level % 3 - 1) * WIDTH / 8  # stagger rows of a single room
        for column, room in enumerate(row):
            positions[room] = (column + 0.5) * WIDTH / len(row) + shift, 30 + level * (BOX_HEIGHT + ROW_GAP)
    height = 60 + len(rows) * (BOX_HEIGHT + ROW_GAP)
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" font-family="sans-serif" font-size="14">',
        "<title>Rooms of the source tree; arrows point to what a room imports</title>",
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
    for room, (x, y) in sorted(positions.items()):
        colour = FOLDER_COLOURS[folder_of(room)]
        parts.append(
            f'<rect x="{x - BOX_WIDTH / 2:.0f}" y="{y}" width="{BOX_WIDTH}" height="{BOX_HEIGHT}" rx="6" fill="{colour}" stroke="#666"/>'
            f'<text x="{x:.0f}" y="{y + 25}" text-anchor="middle">{escape(room)}</text>'
        )
    for column, (folder, colour) in enumerate(FOLDER_COLOURS.items()):
        x = 20 + column * 135
        parts.append(
            f'<rect x="{x}" y="{height - 28}" width="14" height="14" fill="{colour}" stroke="#666"/>'
            f'<text x="{x + 20}" y="{height - 16}">{folder}/</text>'
        )
    return "\n".join([*parts, "</svg>", ""])


def misfits() -> list[str]:
    """Name the packages that should be split into rooms, or be given up."""
    complaints = []
    for init in sorted(ROOT.glob("*/edgora/*/**/__init__.py")):
        entries = [path for path in init.parent.glob("[!.]*") if path.name != "__pycache__"]
        files = sum(path.is_file() for path in entries)
        if len(entries) < FEWEST_FILES or files > MOST_FILES:
            folder = init.parent.relative_to(ROOT)
            complaints.append(
                f"{folder} has {files} files; {FEWEST_FILES} to {MOST_FILES} are allowed (docs/contributing.md)"
            )
    return complaints


def main(arguments: list[str]) -> int:
    if complaints := misfits():
        print(*complaints, sep="\n", file=sys.stderr)
        return 1
    try:
        svg = draw(read_imports())
    except CycleError as error:
        print(f"rooms import each other in a circle: {' -> '.join(error.args[1])}", file=sys.stderr)
        return 1
    if "--check" not in arguments:
        PICTURE.write_text(svg, encoding="utf-8")
    elif not PICTURE.exists() or PICTURE.read_text(encoding="utf-8") != svg:
        print(f"{PICTURE.relative_to(ROOT)} is not what the imports say: run make house", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
