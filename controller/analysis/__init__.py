"""Tools that inspect HPAs or run the algorithm without a cluster: explain, doctor, lint, replay and simulate."""
