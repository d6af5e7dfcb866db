"""The names by which the terminal calls devices. The board's `links.js` gives the same ones."""

_COLOURS = """Amber Aqua Azure Beige Black Blue Brass Brown Coral Cream Cyan Gold Green Grey Indigo Ivory
Jade Khaki Lemon Lilac Lime Mint Navy Olive Peach Pink Plum Red Rust Silver Teal White"""
_ANIMALS = """Ant Bat Bear Bee Boar Cat Crab Crow Deer Dove Duck Eel Elk Fox Frog Goat
Hare Hawk Ibis Lark Lion Lynx Mole Moth Newt Orca Owl Puma Seal Swan Wolf Yak"""


def nickname(address: str) -> str:
    """Return a name such as "Mint Bat 62" for an address in hex."""
    number = int(address[2:6], 16)
    return f"{_COLOURS.split()[number % 32]} {_ANIMALS.split()[(number >> 5) % 32]} {number >> 10}"
