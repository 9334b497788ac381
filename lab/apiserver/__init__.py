"""An in-memory test double of kube-apiserver, for the controller, its tests and common kubectl commands.

`server` listens, and dispatches each request by its route. `backend` implements the verbs on top of `store`,
for the kinds in `resources`. Objects are stored as given, except for the fields that `admission` checks and defaults.
The lab guide lists what is not implemented.
"""
