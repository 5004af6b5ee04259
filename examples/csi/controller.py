"""The controller of the CSI driver zonal.csi.trireme.io.

It does through the API what the sidecars external-provisioner, external-attacher and external-resizer do for other drivers.
"""

import argparse
import json
import math
import os
import random
import threading
import time
import zlib
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from kubernetes import client, config, watch
from kubernetes.utils import parse_quantity

from storage import DRIVER, FORMAT_COMMANDS, ZONE_KEY, Disk, StorageError

Object = dict[str, Any]

FINALIZER = "external-attacher/zonal-csi-trireme-io"
# On a VolumeAttachment: `ZONE/VOLUME`. Its volume and its node may be gone when it is deleted.
DISK_NOTE = f"{DRIVER}/disk"
ACCESS_MODES = {"ReadWriteOnce", "ReadWriteOncePod", "ReadOnlyMany"}
MEBIBYTE = 1 << 20
WORKERS = 8
RETRY_SECONDS = 1
WATCH_SECONDS = 300


def log(line: str) -> None:
    # One write, so that the lines of threads do not mix.
    os.write(1, f"{line}\n".encode())


def call(method: Callable[..., Any], *arguments: object, **options: object) -> Object:
    """Returns plain JSON, which takes a fraction of the time of the package's classes."""
    return json.loads(method(*arguments, _preload_content=False, **options).data)


def patch(method: Callable[..., Any], *arguments: object) -> Object:
    return call(method, *arguments, _content_type="application/merge-patch+json")


def requested_bytes(claim: Object) -> int:
    return math.ceil(parse_quantity(claim["spec"]["resources"]["requests"]["storage"]) / MEBIBYTE) * MEBIBYTE


def quantity(size_bytes: int) -> Object:
    return {"storage": f"{size_bytes // MEBIBYTE}Mi"}


class Controller:
    def __init__(self, storage: Path) -> None:
        self.storage_folder = storage
        settings = client.Configuration.get_default_copy()
        settings.connection_pool_maxsize = 3 * (WORKERS + 1)
        api = client.ApiClient(settings)
        self.core = client.CoreV1Api(api)
        self.storage = client.StorageV1Api(api)
        self.locks: dict[str, threading.Lock] = {}

    def disk(self, volume: Object) -> Disk:
        source = volume["spec"]["csi"]
        return Disk(self.storage_folder, source.get("volumeAttributes", {}).get("zone", ""), source["volumeHandle"])

    def lock(self, disk: Disk) -> threading.Lock:
        return self.locks.setdefault(disk.name, threading.Lock())

    def zone_of(self, node: str) -> str:
        """The node has this label once the driver has registered there."""
        zone = call(self.core.read_node, node)["metadata"].get("labels", {}).get(ZONE_KEY)
        if not zone:
            raise StorageError(f"the driver has not registered on {node}")
        return zone

    def reconcile_claim(self, claim: Object) -> None:
        notes = claim["metadata"].get("annotations", {})
        if notes.get("volume.kubernetes.io/storage-provisioner") != DRIVER or "deletionTimestamp" in claim["metadata"]:
            return
        status = claim.get("status", {})
        if not claim["spec"].get("volumeName"):
            try:
                self.provision(claim, notes.get("volume.kubernetes.io/selected-node"))
            except StorageError as error:
                self.warn(claim, "ProvisioningFailed", str(error))
                raise
        elif status.get("phase") == "Bound":
            granted = status.get("allocatedResources") or status["capacity"]
            if requested_bytes(claim) > parse_quantity(granted["storage"]):
                self.expand(claim)

    def provision(self, claim: Object, node: str | None) -> None:
        spec = claim["spec"]
        storage_class = call(self.storage.read_storage_class, spec["storageClassName"])
        if not node and storage_class.get("volumeBindingMode") == "WaitForFirstConsumer":
            return
        file_system = storage_class.get("parameters", {}).get("csi.storage.k8s.io/fstype", "ext4")
        if file_system not in FORMAT_COMMANDS:
            raise StorageError(f"the file system {file_system} is not one of {', '.join(FORMAT_COMMANDS)}")
        if not set(spec["accessModes"]) <= ACCESS_MODES:
            raise StorageError(f"a disk has only the access modes {', '.join(sorted(ACCESS_MODES))}")
        if spec.keys() & {"dataSource", "dataSourceRef", "selector", "volumeAttributesClassName"}:
            raise StorageError("the driver supports neither data sources, selectors nor classes of attributes")
        zone = self.zone_of(node) if node else self.choose_zone(claim, storage_class)
        disk = Disk(self.storage_folder, zone, f"pvc-{claim['metadata']['uid']}")
        source: Object = {"driver": DRIVER, "volumeHandle": disk.name, "volumeAttributes": {"zone": zone}}
        if spec.get("volumeMode") != "Block":
            source["fsType"] = file_system
        with self.lock(disk):
            disk.create(requested_bytes(claim), source.get("fsType"))
        in_zone = {"matchExpressions": [{"key": ZONE_KEY, "operator": "In", "values": [zone]}]}
        volume = {
            "metadata": {"name": disk.name, "annotations": {"pv.kubernetes.io/provisioned-by": DRIVER}},
            "spec": {
                "csi": source,
                "capacity": quantity(disk.file.stat().st_size),
                "accessModes": spec["accessModes"],
                "volumeMode": spec.get("volumeMode"),
                "claimRef": reference(claim),
                "storageClassName": spec["storageClassName"],
                "persistentVolumeReclaimPolicy": storage_class["reclaimPolicy"],
                "mountOptions": storage_class.get("mountOptions"),
                "nodeAffinity": {"required": {"nodeSelectorTerms": [in_zone]}},
            },
        }
        if create(self.core.create_persistent_volume, volume):
            log(f"provisioned {disk.name} in {zone}")

    def choose_zone(self, claim: Object, storage_class: Object) -> str:
        zones = {node["metadata"]["labels"][ZONE_KEY] for node in call(self.core.list_node, label_selector=ZONE_KEY)["items"]}
        if terms := storage_class.get("allowedTopologies"):
            rules = [rule for term in terms for rule in term["matchLabelExpressions"] if rule["key"] == ZONE_KEY]
            zones &= {zone for rule in rules for zone in rule["values"]}
        if not zones:
            raise StorageError("the driver has not registered in any zone that the class allows")
        # The same zone in each attempt.
        return random.Random(claim["metadata"]["uid"]).choice(sorted(zones))

    def expand(self, claim: Object) -> None:
        """Grows the disk. The node then grows the device and the file system, and reports the claim's new capacity."""
        metadata = claim["metadata"]
        disk = self.disk(call(self.core.read_persistent_volume, claim["spec"]["volumeName"]))
        with self.lock(disk):
            disk.grow(requested_bytes(claim))
        size = quantity(disk.file.stat().st_size)
        patch(self.core.patch_persistent_volume, claim["spec"]["volumeName"], {"spec": {"capacity": size}})
        status = {
            "allocatedResources": size,
            "allocatedResourceStatuses": {"storage": "NodeResizePending"},
            "conditions": [{"type": "FileSystemResizePending", "status": "True"}],
        }
        change = {"metadata": {"resourceVersion": metadata["resourceVersion"]}, "status": status}
        patch(self.core.patch_namespaced_persistent_volume_claim_status, metadata["name"], metadata["namespace"], change)
        log(f"expanded {disk.name} to {size['storage']}")

    def warn(self, claim: Object, reason: str, message: str) -> None:
        """One event for each claim and message, however often the attempt is repeated."""
        name = f"{claim['metadata']['uid']}.{zlib.crc32(message.encode()):x}"
        event: Object = {"metadata": {"name": name}, "involvedObject": reference(claim), "source": {"component": DRIVER}}
        event |= {"type": "Warning", "reason": reason, "message": message}
        create(self.core.create_namespaced_event, claim["metadata"]["namespace"], event)

    def reconcile_volume(self, volume: Object) -> None:
        is_ours = volume["metadata"].get("annotations", {}).get("pv.kubernetes.io/provisioned-by") == DRIVER
        is_released = volume.get("status", {}).get("phase") == "Released"
        if not is_ours or not is_released or volume["spec"]["persistentVolumeReclaimPolicy"] != "Delete":
            return
        disk = self.disk(volume)
        with self.lock(disk):
            disk.delete()
        if "deletionTimestamp" not in volume["metadata"]:
            call(self.core.delete_persistent_volume, volume["metadata"]["name"])
            log(f"deleted {disk.name}")

    def reconcile_attachment(self, attachment: Object) -> None:
        if attachment["spec"]["attacher"] != DRIVER:
            return
        status = attachment.get("status", {})
        is_deleted = "deletionTimestamp" in attachment["metadata"]
        try:
            if is_deleted:
                self.detach(attachment)
            elif not status.get("attached"):
                self.attach(attachment)
        except StorageError as error:
            field = "detachError" if is_deleted else "attachError"
            if status.get(field, {}).get("message") != str(error):
                patch(
                    self.storage.patch_volume_attachment_status,
                    attachment["metadata"]["name"],
                    {"status": {field: {"message": str(error)}}},
                )
            raise

    def attach(self, attachment: Object) -> None:
        metadata = attachment["metadata"]
        node = attachment["spec"]["nodeName"]
        volume = call(self.core.read_persistent_volume, attachment["spec"]["source"]["persistentVolumeName"])
        disk = self.disk(volume)
        if FINALIZER not in metadata.get("finalizers", []):
            # The finalizer comes first, so that no disk stays attached without its VolumeAttachment. The change brings us back here.
            self.set_finalizers(attachment, [*metadata.get("finalizers", []), FINALIZER], {DISK_NOTE: f"{disk.zone}/{disk.name}"})
            return
        if self.zone_of(node) != disk.zone:
            raise StorageError(f"{disk.name} is in the zone {disk.zone}, and {node} is not")
        with self.lock(disk):
            disk.attach(node, shared=volume["spec"]["accessModes"] == ["ReadOnlyMany"])
        status = {"attached": True, "attachmentMetadata": {"node": node}, "attachError": None}
        patch(self.storage.patch_volume_attachment_status, metadata["name"], {"status": status})
        log(f"attached {disk.name} to {node}")

    def detach(self, attachment: Object) -> None:
        metadata = attachment["metadata"]
        if FINALIZER not in metadata.get("finalizers", []):
            return
        node = attachment["spec"]["nodeName"]
        disk = Disk(self.storage_folder, *metadata["annotations"][DISK_NOTE].split("/"))
        with self.lock(disk):
            was_in_use = disk.detach(node)
        log(f"detached {disk.name} from {node}" + (" by force" if was_in_use else ""))
        self.set_finalizers(attachment, [other for other in metadata["finalizers"] if other != FINALIZER], {})

    def set_finalizers(self, attachment: Object, finalizers: list[str], notes: dict[str, str]) -> None:
        metadata = attachment["metadata"]
        change = {"resourceVersion": metadata["resourceVersion"], "finalizers": finalizers, "annotations": notes}
        patch(self.storage.patch_volume_attachment, metadata["name"], {"metadata": change})


def reference(claim: Object) -> Object:
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim"} | {key: claim["metadata"][key] for key in ("namespace", "name", "uid")}


def create(method: Callable[..., Any], *arguments: object) -> bool:
    """Returns False if the object exists."""
    try:
        call(method, *arguments)
    except client.ApiException as error:
        if error.status != 409:
            raise
        return False
    return True


class Loop:
    """Reconciles the latest state of each object of a kind, one attempt at a time, until that succeeds."""

    def __init__(self, list_objects: Callable[..., Any], reconcile: Callable[[Object], None]) -> None:
        self.list_objects = list_objects
        self.reconcile = reconcile
        self.objects: dict[str, Object] = {}
        self.changed: set[str] = set()
        self.retrying: set[str] = set()
        self.workers = [ThreadPoolExecutor(1) for _ in range(WORKERS)]

    def watch(self) -> None:
        while True:
            # Each watch starts with all objects that exist.
            self.objects.clear()
            for event in watch.Watch().stream(self.list_objects, timeout_seconds=WATCH_SECONDS, deserialize=False):
                metadata = event["object"]["metadata"]
                key = f"{metadata.get('namespace', '')}/{metadata['name']}".lstrip("/")
                if event["type"] == "DELETED":
                    self.objects.pop(key, None)
                else:
                    self.objects[key] = event["object"]
                    self.enqueue(key)

    def enqueue(self, key: str) -> None:
        if key not in self.changed:
            self.changed.add(key)
            self.workers[hash(key) % WORKERS].submit(self.attempt, key)

    def retry(self, key: str) -> None:
        self.retrying.discard(key)
        self.enqueue(key)

    def attempt(self, key: str) -> None:
        self.changed.discard(key)
        try:
            if latest := self.objects.get(key):
                self.reconcile(latest)
        except Exception as error:
            cause = f"{error.status} {error.body!s}".strip() if isinstance(error, client.ApiException) else error
            log(f"failed to reconcile {key}: {cause}; retrying")
            if key not in self.retrying:
                self.retrying.add(key)
                threading.Timer(RETRY_SECONDS, self.retry, [key]).start()


def keep_watching(loop: Loop) -> None:
    """Disks must move just when machines fail, and a master may be among them."""
    while True:
        try:
            loop.watch()
        except Exception as error:
            log(f"failed to watch: {' '.join(str(error).split())}; retrying")
            time.sleep(RETRY_SECONDS)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--storage", required=True, type=Path, help="the folder that stands for the storage system")
    options = parser.parse_args()
    config.load_config()
    controller = Controller(options.storage.resolve())
    loops = [
        Loop(controller.core.list_persistent_volume_claim_for_all_namespaces, controller.reconcile_claim),
        Loop(controller.core.list_persistent_volume, controller.reconcile_volume),
        Loop(controller.storage.list_volume_attachment, controller.reconcile_attachment),
    ]
    for loop in loops[1:]:
        threading.Thread(target=keep_watching, args=[loop], daemon=True).start()
    log("watching")
    keep_watching(loops[0])


if __name__ == "__main__":
    main()
