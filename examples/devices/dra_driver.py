"""The driver widgets.trireme.io for dynamic resource allocation: publishes a node's widgets, and prepares the claims of its pods."""

import json
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1]))

import urllib3
from kubernetes import client, config, watch

import node_plugin
import widgets
from node_plugin import Message, grpc, holds, log, logged_call

dra, dra_services = grpc.protos_and_services("dra.proto")
health_api, health_services = grpc.protos_and_services("dra_health.proto")

DRIVER = "widgets.trireme.io"
CDI_KIND = f"{DRIVER}/widget"
COLORS = ["red", "green"]
# The limit of one ResourceSlice.
MAX_DEVICES = 128
RETRY_SECONDS = 1
WATCH_SECONDS = 300


class ClaimError(Exception):
    pass


@dataclass
class Driver:
    node: str
    hardware: widgets.Widgets
    cdi_dir: Path
    hold_dir: Path | None
    resources: client.ResourceV1Api

    def spec_file(self, claim: Message) -> Path:
        return self.cdi_dir / f"{DRIVER}-{self.node}-{claim.uid}.json"

    def NodePrepareResources(self, request: Message, context: grpc.ServicerContext) -> Message:
        subject = ",".join(claim.name for claim in request.claims)
        response = dra.NodePrepareResourcesResponse()
        with logged_call("NodePrepareResources", subject, context), holds(self.hold_dir, "NodePrepareResources", subject):
            for claim in request.claims:
                try:
                    response.claims[claim.uid].devices.extend(self.prepare(claim))
                except ClaimError as error:
                    log(f"failed to prepare {claim.name}: {error}")
                    response.claims[claim.uid].error = str(error)
        return response

    def allocated_widgets(self, claim: Message) -> list[dict[str, Any]]:
        try:
            stored = json.loads(self.resources.read_namespaced_resource_claim(claim.name, claim.namespace, _preload_content=False).data)
        except client.ApiException as error:
            raise ClaimError(f"failed to read the claim: {error.reason}") from error
        allocation = stored.get("status", {}).get("allocation")
        if stored["metadata"]["uid"] != claim.uid or not allocation:
            raise ClaimError("the claim was replaced, or is not allocated")
        results = [result for result in allocation["devices"].get("results", []) if result["driver"] == DRIVER]
        for result in results:
            if result["pool"] != self.node or result["device"] not in self.hardware.names():
                raise ClaimError(f"{result['pool']}/{result['device']} is not a widget of {self.node}")
        return results

    def prepare(self, claim: Message) -> list[Message]:
        """Writes a CDI spec, from which the container runtime learns what each widget adds to a container."""
        edits = {}
        prepared = []
        for result in self.allocated_widgets(claim):
            widget = result["device"]
            name = f"{claim.uid}-{widget}"
            node = {"path": f"/dev/{widget}", "hostPath": widgets.HOST_DEVICE}
            edits[name] = {"env": [f"{widget.upper().replace('-', '_')}={self.node}"], "deviceNodes": [node]}
            ids = [f"{CDI_KIND}={name}"]
            prepared.append(dra.Device(request_names=[result["request"]], pool_name=self.node, device_name=widget, cdi_device_ids=ids))
        if edits:
            devices = [{"name": name, "containerEdits": edit} for name, edit in edits.items()]
            node_plugin.write_atomically(self.spec_file(claim), json.dumps({"cdiVersion": "0.6.0", "kind": CDI_KIND, "devices": devices}))
        return prepared

    def NodeUnprepareResources(self, request: Message, context: grpc.ServicerContext) -> Message:
        subject = ",".join(claim.name for claim in request.claims)
        with logged_call("NodeUnprepareResources", subject, context), holds(self.hold_dir, "NodeUnprepareResources", subject):
            for claim in request.claims:
                self.spec_file(claim).unlink(missing_ok=True)
            return dra.NodeUnprepareResourcesResponse(claims={claim.uid: {} for claim in request.claims})

    def NodeWatchResources(self, request: Message, context: grpc.ServicerContext) -> Iterator[Message]:
        with logged_call("NodeWatchResources", self.node, context):
            for health in self.hardware.watch_health(context.is_active):
                yield health_api.NodeWatchResourcesResponse(devices=[self.report(name, works) for name, works in health.items()])

    def report(self, widget: str, works: bool) -> Message:
        return health_api.DeviceHealth(
            device={"pool_name": self.node, "device_name": widget},
            health="HEALTHY" if works else "UNHEALTHY",
            message="" if works else "the widget is broken",
            last_updated_time=int(time.time()),
        )

    def publish(self, name: str) -> None:
        node = client.CoreV1Api(self.resources.api_client).read_node(self.node)
        owner = {"apiVersion": "v1", "kind": "Node", "name": self.node, "uid": node.metadata.uid, "controller": True}
        devices = [
            {
                "name": widget,
                "attributes": {"index": {"int": number}, "color": {"string": COLORS[number % len(COLORS)]}},
                "capacity": {"memory": {"value": f"{number + 1}Gi"}},
            }
            for number, widget in enumerate(self.hardware.names())
        ]
        pool = {"name": self.node, "generation": 1, "resourceSliceCount": 1}
        resource_slice = {
            "apiVersion": "resource.k8s.io/v1",
            "kind": "ResourceSlice",
            "metadata": {"name": name, "ownerReferences": [owner]},
            "spec": {"driver": DRIVER, "nodeName": self.node, "pool": pool, "devices": devices},
        }
        apply = "application/apply-patch+yaml"
        self.resources.patch_resource_slice(name, resource_slice, field_manager=DRIVER, force=True, _content_type=apply)
        log(f"published {name}")

    def keep_published(self) -> None:
        """A node's agent deletes the node's slices when it starts, since their drivers may be gone."""
        name = f"{self.node}-{DRIVER}"
        while True:
            try:
                # The version from before the write, so that no deletion is missed.
                selector = f"metadata.name={name}"
                version = self.resources.list_resource_slice(field_selector=selector).metadata.resource_version
                self.publish(name)
                options = {"field_selector": selector, "resource_version": version, "timeout_seconds": WATCH_SECONDS}
                for event in watch.Watch().stream(self.resources.list_resource_slice, **options):
                    if event["type"] == "DELETED":
                        break
            except (client.ApiException, urllib3.exceptions.HTTPError) as error:
                log(f"failed to publish {name}: {' '.join(str(error).split())}; retrying")
                time.sleep(RETRY_SECONDS)


def main() -> None:
    parser = node_plugin.argument_parser(__doc__)
    parser.add_argument("--node", required=True, help="the node's name")
    parser.add_argument("--cdi-dir", type=Path, default="/var/run/cdi", help="a folder in which the container runtime finds CDI specs")
    widgets.add_arguments(parser)
    options = parser.parse_args()
    if options.devices > MAX_DEVICES:
        parser.error(f"--devices can be at most {MAX_DEVICES}")
    config.load_config()
    options.cdi_dir.mkdir(parents=True, exist_ok=True)
    hardware = widgets.Widgets(options.devices, options.unhealthy)
    driver = Driver(options.node, hardware, options.cdi_dir, options.hold_dir, client.ResourceV1Api())
    socket = options.kubelet_dir / "plugins" / DRIVER / "dra.sock"
    services = (dra_services.add_DRAPluginServicer_to_server, health_services.add_DRAResourceHealthServicer_to_server)
    server = node_plugin.serve(socket, driver, *services)
    versions = ["v1.DRAPlugin", "v1alpha1.DRAResourceHealth"]
    registration = node_plugin.register(options.kubelet_dir, "DRAPlugin", DRIVER, socket, versions)
    node_plugin.serve_until_signal(registration, server, work=driver.keep_published)


if __name__ == "__main__":
    main()
