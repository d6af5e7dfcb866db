"""Tune a classifier on a Parquet file, with one call on the edge servers for each candidate. Draws tune.png.

Start `edgora up` or `edgora demo --serve` on Linux first. The data are the handwritten digits that come with scikit-learn.
"""

import pandas as pd
from matplotlib.figure import Figure
from sklearn import datasets, model_selection, svm

from edgora import Client

TABLE = "digits.parquet"
GRID = {"C": [0.1, 1, 10], "gamma": [0.0001, 0.001, 0.01]}


def accuracy(candidate: dict[str, float]) -> float:
    """Return a candidate's cross-validated accuracy. This function runs on a server, which has a copy of the file."""
    table = pd.read_parquet(TABLE)
    scores = model_selection.cross_val_score(svm.SVC(**candidate), table.drop(columns="target"), table["target"], cv=3)
    return float(scores.mean())


def main() -> None:
    datasets.load_digits(as_frame=True).frame.to_parquet(TABLE)
    candidates = list(model_selection.ParameterGrid(GRID))
    with Client() as edge:
        scores = list(edge.map(accuracy, candidates, files=[TABLE]))
    print(f"best of {len(scores)}: {candidates[scores.index(max(scores))]}, with an accuracy of {max(scores):.1%}")

    figure = Figure(figsize=(5, 3), layout="constrained")
    axes = figure.subplots()
    for gamma, rows in pd.DataFrame(candidates).assign(score=scores).groupby("gamma"):
        axes.plot(rows["C"], rows["score"], "o-", label=f"gamma = {gamma}")
    axes.set(title="A support vector machine on digits", xlabel="C", ylabel="accuracy", xscale="log")
    axes.legend()
    figure.savefig("tune.png", dpi=80)


if __name__ == "__main__":
    main()
