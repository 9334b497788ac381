"""Per-kind defaulting, validation and conversion, like upstream's pkg/apis and pkg/registry."""
