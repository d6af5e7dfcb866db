"""What runs in the images of 0.10.0 is written for their Python."""

import ast

from released.reference import ROOT


def test_python_3_11_reads_the_code_that_travels_with_a_function_and_the_charts_scripts():
    files = [*ROOT.glob("clients/edgora/client/functions/guest/*.py"), *ROOT.glob("deploy/helm/edgora/*.py")]
    assert len(files) > 20
    for file in files:
        ast.parse(file.read_bytes(), file, feature_version=(3, 11))
