"""The fields of each kind, used for decoding, patching and OpenAPI. Only HPA fields have descriptions."""
