# The fields of a pod that have no case which shows their effect. `Struct.field` stands for everything below the field too.

# The node refuses the pod, or holds it while its driver is missing; `e2e/drivers/` has real ones. The value is the case that shows the event.
refused:
  PodSpec.resourceClaims: admission-resource-claim
  VolumeSource.awsElasticBlockStore: refused-aws-elastic-block-store
  VolumeSource.azureDisk: refused-azure-disk
  VolumeSource.azureFile: refused-azure-file
  VolumeSource.cephfs: refused-cephfs
  VolumeSource.cinder: refused-cinder
  VolumeSource.csi: refused-csi
  VolumeSource.fc: refused-fc
  VolumeSource.flexVolume: refused-flex-volume
  VolumeSource.flocker: refused-flocker
  VolumeSource.gcePersistentDisk: refused-gce-persistent-disk
  VolumeSource.gitRepo: refused-git-repo
  VolumeSource.glusterfs: refused-glusterfs
  VolumeSource.iscsi: refused-iscsi
  VolumeSource.nfs: refused-nfs
  VolumeSource.photonPersistentDisk: refused-photon-persistent-disk
  VolumeSource.portworxVolume: refused-portworx-volume
  VolumeSource.quobyte: refused-quobyte
  VolumeSource.rbd: refused-rbd
  VolumeSource.scaleIO: refused-scale-io
  VolumeSource.storageos: refused-storageos
  VolumeSource.vsphereVolume: refused-vsphere-volume

# Not the node's business. The value says who acts on the field.
elsewhere:
  Affinity.podAffinity: the scheduler
  Affinity.podAntiAffinity: the scheduler
  EphemeralVolumeSource.volumeClaimTemplate: the controller that creates the claim
  Lifecycle.stopSignal: the API server drops it, as long as Kubernetes has ContainerStopSignals off
  NodeAffinity.preferredDuringSchedulingIgnoredDuringExecution: the scheduler
  PodSecurityContext.windowsOptions: nodes with Windows
  PodSpec.preemptionPolicy: the scheduler
  PodSpec.priorityClassName: the API server, which turns it into `priority`
  PodSpec.schedulerName: the scheduler
  PodSpec.schedulingGates: the scheduler
  PodSpec.schedulingGroup: the scheduler
  PodSpec.serviceAccount: the API server, which copies it to `serviceAccountName`
  PodSpec.tolerations: the scheduler, and the controller that evicts pods from tainted nodes
  PodSpec.topologySpreadConstraints: the scheduler
  ResourceRequirements.claims: a driver for dynamic resource allocation
  SecurityContext.windowsOptions: nodes with Windows
  VolumeProjection.clusterTrustBundle: the API server drops it, as long as Kubernetes has ClusterTrustBundleProjection off
  VolumeProjection.podCertificate: the API server drops it, as long as Kubernetes has PodCertificateRequest off
