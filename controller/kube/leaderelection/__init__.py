"""Leader election on a Lease, like client-go's `tools/leaderelection`."""
