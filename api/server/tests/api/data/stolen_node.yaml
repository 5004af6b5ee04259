# What the certificate of node `a` can do. An administrator creates the `objects`; then the node sends the `requests` in order.
# A request is: method and path, body, the expected code, and a part of the expected message. `uid-of-NAME` stands for a UID.

paths:
  core: /api/v1
  here: /api/v1/namespaces/default
  system: /api/v1/namespaces/kube-system
  storage: /apis/storage.k8s.io/v1
  devices: /apis/resource.k8s.io/v1
  rbac: /apis/rbac.authorization.k8s.io/v1
  signing: /apis/certificates.k8s.io/v1/certificatesigningrequests
  pod-certificates: /apis/certificates.k8s.io/v1beta1/namespaces/default/podcertificaterequests

objects:
  - [core/nodes, { metadata: { name: a } }]
  - - core/nodes
    - metadata: { name: b, annotations: { trireme.io/wireguard-key: key-of-b } }
      status: { addresses: [{ type: InternalIP, address: 169.254.0.2 }, { type: InternalIP, address: "fe80::2" }] }
  - [here/serviceaccounts, { metadata: { name: web } }]
  - [here/serviceaccounts, { metadata: { name: other } }]
  - [storage/csidrivers, { metadata: { name: disks }, spec: { tokenRequests: [{ audience: disk-api }] } }]
  - - core/persistentvolumes
    - metadata: { name: own-volume, labels: { local.trireme.io/node: a } }
      spec:
        <<: &volume { accessModes: [ReadWriteOnce], capacity: { storage: 1Gi } }
        claimRef: { namespace: default, name: data }
        csi:
          driver: disks
          volumeHandle: one
          nodeStageSecretRef: { namespace: kube-system, name: for-nodes }
          controllerPublishSecretRef: { namespace: kube-system, name: for-controller }
  - - core/persistentvolumes
    - metadata: { name: other-volume, labels: { local.trireme.io/node: b } }
      spec:
        <<: *volume
        claimRef: { namespace: kube-system, name: data }
        csi: { driver: disks, volumeHandle: two, nodeStageSecretRef: { namespace: kube-system, name: of-other-volume } }
  - - here/persistentvolumeclaims
    - metadata: { name: data }
      spec: { <<: &claim { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }, volumeName: own-volume }
  - [here/persistentvolumeclaims, { metadata: { name: pretender }, spec: { <<: *claim, volumeName: other-volume } }]
  - [here/persistentvolumeclaims, { metadata: { name: on-a-scratch }, spec: { <<: *claim, volumeName: own-volume } }]
  - - here/pods
    - metadata: { name: on-a }
      spec:
        nodeName: a
        serviceAccountName: web
        containers: &containers [{ name: c, image: "i:1" }]
        resourceClaims: [{ name: named, resourceClaimName: gpu }, { name: made, resourceClaimTemplateName: t }]
        volumes:
          - { name: data, persistentVolumeClaim: { claimName: data } }
          - { name: pretender, persistentVolumeClaim: { claimName: pretender } }
          - { name: scratch, ephemeral: { volumeClaimTemplate: { spec: *claim } } }
          - { name: token, projected: { sources: [{ serviceAccountToken: { path: t, audience: vault } }] } }
  - [here/pods, { metadata: { name: on-b }, spec: { nodeName: b, serviceAccountName: web, containers: *containers } }]
  - - storage/volumeattachments
    - { metadata: { name: to-a }, spec: { attacher: disks, nodeName: a, source: { persistentVolumeName: own-volume } } }
  - - storage/volumeattachments
    - { metadata: { name: to-b }, spec: { attacher: disks, nodeName: b, source: { persistentVolumeName: own-volume } } }
  - - devices/resourceslices
    - metadata: { name: of-b }
      spec: &slice { nodeName: b, driver: gpu.example.com, pool: { name: p, generation: 1, resourceSliceCount: 1 } }
  # A role that gives the node more.
  - - rbac/clusterroles
    - metadata: { name: more }
      rules:
        - { apiGroups: [""], resources: [granted], verbs: [request-serviceaccounts-token-audience] }
        - { apiGroups: [""], resources: [pods, persistentvolumeclaims], verbs: [patch] }
  - - rbac/clusterrolebindings
    - { metadata: { name: more }, roleRef: { kind: ClusterRole, name: more }, subjects: [{ kind: User, name: "system:node:a" }] }

requests:
  # Volumes. 404 shows that the node may read an object that does not exist.
  - [GET here/persistentvolumeclaims/data, null, 200, ""]
  - [GET here/persistentvolumeclaims/on-a-scratch, null, 200, ""]
  - [GET system/persistentvolumeclaims/data, null, 403, no relationship found]
  - [GET here/persistentvolumeclaims, null, 403, can only get individual resources of this type]
  - [GET core/persistentvolumes/own-volume, null, 200, ""]
  - [GET core/persistentvolumes/other-volume, null, 403, no relationship found]
  - ["GET core/persistentvolumes?labelSelector=local.trireme.io/node%3Da", null, 200, ""]
  - ["GET core/persistentvolumes?labelSelector=local.trireme.io/node%3Db", null, 403, can only get individual]
  - ["GET core/persistentvolumes?labelSelector=local.trireme.io/node!%3Da", null, 403, can only get individual]
  - ["GET core/persistentvolumes/other-volume?labelSelector=local.trireme.io/node%3Da", null, 403, no relationship found]
  - [GET core/persistentvolumes, null, 403, can only get individual]
  - [PATCH core/persistentvolumes/own-volume, &emptied { metadata: { annotations: { local.trireme.io/emptied: x } } }, 200, ""]
  - [PATCH core/persistentvolumes/other-volume, *emptied, 403, can only get individual]
  - [PATCH core/persistentvolumes/own-volume, { metadata: { annotations: { other: x } } }, 403, can only set]
  - [PATCH core/persistentvolumes/own-volume, { metadata: { labels: { local.trireme.io/node: b } } }, 403, can only set]
  - [PATCH core/persistentvolumes/own-volume, { spec: { claimRef: { name: other } } }, 403, can only set]
  - [PATCH core/persistentvolumes/own-volume/status, { status: { phase: Released } }, 403, can only get individual]
  - [DELETE core/persistentvolumes/own-volume, null, 403, can only get individual]
  - [GET system/secrets/for-nodes, null, 404, ""]
  - ["GET core/secrets?fieldSelector=metadata.namespace=kube-system,type=trireme.io/gateway-table", null, 200, ""]
  - ["GET core/secrets?fieldSelector=metadata.namespace=kube-system,type!=trireme.io/gateway-table", null, 403, ""]
  - ["GET core/secrets?fieldSelector=type=trireme.io/gateway-table", null, 403, ""]
  - ["GET system/secrets/for-controller?fieldSelector=metadata.namespace=kube-system,type=trireme.io/gateway-table", null, 403, ""]
  - [GET here/secrets/for-nodes, null, 403, no relationship found]
  - [GET system/secrets/for-controller, null, 403, no relationship found]
  - [GET system/secrets/of-other-volume, null, 403, no relationship found]
  - [PATCH here/persistentvolumeclaims/data/status, { status: { capacity: { storage: 2Gi } } }, 200, ""]
  - [PATCH here/persistentvolumeclaims/data/status, { status: { phase: Lost } }, 403, fields other than status.quantity]
  - [PATCH here/persistentvolumeclaims/data/status, { metadata: { finalizers: null } }, 403, fields other than status.quantity]
  - [PATCH here/persistentvolumeclaims/data, {}, 403, may only update PVC status]
  - [GET storage/volumeattachments/to-a, null, 200, ""]
  - [GET storage/volumeattachments/to-b, null, 403, no relationship found]
  - [POST storage/csinodes, { metadata: { name: a }, spec: { drivers: [] } }, 201, ""]
  - [POST storage/csinodes, { metadata: { name: b }, spec: { drivers: [] } }, 403, can only access CSINode with the same name]
  - [GET storage/csinodes/b, null, 403, can only access CSINode with the same name]
  - [DELETE storage/csinodes/a, null, 200, ""]

  # Devices.
  - [GET devices/namespaces/default/resourceclaims/gpu, null, 404, ""]
  - [GET devices/namespaces/default/resourceclaims/other, null, 403, no relationship found]
  - - PATCH here/pods/on-a/status
    - { status: { resourceClaimStatuses: [{ name: made, resourceClaimName: other }] } }
    - 403
    - cannot update resource claim
  - [POST devices/resourceslices, { metadata: { name: of-a }, spec: { <<: *slice, nodeName: a } }, 201, ""]
  - [POST devices/resourceslices, { metadata: { name: more }, spec: *slice }, 403, can only create ResourceSlice with the same]
  - [PATCH devices/resourceslices/of-a, { spec: { pool: { generation: 2 } } }, 200, ""]
  - [PATCH devices/resourceslices/of-a, { spec: { nodeName: b } }, 422, immutable]
  - [DELETE devices/resourceslices/of-b, null, 403, no relationship found]
  - [DELETE devices/resourceslices, null, 403, with nodeName field selector]
  - ["DELETE devices/resourceslices?fieldSelector=spec.nodeName%3Da", null, 200, ""]

  # Tokens.
  - [GET here/serviceaccounts/other, null, 403, no relationship found]
  - - &token POST here/serviceaccounts/web/token
    - { spec: { boundObjectRef: &pod { apiVersion: v1, kind: Pod, name: on-a, uid: uid-of-on-a } } }
    - 201
    - ""
  - [POST here/serviceaccounts/other/token, { spec: { boundObjectRef: *pod } }, 403, no relationship found]
  - [*token, { spec: {} }, 403, node requested token not bound to a pod]
  - [*token, { spec: { boundObjectRef: { <<: *pod, kind: Node, name: a, uid: uid-of-a } } }, 403, not bound to a pod]
  - [*token, { spec: { boundObjectRef: { <<: *pod, uid: "" } } }, 403, without a uid]
  - [*token, { spec: { boundObjectRef: { <<: *pod, uid: old } } }, 403, does not match the UID in record]
  - [*token, { spec: { boundObjectRef: { <<: *pod, name: on-b, uid: uid-of-on-b } } }, 403, scheduled on a different node]
  - [*token, { spec: { boundObjectRef: *pod, audiences: [vault] } }, 201, ""]
  - [*token, { spec: { boundObjectRef: *pod, audiences: [disk-api] } }, 201, ""]
  - [*token, { spec: { boundObjectRef: *pod, audiences: [granted] } }, 201, ""]
  - [*token, { spec: { boundObjectRef: *pod, audiences: [cloud] } }, 403, 'audience "cloud" not found in pod spec volume']
  - [*token, { spec: { boundObjectRef: *pod, audiences: [vault, cloud] } }, 403, node may only request 0 or 1 audiences]

  # Certificates. `request-of-NODE` stands for a signing request in the name of that node.
  - - POST signing
    - metadata: { name: own }
      spec: &signing { signerName: kubernetes.io/kube-apiserver-client-kubelet, usages: [client auth], request: request-of-a }
    - 201
    - ""
  - [POST signing, { metadata: { name: x }, spec: { <<: *signing, request: request-of-b } }, 403, "with CN=system:node:a"]
  - - POST signing
    - { metadata: { name: x }, spec: { signerName: kubernetes.io/kubelet-serving, usages: [server auth], request: request-of-b } }
    - 403
    - with CN=system:node:a
  - [PATCH signing/own/approval, {}, 403, cannot patch]
  - - POST pod-certificates
    - metadata: { name: own }
      spec: &identity
        signerName: example.com/pods
        stubPKCS10Request: stub-request
        nodeName: a
        nodeUID: uid-of-a
        podName: on-a
        podUID: uid-of-on-a
        serviceAccountName: web
        serviceAccountUID: uid-of-web
    - 201
    - ""
  - [GET pod-certificates/own, null, 200, ""]
  - [GET pod-certificates, null, 403, with nodeName field selector]
  - [PATCH pod-certificates/own/status, {}, 403, nodes may not access the status]
  - [POST pod-certificates, { spec: { <<: *identity, nodeName: b, nodeUID: uid-of-b } }, 403, is not the requesting node]
  - [POST pod-certificates, { spec: { <<: *identity, podName: on-b, podUID: uid-of-on-b } }, 403, is not running on node]
  - [POST pod-certificates, { spec: { <<: *identity, serviceAccountName: other } }, 403, differs from running pod]
  - [POST pod-certificates, { spec: { <<: *identity, serviceAccountUID: uid-of-other } }, 403, does not exist]

  # Mirror pods.
  - - POST here/pods
    - metadata: &mirror
        name: mirror
        annotations: { kubernetes.io/config.mirror: hash }
        ownerReferences: [&owner { apiVersion: v1, kind: Node, name: a, uid: uid-of-a, controller: true }]
      spec: &static { nodeName: a, containers: *containers }
    - 201
    - ""
  - [GET here/serviceaccounts/default, null, 403, no relationship found]
  - [PATCH here/pods/mirror/status, { metadata: { annotations: null } }, 422, mirror pod annotation]
  - [DELETE here/pods/mirror, { gracePeriodSeconds: 0 }, 200, ""]
  - [POST here/pods, { metadata: { name: plain }, spec: *static }, 403, can only create mirror pods]
  - [POST here/pods, { metadata: *mirror, spec: { <<: *static, nodeName: b } }, 403, with spec.nodeName set to itself]
  - [POST here/pods, { metadata: { <<: *mirror, ownerReferences: [] }, spec: *static }, 403, with an owner reference]
  - [POST here/pods, { metadata: { <<: *mirror, ownerReferences: [{ <<: *owner, uid: old }] }, spec: *static }, 403, UID mismatch]
  - - POST here/pods
    - { metadata: { <<: *mirror, ownerReferences: [{ <<: *owner, blockOwnerDeletion: true }] }, spec: *static }
    - 403
    - must not set blockOwnerDeletion
  - [POST here/pods, { metadata: *mirror, spec: { <<: *static, serviceAccountName: other } }, 403, reference service]
  - [POST here/pods, { metadata: *mirror, spec: { <<: *static, imagePullSecrets: [{ name: s }] } }, 403, reference secrets]
  - - POST here/pods
    - { metadata: *mirror, spec: { <<: *static, volumes: [{ name: v, persistentVolumeClaim: { claimName: c } }] } }
    - 403
    - reference persistentvolumeclaims

  # Other pods.
  - [PATCH here/pods/on-a, {}, 403, can only create and delete mirror pods]
  - [POST here/pods/on-b/eviction, { metadata: { name: on-b } }, 403, node a can only evict pods with spec.nodeName set to itself]
  - [POST here/pods/on-a/eviction, { metadata: { name: on-a }, deleteOptions: { gracePeriodSeconds: 0 } }, 201, ""]

  # Its Node. Masters never connect to link-local addresses, so this test does not either.
  - [PATCH core/nodes/a, { metadata: { ownerReferences: [{ <<: *owner, name: gone }] } }, 403, modify ownerReferences]
  - [PATCH core/nodes/a, { spec: { configSource: { configMap: { name: c } } } }, 403, update configSource]
  - [PATCH core/nodes/a, { metadata: { annotations: { trireme.io/wireguard-key: key-of-a } } }, 200, ""]
  - [PATCH core/nodes/a, &key { metadata: { annotations: { trireme.io/wireguard-key: key-of-b } } }, 403, key of node "b"]
  - [PATCH core/nodes/a/status, *key, 403, key of node "b"]
  - [PATCH core/nodes/a/status, { status: { addresses: [{ type: InternalIP, address: 169.254.0.1 }] } }, 200, ""]
  - [PATCH core/nodes/a/status, { status: { addresses: [{ type: InternalIP, address: 169.254.0.2 }] } }, 403, of node "b"]
  - [PATCH core/nodes/a/status, { status: { addresses: [{ type: InternalIP, address: "::ffff:169.254.0.2" }] } }, 403, of node "b"]
  - [PATCH core/nodes/a/status, { status: { addresses: [{ type: InternalIP, address: "FE80:0::2" }] } }, 403, of node "b"]
