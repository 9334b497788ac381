"""In-memory object storage with a bounded change history, in place of etcd and the watch cache."""
