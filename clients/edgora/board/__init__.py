"""The board: a web page that shows a running platform, using only the nodes' public REST APIs and event streams.

    app       the page, its static files and /board.json
    nodes     discovery of the nodes' public URLs
    faults    the routes that inject faults into nodes
    static/   the page itself: plain JavaScript modules, with no build step

The board's server never holds a visitor's key, which stays in the browser. A script can fetch all the data that the
page shows directly from a node.
"""

from edgora.board.nodes import BoardNode, BoardNodes
from edgora.board.settings import BoardSettings, board_origins

__all__ = ["BoardNode", "BoardNodes", "BoardSettings", "board_origins"]
