# Where the answers to the steps of generated.rs differ, beside structs and diffs in messages.
minimal:
  - kinds: [Node]
    ignore: [spec.taints]
    because: the node controller sets the taint not-ready from the node's conditions, not admission
  - kinds: [Job]
    ignore: [metadata.managedFields]
    because: nobody owns the labels that a job inherits from its template
  - kinds: [EndpointSlice]
    ignore: [metadata.managedFields]
    because: nobody owns an empty list
  - kinds: [FlowSchema]
    ignore: [metadata.managedFields, status, rows]
    because: flow schemas have no effect yet, and get no condition Dangling
  - { kinds: [IPAddress], steps: [table], differs: Kubernetes sends one cell more than it has columns }
filled: []
