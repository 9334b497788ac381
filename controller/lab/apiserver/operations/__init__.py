"""The API verbs, independent of HTTP, like upstream's generic registry `Store`."""
