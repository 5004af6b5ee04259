# Each step sets objects or single fields, lets 30 seconds pass, and looks at the result. `null` deletes an object.
# Nodes a and b are in the zones za and zb. The class `gpu` selects every device.
#
# slice: its spec. It is a pool of its own on the node with its name, of the driver example.com. The devices are d0, d1 and so on.
# claim: its `spec.devices`, by default one request. The requests are r0, r1 and so on, of the class `gpu`. A list in the place of
#        a request is a prioritized one, with the entries a0, a1 and so on. `cel` is a selector.
# Expected of a pod is a part of its state, of `events` a part of the pod's events, and of a claim its devices and consumers.

a device is written to the claim, and goes to the next pod when that is deallocated:
  - set: {slice/b: {devices: 1}, claim/c: {}, claim/d: {}, pod/p: {claims: [c]}, pod/q: {claims: [d]}}
    expect:
      pod/p: bound to b
      claim/c: r0=b/d0 for p
      claim/c/metadata/finalizers: [resource.kubernetes.io/delete-protection]
      claim/c/status/allocation/nodeSelector: &on-b {nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: [b]}]}]}
      pod/q: "Unschedulable: 0/2 nodes are available: 2 cannot allocate all claims. still not schedulable, preemption: 0/2 nodes are available: 2 Preemption is not helpful for scheduling."
  - {set: {pod/p: null}, expect: {pod/q: cannot allocate}}
  - {set: {claim/c/status: {}}, expect: {pod/q: bound to b, claim/d: r0=b/d0 for q}}

a pod wakes up for its claim, its class and a slice:
  - {set: {pod/p: {claims: [c]}}, expect: {pod/p: 'could not find ResourceClaim "default/c"'}}
  - {set: {claim/c: {requests: [{deviceClassName: new}]}}, expect: {pod/p: "request r0: device class new does not exist"}}
  - {set: {class/new: {cel: "device.driver == 'other.com'"}, slice/a: {devices: 1}}, expect: {pod/p: cannot allocate all claims}}
  - {set: {slice/b: {devices: 1, driver: other.com}}, expect: {pod/p: bound to b}}

a claim that is being deleted is not used:
  - {set: {claim/c: {}, claim/c/metadata/finalizers: [example.com/keep]}, expect: {claim/c: ""}}
  - set: {claim/c: null, pod/p: {claims: [c]}}
    expect: {pod/p: resourceclaim "c" is being deleted}

a claim from a template needs no report if it comes soon:
  - {set: {slice/a: {devices: 1}, pod/p: {template: t}}, seconds: 0, expect: {pod/p: not reported}}
  - set: {claim/c: {owner: p}, pod/p/status/resourceClaimStatuses: [{name: t, resourceClaimName: c}]}
    expect: {claim/c: r0=a/d0 for p, events/p: "[Successfully assigned default/p to a]"}

a claim from a template must exist and belong to the pod:
  - {set: {slice/a: {devices: 1}, pod/p: {template: t}}, expect: {pod/p: ResourceClaim not created yet}}
  - {set: {claim/c: {owner: q}, pod/p/status/resourceClaimStatuses: [{name: t, resourceClaimName: c}]}, expect: {pod/p: Pod is not owner}}
  - {set: {pod/p/status/resourceClaimStatuses: [{name: t}]}, expect: {pod/p: bound to, claim/c: ""}}

selectors see attributes, versions and capacities:
  - set:
      slice/a:
        devices:
          - {attributes: {firmware: {version: 1.9.0}}, capacity: {memory: {value: 80Gi}}}
          - {attributes: {firmware: {version: 1.10.0}}, capacity: {memory: {value: 16Gi}}}
          - {attributes: {example.com/firmware: {version: 1.10.0}}, capacity: {memory: {value: 80Gi}}}
      class/gpu: {cel: "device.attributes['example.com'].firmware.isGreaterThan(semver('1.9.5'))"}
      claim/c: {requests: [{cel: "device.capacity['example.com'].memory.isGreaterThan(quantity('40Gi'))"}]}
      pod/p: {claims: [c]}
    expect: {claim/c: r0=a/d2 for p}

an error of a selector on one node keeps its pod from all, and no other pod:
  - set:
      slice/a: {devices: [{attributes: {fast: {bool: true}}}]}
      slice/b: {devices: 2}
      claim/c: &fast {requests: [{cel: "device.attributes['example.com'].fast"}]}
      claim/d: *fast
      claim/e: {requests: [{cel: device.colour}]}
      claim/f: {requests: [{count: 2}]}
      pod/p: {claims: [c]}
      pod/q: {claims: [d]}
      pod/r: {claims: [e]}
      pod/s: {claims: [f], priority: -1}
    expect:
      pod/p: 'SchedulerError: running "DynamicResources" filter plugin: claim default/c: selector #0: CEL runtime error: no such key: fast'
      pod/q: "claim default/d: selector #0: CEL runtime error"
      pod/r: "claim default/e: selector #0: CEL compile error"
      pod/s: bound to b

only the newest generation of a complete and valid pool counts:
  - set:
      slice/old: {nodeName: a, pool: {name: x}, devices: 1}
      slice/one: {nodeName: b, pool: &second {name: x, generation: 2, resourceSliceCount: 2}, devices: 1}
      claim/c: {}
      claim/d: {requests: [{allocationMode: All}]}
      pod/p: {claims: [c]}
      pod/q: {claims: [d]}
    expect: {pod/p: 2 cannot allocate all claims, pod/q: "asks for all devices, but a resource pool is currently being updated"}
  - {set: {slice/two: {nodeName: b, pool: *second, devices: 1}, pod/q: null}, expect: {pod/p: invalid resource pools were encountered}}
  - {set: {slice/two: {nodeName: b, pool: *second, devices: [{name: other}]}}, expect: {pod/p: bound to b, claim/c: r0=x/d0 for p}}

devices on the network are for the nodes that reach them:
  - set:
      slice/zone: {nodeSelector: &in-zb {nodeSelectorTerms: [{matchExpressions: [{key: topology.kubernetes.io/zone, operator: In, values: [zb]}]}]}, devices: 2}
      claim/c: {requests: [{count: 2}]}
      pod/p: {claims: [c]}
    expect: {pod/p: bound to b, claim/c/status/allocation/nodeSelector: *in-zb}
  - set: {slice/all: {allNodes: true, devices: 1}, claim/d: {}, claim/e: {}, pod/q: {claims: [d]}, pod/r: {claims: [e]}}
    expect: {claim/d: r0=all/d0 for q, claim/d/status/allocation/nodeSelector: null, pod/r: 2 cannot allocate all claims}
  - set: {slice/each: {perDeviceNodeSelection: true, devices: [{nodeName: c}, {nodeSelector: *in-zb, bindsToNode: true}]}}
    expect: {claim/e: r0=each/d1 for r, claim/e/status/allocation/nodeSelector: *on-b}

All takes every selected device or none, and admin access ignores their use:
  - {set: {slice/a: {devices: 2}, claim/c: {}, pod/p: {claims: [c]}}, expect: {claim/c: r0=a/d0 for p}}
  - set:
      claim/d: {requests: [{allocationMode: All}]}
      claim/e: {requests: [{allocationMode: All, adminAccess: true}]}
      pod/q: {claims: [d]}
      pod/r: {claims: [e]}
    expect: {pod/q: 2 cannot allocate, claim/e: r0=a/d0 r0=a/d1 for r, claim/e/status/allocation/devices/results/0/adminAccess: true}
  - {set: {claim/c/status: {}}, expect: {claim/d: r0=a/d0 r0=a/d1 for q}}

constraints make the search go back:
  - set:
      slice/a: {devices: [{}, &numa-0 {attributes: {numa: {int: 0}}}, &numa-1 {attributes: {numa: {int: 1}}}, *numa-1, *numa-0, *numa-1, *numa-1]}
      claim/c: {requests: [{}, {count: 2}], constraints: [{matchAttribute: example.com/numa}]}
      claim/d: {requests: [{count: 2}, {}], constraints: [{distinctAttribute: example.com/numa, requests: [r0]}]}
      pod/p: {claims: [c, d]}
    expect: {claim/c: r0=a/d2 r1=a/d3 r1=a/d5 for p, claim/d: r0=a/d1 r0=a/d6 r1=a/d0 for p}

a prioritized list prefers the node with the earlier entry, and has its configuration:
  - set:
      slice/a: {devices: 1}
      slice/b: {devices: 2}
      class/gpu: {config: [{opaque: &of-class {driver: example.com, parameters: {from: class}}}]}
      claim/c: &two-or-one
        requests: [[{count: 3}, {count: 2}, {count: 1}]]
        config: [{requests: [r0/a2], opaque: *of-class}, {requests: [r0/a1], opaque: &own {driver: example.com, parameters: {from: claim}}}]
      claim/d: *two-or-one
      pod/p: {claims: [c]}
      pod/q: {claims: [d]}
    expect:
      claim/c: r0/a1=b/d0 r0/a1=b/d1 for p
      claim/c/status/allocation/devices/config:
        - {source: FromClass, requests: [r0/a1], opaque: *of-class}
        - {source: FromClaim, requests: [r0/a1], opaque: *own}
      claim/d: r0/a2=a/d0 for q

pods that share a claim get its node:
  - set: {slice/a: {devices: 1}, claim/c: {}, pod/p: {claims: [c]}, pod/q: {claims: [c]}, pod/r: {claims: [c]}}
    expect: {claim/c: "r0=a/d0 for p,q,r", pod/q: bound to a, events/r: "[Successfully assigned default/r to a]"}
  - set: {slice/b: {devices: 1}, pod/s: {claims: [c], requests: {cpu: 5}}, node/b: {allocatable: {cpu: 8}}}
    expect: {pod/s: "1 Insufficient cpu, 1 resourceclaim not available on the node", claim/c: "r0=a/d0 for p,q,r"}

an allocation that nobody uses makes way:
  - set:
      slice/a: {devices: 1}
      claim/c: {status: {allocation: {nodeSelector: *on-b, devices: {results: [{request: r0, driver: example.com, pool: b, device: d0}]}}}}
      node/b: {unschedulable: true}
      pod/p: {claims: [c]}
    expect: {events/p: deallocation of ResourceClaim completed, pod/p: bound to a, claim/c: r0=a/d0 for p}

taints of slices and of rules need tolerations:
  - set:
      slice/a: {devices: [{taints: [{key: hot, effect: NoSchedule}]}, {taints: [{key: note, effect: None}]}, {}]}
      rule/r: {deviceSelector: {pool: a, device: d2}, taint: {key: repair, effect: NoExecute}}
      claim/c: {}
      claim/d: {}
      claim/e: {requests: [{tolerations: &hot [{key: hot, operator: Exists}]}]}
      pod/p: {claims: [c]}
      pod/q: {claims: [d]}
      pod/r: {claims: [e]}
    expect: {claim/c: r0=a/d1 for p, pod/q: cannot allocate, claim/e: r0=a/d0 for r, claim/e/status/allocation/devices/results/0/tolerations: *hot}
  - {set: {rule/r: null}, expect: {claim/d: r0=a/d2 for q}}

partitions share the counters of their device:
  - set:
      slice/counters: {nodeName: a, pool: &both {name: a, resourceSliceCount: 2}, sharedCounters: [{name: gpu, counters: {memory: {value: 8Gi}}}]}
      slice/a:
        pool: *both
        devices:
          - {name: whole, consumesCounters: [{counterSet: gpu, counters: {memory: {value: 8Gi}}}]}
          - {name: left, consumesCounters: &half [{counterSet: gpu, counters: {memory: {value: 4Gi}}}]}
          - {name: right, consumesCounters: *half}
      claim/c: {requests: [{count: 2}]}
      claim/d: {}
      pod/p: {claims: [c]}
      pod/q: {claims: [d]}
    expect: {claim/c: r0=a/left r0=a/right for p, pod/q: cannot allocate}
  - {set: {claim/c/status: {}}, expect: {claim/d: r0=a/whole for q}}

a device with consumable capacity is shared until that is used up:
  - set:
      slice/a: {devices: [{allowMultipleAllocations: true, capacity: {rate: {value: "10", requestPolicy: {default: "2", validValues: ["2", "4"]}}}}]}
      claim/c: {requests: [&three {capacity: {requests: {rate: "3"}}}, *three]}
      claim/d: {requests: [*three]}
      claim/e: {}
      claim/f: {requests: [{capacity: {requests: {unknown: "1"}}}]}
      pod/p: {claims: [c]}
      pod/q: {claims: [d]}
      pod/r: {claims: [f]}
      pod/s: {claims: [e]}
    expect:
      claim/c: r0=a/d0 r1=a/d0 for p
      claim/c/status/allocation/devices/results/1/consumedCapacity: {rate: "4"}
      pod/q: cannot allocate
      pod/r: cannot allocate
      claim/e/status/allocation/devices/results/0/consumedCapacity: {rate: "2"}
  - {set: {claim/c/status: {}}, expect: {pod/q: bound to a, pod/r: cannot allocate}}

a pod waits for the binding conditions of its device:
  - set: {slice/a: {devices: [&slow {bindingConditions: [Ready], bindingFailureConditions: [Broken]}]}, claim/c: {}, pod/p: {claims: [c]}}
    expect: {pod/p: not reported, claim/c: r0=a/d0 for p, events/p: waiting for binding conditions for device on node a}
  - {seconds: 600, expect: {events/p: "device binding timeout: claim=c", claim/c: r0=a/d0 for p}}
  - set:
      claim/c/status/devices:
        - {driver: example.com, pool: a, device: d0, conditions: [&broken {type: Broken, status: "True", reason: Cable, message: loose, lastTransitionTime: "2026-01-01T00:00:00Z"}]}
    expect: {events/p: 'device binding failed: claim=c, reason=Cable, message="loose"', claim/c/status/devices: null, pod/p: not reported}
  - set: {claim/c/status/devices: [{driver: example.com, pool: a, device: d0, conditions: [{<<: *broken, type: Ready}]}]}
    expect: {pod/p: bound to a}

devices without binding conditions come first:
  - set: {slice/a: {devices: [*slow]}, slice/z: {nodeName: a, devices: 1}, claim/c: {}, pod/p: {claims: [c]}}
    expect: {claim/c: r0=z/d0 for p}

an extended resource comes from a device plug-in, or else from its class:
  - set: {node/a: {allocatable: {example.com/gpu: 1}}, slice/b: {devices: 2}, pod/p: &one {requests: {example.com/gpu: 1}}, pod/q: {requests: {cpu: 1, example.com/gpu: 2}}}
    expect: {pod/p: bound to a, pod/q: 2 Insufficient example.com/gpu}
  - set: {class/gpu: {extendedResourceName: example.com/gpu}}
    expect:
      pod/q: bound to b
      claim/q-extended-resources-*: container-0-request-1=b/d0 container-0-request-1=b/d1 for q
      claim/q-extended-resources-*/metadata/ownerReferences/0/uid: default/q
      pod/q/status/extendedResourceClaimStatus/requestMappings: [{containerName: main, resourceName: example.com/gpu, requestName: container-0-request-1}]
  - {set: {pod/r: *one}, expect: {pod/r: "1 Insufficient example.com/gpu, 1 cannot allocate all claims"}}
  - {set: {pod/p: null}, expect: {pod/r: bound to a, claim/r-*: null}}

every class is an extended resource, and a failed attempt leaves no claim:
  - set: {slice/a: {devices: 1}, pod/p: {requests: {deviceclass.resource.kubernetes.io/gpu: 1}}}
    fail: [POST, /binding, 500, 2]
    expect: {pod/p: bound to a, claim/p-*: container-0-request-0=a/d0 for p}

a binding that fails frees the device:
  - set: {slice/a: {devices: 1}, claim/c: {}, pod/p: {claims: [c]}}
    fail: [POST, /p/binding, 403, 1000]
    expect: {claim/c: ""}
  - {set: {claim/d: {}, pod/q: {claims: [d]}}, expect: {claim/d: r0=a/d0 for q, pod/p: cannot allocate}}

a write that fails is reported, and the pod's other claims are undone:
  - set: {slice/a: {devices: 2}, claim/c: {}, claim/d: {}, pod/p: {claims: [c, d]}}
    fail: [PUT, /d/status, 403, 1000]
    expect: {events/p: 'running PreBind plugin "DynamicResources": update claim default/d: planned failure', claim/c: "", claim/d: ""}

preemption helps only on a node with a free device:
  - set: {slice/b: {devices: 1}, pod/low: {node: a, requests: {cpu: 3}}, pod/mid: {node: b, priority: 1, requests: {cpu: 3}}}
    expect: {pod/low: bound to a}
  - set: {claim/c: {}, pod/p: {claims: [c], priority: 9, requests: {cpu: 3}}}
    expect: {pod/p: bound to b, pod/mid: null, pod/low: bound to a}

a search that is too long, or a claim that is too large, holds up no other pod:
  - set:
      slice/a: {devices: 40}
      claim/c: {requests: [{count: 16}, {cel: "false"}]}
      claim/d: {requests: [{count: 33}]}
      claim/e: {requests: [{count: 32}]}
      pod/p: {claims: [c]}
      pod/q: {claims: [d]}
      pod/r: {claims: [e]}
    expect:
      pod/p: "1 cannot allocate all claims, 1 timed out trying to allocate devices"
      pod/q: "claim default/d: number of requested devices 33 exceeds the claim limit of 32"
      pod/r: bound to a

what is not supported is named:
  - set: {slice/a: {devices: [{attributes: {ids: {ints: [1]}}}]}, slice/b: {devices: [{nodeAllocatableResourceMappings: {cpu: {}}}]}, claim/c: {}, pod/p: {claims: [c]}}
    expect: {pod/p: "1 device(s) have list attributes, which the scheduler does not support, 1 device(s) have nodeAllocatableResourceMappings"}
