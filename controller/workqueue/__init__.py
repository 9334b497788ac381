"""The work queue, which decides when each key is processed. The counterpart of client-go's `util/workqueue`."""
