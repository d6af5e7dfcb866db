"""An example paper: the regret heuristic of Martello and Toth, which assigns tasks to servers."""
