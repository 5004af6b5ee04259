# Where the answers to the steps of generated.rs differ, beside how messages print structs, diffs and unset values.
minimal:
  - kinds: [Job]
    ignore: [metadata.managedFields]
    because: nobody owns the labels that a job inherits from its template
  - kinds: [EndpointSlice]
    ignore: [metadata.managedFields]
    because: nobody owns an empty list
  - kinds: [FlowSchema]
    ignore: [metadata.managedFields, status, rows]
    because: a loop writes the condition Dangling a moment after the answer
  - { kinds: [IPAddress], steps: [table], differs: Kubernetes sends one cell more than it has columns }
  - kinds: [DeviceTaintRule]
    ignore: [metadata.managedFields]
    because: nobody owns the time that the server gives a taint
  - kinds: [PodGroup]
    ignore: [metadata.finalizers]
    because: a PodGroup is not protected from deletion, and its pods keep their nodes without it
  - kinds: [PodCertificateRequest]
    steps: [strategic]
    ignore: [metadata.managedFields]
    because: a write of the status without the labels removes their owner only in Kubernetes
filled:
  - kinds: [MutatingAdmissionPolicy, ValidatingAdmissionPolicy, MutatingWebhookConfiguration, ValidatingWebhookConfiguration, DeviceClass]
    ignore: [expression, valueExpression, messageExpression]
    because: only the syntax of their expressions is checked, until they have an effect
  - kinds: [CustomResourceDefinition]
    ignore: [openAPIV3Schema, openAPIV3Schema.type, fieldPath]
    because: Kubernetes stops at other errors in a schema that is wrong in every field
  - kinds: [StatefulSet]
    ignore: [activeDeadlineSeconds, restartPolicy]
    because: the template is not checked at all while the selector is invalid
  - kinds: [Job, CronJob]
    ignore: [backoffLimitPerIndex, maxFailedIndexes]
    because: an unknown completion mode counts as not indexed
  - kinds: [PersistentVolume]
    ignore: [flexVolume]
    because: Kubernetes overlooks this one as a second source
  - kinds: [ResourceClaim, ResourceClaimTemplate]
    ignore: [adminAccess, uid, uID]
    because: admin access is checked when the claim is valid, and Kubernetes misspells uid
  - { kinds: [TokenReview], ignore: [status.audiences, status.user], because: Kubernetes sends the client's own status back }
  - { kinds: [SelfSubjectRulesReview], ignore: [status.nonResourceRules], because: there are no default roles yet }
  - { kinds: [Binding], differs: the pod is looked up first; Kubernetes answers 500 to the invalid target }
