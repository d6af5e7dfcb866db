"""What a script's top-level code sets in a library holds on the server, or a warning names it."""

import html.entities
from unittest import mock

import matplotlib as mpl
import pandas as pd
import pytest
import sklearn

from api.test_environments import edge, platform, science  # noqa: F401 - fixtures
from edgora import Refused
from edgora.client.functions.calls import Function
from support.runtimes.science import MARKS
from unit.client.functions.native import call
from unit.client.functions.test_same_results import script  # noqa: F401 - a fixture

# ruff: noqa: F811 - the fixtures

pytestmark = MARKS
SCIENCE = """
import matplotlib.pyplot as plt, pandas as pd, sklearn
from matplotlib import rcParams
from pandas import options
plt.style.use("ggplot")
plt.rcParams["figure.figsize"] = 10, 3
rcParams.update({"figure.dpi": 50})
plt.rc("lines", linewidth=7)
pd.set_option("display.precision", 2)
options.display.max_rows = 4
sklearn.set_config(assume_finite=True)
def draw():
    rcParams["lines.marker"] = "x"
    (line,) = plt.Figure().subplots().plot([1])
    return line.figure.bbox.size.tolist(), line.get_color(), line.get_linewidth(), line.get_marker()
def show():
    table = pd.Series(range(99)) / 7
    return str(table), options.display.max_rows, sklearn.get_config(), table.plot().lines[0].get_linewidth()
"""


@pytest.mark.filterwarnings("error:.*inside the function")
def test_the_settings_of_science_hold(edge, script):
    with mpl.rc_context(), sklearn.config_context(), pd.option_context("display.precision", 6, "display.max_rows", 60):
        user = script(SCIENCE)
        assert (edge.call(user.draw), edge.call(user.show)) == (user.draw(), user.show())
        user.plt.close()


@pytest.mark.parametrize(
    "setting",
    [
        "html.entities.html5['pi;'] = 'pie'",
        "from html.entities import html5 as table; table.update({'pi;': 'pie'})",
        "table = html.entities.html5; del table['pi;']",
    ],
)
def test_a_dict_that_a_library_holds_under_two_names_is_changed_in_place(script, setting):
    with mock.patch.dict(html.entities.html5):
        user = script(f"import html.entities\n{setting}\ndef f(): return html.unescape('&pi;')")
        assert call(user.f) == user.f() != "\N{GREEK SMALL LETTER PI}"


@pytest.mark.parametrize(
    ("setting", "name"),
    [
        ("html.entities.html5.update(pi=(n for n in 'a'))", "your change to the content of html.entities.html5"),
        ("polars.Config.set_tbl_rows(None)", "set with .*Config.set_tbl_rows"),
    ],
)
def test_a_setting_that_stays_at_home_is_named(script, setting, name):
    with mock.patch.dict(html.entities.html5), pytest.raises(Refused, match=name):
        Function(script(f"import html.entities, polars\n{setting}\ndef f(): html, polars").f, runtime="native").encode(
            ()
        )
