"""Commands for allocation research: solving, training, experiments, jobs and the papers' figures."""
