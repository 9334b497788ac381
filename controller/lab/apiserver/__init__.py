"""An in-memory kube-apiserver, complete enough for the controller and kubectl.

`server` listens and `serving` handles HTTP. `operations` implements the verbs on top of `storage`. `kinds` and
`schema` hold the rules and fields of each kind. Server-side apply and authorization are not implemented.
"""
