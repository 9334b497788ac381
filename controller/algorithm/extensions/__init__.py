"""Opt-in changes to the upstream algorithm, one pure module each. `pipeline` applies them in order of precedence."""
