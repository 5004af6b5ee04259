# Kinds of volumes that need a driver or a server that is not there, or that Kubernetes has dropped. These
# answers are not recorded: they say that the pod waits, and that an event names the kind.

refused-aws-elastic-block-store:
  pod: { volumes: [{ name: data, awsElasticBlockStore: { volumeID: disk } }] }
  container: { volumeMounts: [{ name: data, mountPath: /data }] }
  mentions: [awsElasticBlockStore]
  upstream:
    source: cmd/kubelet/app/plugins.go
    answer: ["pod: Pending", "main: waiting, ContainerCreating", "Warning, FailedMount: mentions [awsElasticBlockStore]"]
refused-azure-disk:
  pod: { volumes: [{ name: data, azureDisk: { diskName: disk, diskURI: "https://192.0.2.1/disk" } }] }
  container: { volumeMounts: [{ name: data, mountPath: /data }] }
  mentions: [azureDisk]
  upstream:
    source: cmd/kubelet/app/plugins.go
    answer: ["pod: Pending", "main: waiting, ContainerCreating", "Warning, FailedMount: mentions [azureDisk]"]
refused-azure-file:
  pod: { volumes: [{ name: data, azureFile: { secretName: login, shareName: share } }] }
  container: { volumeMounts: [{ name: data, mountPath: /data }] }
  mentions: [azureFile]
  upstream:
    source: cmd/kubelet/app/plugins.go
    answer: ["pod: Pending", "main: waiting, ContainerCreating", "Warning, FailedMount: mentions [azureFile]"]
refused-cephfs:
  pod: { volumes: [{ name: data, cephfs: { monitors: [192.0.2.1] } }] }
  container: { volumeMounts: [{ name: data, mountPath: /data }] }
  mentions: [cephfs]
  upstream:
    source: cmd/kubelet/app/plugins.go
    answer: ["pod: Pending", "main: waiting, ContainerCreating", "Warning, FailedMount: mentions [cephfs]"]
refused-cinder:
  pod: { volumes: [{ name: data, cinder: { volumeID: disk } }] }
  container: { volumeMounts: [{ name: data, mountPath: /data }] }
  mentions: [cinder]
  upstream:
    source: cmd/kubelet/app/plugins.go
    answer: ["pod: Pending", "main: waiting, ContainerCreating", "Warning, FailedMount: mentions [cinder]"]
refused-csi:
  pod: { volumes: [{ name: data, csi: { driver: absent.example.test } }] }
  container: { volumeMounts: [{ name: data, mountPath: /data }] }
  mentions: [csi]
  upstream:
    source: cmd/kubelet/app/plugins.go
    answer: ["pod: Pending", "main: waiting, ContainerCreating", "Warning, FailedMount: mentions [csi]"]
refused-fc:
  pod: { volumes: [{ name: data, fc: { wwids: [disk] } }] }
  container: { volumeMounts: [{ name: data, mountPath: /data }] }
  mentions: [fc]
  upstream:
    source: cmd/kubelet/app/plugins.go
    answer: ["pod: Pending", "main: waiting, ContainerCreating", "Warning, FailedMount: mentions [fc]"]
refused-flex-volume:
  pod: { volumes: [{ name: data, flexVolume: { driver: example/absent } }] }
  container: { volumeMounts: [{ name: data, mountPath: /data }] }
  mentions: [flexVolume]
  upstream:
    source: cmd/kubelet/app/plugins.go
    answer: ["pod: Pending", "main: waiting, ContainerCreating", "Warning, FailedMount: mentions [flexVolume]"]
refused-flocker:
  pod: { volumes: [{ name: data, flocker: { datasetName: disk } }] }
  container: { volumeMounts: [{ name: data, mountPath: /data }] }
  mentions: [flocker]
  upstream:
    source: cmd/kubelet/app/plugins.go
    answer: ["pod: Pending", "main: waiting, ContainerCreating", "Warning, FailedMount: mentions [flocker]"]
refused-gce-persistent-disk:
  pod: { volumes: [{ name: data, gcePersistentDisk: { pdName: disk } }] }
  container: { volumeMounts: [{ name: data, mountPath: /data }] }
  mentions: [gcePersistentDisk]
  upstream:
    source: cmd/kubelet/app/plugins.go
    answer: ["pod: Pending", "main: waiting, ContainerCreating", "Warning, FailedMount: mentions [gcePersistentDisk]"]
refused-git-repo:
  pod: { volumes: [{ name: data, gitRepo: { repository: /absent } }] }
  container: { volumeMounts: [{ name: data, mountPath: /data }] }
  mentions: [gitRepo]
  upstream:
    source: cmd/kubelet/app/plugins.go
    answer: ["pod: Pending", "main: waiting, ContainerCreating", "Warning, FailedMount: mentions [gitRepo]"]
refused-glusterfs:
  pod: { volumes: [{ name: data, glusterfs: { endpoints: servers, path: disk } }] }
  container: { volumeMounts: [{ name: data, mountPath: /data }] }
  mentions: [glusterfs]
  upstream:
    source: cmd/kubelet/app/plugins.go
    answer: ["pod: Pending", "main: waiting, ContainerCreating", "Warning, FailedMount: mentions [glusterfs]"]
refused-iscsi:
  pod: { volumes: [{ name: data, iscsi: { targetPortal: "127.0.0.1:1", iqn: "iqn.2001-04.test.example:disk", lun: 0 } }] }
  container: { volumeMounts: [{ name: data, mountPath: /data }] }
  mentions: [iscsi]
  upstream:
    source: cmd/kubelet/app/plugins.go
    answer: ["pod: Pending", "main: waiting, ContainerCreating", "Warning, FailedMount: mentions [iscsi]"]
refused-nfs:
  pod: { volumes: [{ name: data, nfs: { server: 127.0.0.1, path: /absent } }] }
  container: { volumeMounts: [{ name: data, mountPath: /data }] }
  mentions: [nfs]
  upstream:
    source: cmd/kubelet/app/plugins.go
    answer: ["pod: Pending", "main: waiting, ContainerCreating", "Warning, FailedMount: mentions [nfs]"]
refused-photon-persistent-disk:
  pod: { volumes: [{ name: data, photonPersistentDisk: { pdID: disk } }] }
  container: { volumeMounts: [{ name: data, mountPath: /data }] }
  mentions: [photonPersistentDisk]
  upstream:
    source: cmd/kubelet/app/plugins.go
    answer: ["pod: Pending", "main: waiting, ContainerCreating", "Warning, FailedMount: mentions [photonPersistentDisk]"]
refused-portworx-volume:
  pod: { volumes: [{ name: data, portworxVolume: { volumeID: disk } }] }
  container: { volumeMounts: [{ name: data, mountPath: /data }] }
  mentions: [portworxVolume]
  upstream:
    source: cmd/kubelet/app/plugins.go
    answer: ["pod: Pending", "main: waiting, ContainerCreating", "Warning, FailedMount: mentions [portworxVolume]"]
refused-quobyte:
  pod: { volumes: [{ name: data, quobyte: { registry: "192.0.2.1:1", volume: disk } }] }
  container: { volumeMounts: [{ name: data, mountPath: /data }] }
  mentions: [quobyte]
  upstream:
    source: cmd/kubelet/app/plugins.go
    answer: ["pod: Pending", "main: waiting, ContainerCreating", "Warning, FailedMount: mentions [quobyte]"]
refused-rbd:
  pod: { volumes: [{ name: data, rbd: { monitors: [192.0.2.1], image: disk } }] }
  container: { volumeMounts: [{ name: data, mountPath: /data }] }
  mentions: [rbd]
  upstream:
    source: cmd/kubelet/app/plugins.go
    answer: ["pod: Pending", "main: waiting, ContainerCreating", "Warning, FailedMount: mentions [rbd]"]
refused-scale-io:
  pod: { volumes: [{ name: data, scaleIO: { gateway: "https://192.0.2.1", system: storage, volumeName: disk, secretRef: { name: login } } }] }
  container: { volumeMounts: [{ name: data, mountPath: /data }] }
  mentions: [scaleIO]
  upstream:
    source: cmd/kubelet/app/plugins.go
    answer: ["pod: Pending", "main: waiting, ContainerCreating", "Warning, FailedMount: mentions [scaleIO]"]
refused-storageos:
  pod: { volumes: [{ name: data, storageos: { volumeName: disk } }] }
  container: { volumeMounts: [{ name: data, mountPath: /data }] }
  mentions: [storageos]
  upstream:
    source: cmd/kubelet/app/plugins.go
    answer: ["pod: Pending", "main: waiting, ContainerCreating", "Warning, FailedMount: mentions [storageos]"]
refused-vsphere-volume:
  pod: { volumes: [{ name: data, vsphereVolume: { volumePath: disk } }] }
  container: { volumeMounts: [{ name: data, mountPath: /data }] }
  mentions: [vsphereVolume]
  upstream:
    source: cmd/kubelet/app/plugins.go
    answer: ["pod: Pending", "main: waiting, ContainerCreating", "Warning, FailedMount: mentions [vsphereVolume]"]
