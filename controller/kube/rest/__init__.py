"""The REST client: timeouts, rate limits, retries and credential rotation, like client-go's `rest` package."""
