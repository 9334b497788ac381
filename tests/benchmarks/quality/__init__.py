"""Score `tune` and the predictive floor against the stock HPA on recorded loads."""
