"""List/watch caches of API objects: the counterpart of client-go's `tools/cache` and `informers`.

An `Informer` pairs a `Reflector`, which lists and watches one resource, with a `Store`, which holds the objects and
calls event handlers. The `InformerFactory` creates and starts the informers and reports whether they have synced.
"""
