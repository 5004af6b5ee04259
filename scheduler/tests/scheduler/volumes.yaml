# Each step changes objects, lets 11 seconds pass, and lists a part of each action of the scheduler. `null` deletes an object.
# Nodes a and b are in the zones za and zb. The class `late` has an external provisioner, `manual` has none; both wait for a pod.
# A pod is the list of its claims and inline volumes. The priority of the pod `urgent` is higher than that of the others.

claims that rule out all nodes:
  - set: {pod/p: [c]}
    expect: ['0/2 nodes are available: persistentvolumeclaim "c" not found. preemption: 0/2 nodes are available: 2 Preemption is not']
  - {set: {pvc/unrelated: {}}, expect: []}
  - {set: {pvc/c: {}}, expect: [pod has unbound immediate PersistentVolumeClaims]}
  - {set: {pvc/c: {volume: v, phase: Lost}}, expect: ['bound to non-existent persistentvolume "v"']}
  - {set: {pvc/c: {volume: v, phase: Bound, deleted: "2026-01-01T00:00:00Z"}}, expect: ['"c" is being deleted']}
  - {set: {pvc/c: &bound {volume: v, phase: Bound}}, expect: ['persistentvolume "v" not found']}
  - {set: {pv/v: {claim: c, host: b}}, expect: [bind p to b]}

an ephemeral volume needs a claim that the pod owns:
  - {set: {pod/p: [ephemeral]}, expect: ['waiting for ephemeral volume controller to create the persistentvolumeclaim "p-ephemeral"']}
  - {set: {pvc/p-ephemeral: *bound}, expect: [pod is not owner]}

a bound volume limits the nodes by its name, and not by a label that they can set:
  - set: {pod/p: [c], pvc/c: *bound, pv/v: {claim: c, host: a, node: c}}
    expect: ["2 node(s) didn't match PersistentVolume's node affinity"]

a bound volume limits the zones:
  - set: {pod/p: [c], pvc/c: *bound, pv/v: {claim: c, labels: {failure-domain.beta.kubernetes.io/zone: zc__zd}}}
    expect: [2 node(s) had no available volume zone]
  - {set: {node/d: {}}, expect: [bind p to d]}

two pods never get the same volume:
  - set: {pod/p: [c], pod/q: [d], pvc/c: {class: manual}, pvc/d: {class: manual}, pv/v: {host: b}}
    expect: ["p: v for c", "q: 0/2 nodes are available: 2 node(s) didn't find available persistent volumes to bind"]
  - {set: {pvc/c: *bound, pv/v: {host: b, claim: c}, pv/w: {host: a}}, expect: [bind p to b, "q: w for d"]}

each claim of a pod gets the smallest volume on one node:
  - set:
      pod/p: [large, small, small]
      pvc/large: {class: manual, size: 2Gi}
      pvc/small: {class: manual}
      pv/only: {host: a, size: 2Gi}
      pv/u: {host: b, size: 9Gi}
      pv/v: {host: b, size: 3Gi}
      pv/w: {host: b, size: 2Gi}
    expect: ["p: w for small, v for large."]

a failed write frees the volume:
  - {set: {pod/p: [c], pvc/c: {class: manual}, pv/v: {}}, fail_writes: true, expect: ["p: v for c", "binding volumes: refused"]}
  - {expect: ["p: v for c"]}

a new volume is made in an allowed zone, once for all of its pods:
  - {set: {sc/late: {zone: zb}, pod/p: [c], pod/q: [c], pvc/c: {class: late}}, expect: ["p: c on b", "q: ."]}
  - set: {pvc/c: {class: late, selected: b}, pod/other: [], node/a: null}
    expect: ['p: waiting for persistentvolumeclaim "c" to be bound for node "b"', "q: waiting", bind other to b]
  - {set: {pvc/c: *bound}, expect: []}
  - {set: {pv/v: {claim: c, host: b}}, expect: [bind p to b, bind q to b]}

a provisioner that refuses the node or never answers:
  - {set: {sc/late: {zone: za}, pod/p: [c], pvc/c: {class: late}}, expect: ["p: c on a"]}
  - {set: {sc/late: {zone: zb}, pvc/c: {class: late}}, expect: ['provisioning failed for PVC "c"', "p: c on b"]}
  - {seconds: 600, expect: [context deadline exceeded]}
  - {expect: ["p: ."]}
  - {set: {pod/p: null}, seconds: 600, expect: []}

the built-in provisioner needs a node with a folder:
  - {set: {sc/late: {provisioner: trireme.io/local}, pod/p: [c], pvc/c: {class: late}}, expect: ["2 node(s) didn't find"]}
  - {set: {node/b: {annotations: {local.trireme.io/directory: /volumes}}}, expect: ["p: c on b"]}

ReadWriteOncePod is for one pod:
  - set: {pod/p: [c], pod/q: [c], pvc/c: {volume: v, phase: Bound, mode: ReadWriteOncePod}, pv/v: {claim: c}}
    expect: [bind p, "q: 0/2 nodes are available: 2 node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod"]
  - {set: {pod/p: null}, expect: [bind q]}
  - {set: {pod/urgent: [c]}, expect: [urgent preempts q]}

ReadWriteOnce is for one node:
  - {set: {node/b: null, pod/p: [c], pvc/c: *bound, pv/v: {claim: c}}, expect: [bind p to a]}
  - {set: {node/b: {}, pod/q: [c]}, expect: [bind q to a]}
  - {set: {node/a: null, pod/p: null, pod/r: [c]}, expect: [ReadWriteOnce access mode already in-use on another node]}
  - {set: {pv/v: {claim: c, mode: ReadWriteMany}}, expect: [bind r to b]}

a class that comes after its claim:
  - {set: {pod/p: [c], pvc/c: {class: new}}, expect: [unbound immediate]}
  - {set: {sc/new: {zone: za}}, expect: ["p: c on a"]}

a node takes as many volumes as its driver allows, and one that is still attached counts:
  - set: {node/b: null, csinode/a: {limit: 1}, pod/p: [c], pod/q: [c], pod/r: [d], pvc/c: *bound, pv/v: {claim: c, handle: one}, pvc/d: {class: late}}
    expect: [bind p to a, bind q to a, "r: 0/1 nodes are available: 1 node(s) exceed max volume count"]
  - {set: {attachment/x: {volume: v, node: a}, pod/p: null, pod/q: null}, expect: [exceed max volume count]}
  - {set: {pod/s: [c]}, expect: [bind s to a]}
  - {set: {pod/s: null}, expect: [exceed max volume count]}
  - {set: {attachment/x: null}, expect: ["r: d on a"]}

volumes that do not exist yet count, and a pod can preempt for one:
  - set: {node/b: null, csinode/a: {limit: 1}, pod/p: [c], pod/q: [d], pvc/c: {class: late}, pvc/d: {class: late}}
    expect: ["p: c on a", exceed max volume count]
  - {set: {pod/q: null, pod/urgent: [d]}, expect: ["p: waiting", urgent preempts p]}
  - {set: {csinode/a: {limit: 2}}, expect: ["urgent: d on a"]}

cloud disks count for their CSI driver:
  - set:
      csinode/a: {driver: ebs.csi.aws.com, limit: 1}
      node/b: null
      sc/late: {provisioner: kubernetes.io/aws-ebs}
      pvc/c: {class: late}
      pod/p: [{name: disk, awsElasticBlockStore: {volumeID: vol-1}}]
      pod/q: [c]
    expect: [bind p to a, exceed max volume count]

a driver can keep pods from nodes without it:
  - set: {driver/disks.example.com: {preventPodSchedulingIfMissing: true}, pod/p: [c], pvc/c: {class: late}}
    expect: [2 disks.example.com CSI driver is not installed on the node]
  - {set: {csinode/b: {}}, expect: ["p: c on b"]}

a new volume needs room that its driver has reported:
  - set: {driver/disks.example.com: {storageCapacity: true}, pod/p: [c], pvc/c: {class: late, size: 5Gi}}
    expect: [2 node(s) did not have enough free storage]
  - {set: {capacity/x: {zone: za, size: 9Gi, largest: 4Gi}, capacity/y: {size: 9Gi}}, expect: [2 node(s) did not have enough]}
  - {set: {capacity/x: {zone: zb, size: 5Gi}}, expect: ["p: c on b"]}
  - {set: {capacity/x: null, pvc/c: {class: late, size: 5Gi}}, expect: [provisioning failed, 2 node(s) did not have enough]}

pods on one node share a disk only if they all just read it:
  - set:
      node/b: null
      pod/p: [&reader {name: disk, iscsi: {targetPortal: portal, iqn: one, lun: 0, readOnly: true}}]
      pod/q: [*reader]
      pod/r: [{name: disk, iscsi: {targetPortal: portal, iqn: one, lun: 0}}]
      pod/s: [{name: disk, iscsi: {targetPortal: portal, iqn: two, lun: 0}}]
    expect: [bind p, bind q, "r: 0/1 nodes are available: 1 node(s) had no available disk", bind s]
  - {set: {pod/p: null, pod/q: null}, expect: [bind r]}
