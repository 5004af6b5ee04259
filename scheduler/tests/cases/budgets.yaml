- name: keeping a budget matters more than the priority of the victims
  nodes: [{name: a}, {name: b}]
  budgets: [&exhausted {metadata: &db {name: db, namespace: default}, spec: &spec {selector: {matchLabels: {app: db}}}}]
  pods: &pods
    - {name: db, node: a, priority: 1, labels: {app: db}, requests: {cpu: 3}}
    - {name: web, node: b, priority: 5, requests: {cpu: 3}}
  schedule:
    - {pod: &pod {priority: 10, requests: {cpu: 2}}, message: &full "0/2 nodes are available: 2 Insufficient cpu.", preempts: [b, [web]]}

- name: budgets with room, with the pod evicted already, or in another namespace do not matter
  nodes: [{name: a}, {name: b}]
  budgets:
    - {metadata: *db, spec: *spec, status: {disruptionsAllowed: 1}}
    - {metadata: {name: evicted, namespace: default}, spec: *spec, status: {disruptedPods: {db: null}}}
    - {metadata: {name: db, namespace: other}, spec: *spec}
  pods: *pods
  schedule: [{pod: *pod, message: *full, preempts: [a, [db]]}]

- name: a protected pod is spared first, and preempted if nothing else helps
  nodes: [{name: a}]
  budgets: [*exhausted]
  pods:
    - {name: db, node: a, priority: 1, labels: {app: db}, requests: {cpu: 2}}
    - {name: web, node: a, priority: 5, requests: {cpu: 2}}
  schedule:
    - {pod: *pod, message: &one "0/1 nodes are available: 1 Insufficient cpu.", preempts: [a, [web]]}
    - {pod: {priority: 10, requests: {cpu: 3}}, message: *one, preempts: [a, [db, web]]}
