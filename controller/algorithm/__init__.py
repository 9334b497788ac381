"""The autoscaling algorithm, corresponding to upstream's horizontal.go and replica_calculator.go.

Start at `decision.decide`. It calls `replica_calculator` for a proposal and `behavior` to stabilize and limit it.
All functions are pure: time, observations and history are arguments. A function that corresponds to an upstream
function has the same name in snake_case.
"""
