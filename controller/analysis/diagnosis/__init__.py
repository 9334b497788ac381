"""The rules that find the cause of bad scaling behavior. They are pure and have no upstream counterpart.

`workload_rules` need only a pod template or pods, and serve `lint`, `doctor` and `explain`. `sync_rules` also need
metric samples or earlier syncs, and serve `doctor` and `explain`.
"""
