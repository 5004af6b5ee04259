#!/usr/bin/env python3
"""A provider for Amazon EC2. It needs the package boto3. `ec2.yaml` shows its settings.

An instance belongs to the cluster if it has the tag `trireme.io/cluster` with the setting `cluster`. Its tag `Name` is its node's name.

While a zone is disrupted, DescribeInstances fails unless it names only instances in other zones. So only `list-machines` depends on it.
"""

import contextlib
import hashlib
import json
import os
import re
import shlex
import sys
import time
from collections import Counter
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

Message = dict[str, Any]
OPERATIONS = ["list-machines", "power-off", "power-on", "add-machine", "remove-machine"]
CLUSTER_TAG = "trireme.io/cluster"
# An instance that is stopping or shutting down may still write.
POWER = {"pending": "on", "running": "on", "stopping": "on", "shutting-down": "on", "stopped": "off"}
ADDRESSES = {"PrivateIpAddress": "InternalIP", "PublicIpAddress": "ExternalIP", "PrivateDnsName": "InternalDNS"}
SECRET_KEYS = {"accessKeyId", "secretAccessKey"}
NODE_NAME = re.compile(r"[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*")
# EC2 may not know a new instance for some seconds. These are the pauses before each attempt.
PAUSES_FOR_NEW_INSTANCE = [0, 1, 2, 4]


class Settings(dict[str, str]):
    def __missing__(self, name: str) -> str:
        sys.exit(f"the setting {name} is missing")


def connect(settings: Settings, secrets: dict[str, str]) -> Any:
    """Without a Secret, boto3 uses the role of the master's own instance."""
    if secrets and (missing := SECRET_KEYS - secrets.keys()):
        sys.exit(f"the Secret has no key {min(missing)}")
    return boto3.client(
        "ec2",
        region_name=settings["region"],
        endpoint_url=settings.get("endpoint"),
        aws_access_key_id=secrets.get("accessKeyId"),
        aws_secret_access_key=secrets.get("secretAccessKey"),
        aws_session_token=secrets.get("sessionToken"),
        # The leader repeats a call that fails.
        config=Config(connect_timeout=5, read_timeout=20, retries={"total_max_attempts": 2}),
    )


def instances(ec2: Any, settings: Settings, name: str | None = None) -> list[Message]:
    """Also those that were terminated in the last hour."""
    filters = [{"Name": f"tag:{CLUSTER_TAG}", "Values": [settings["cluster"]]}]
    if name:
        filters.append({"Name": "tag:Name", "Values": [name]})
    pages = ec2.get_paginator("describe_instances").paginate(Filters=filters)
    return [instance for page in pages for reservation in page["Reservations"] for instance in reservation["Instances"]]


def existing(found: list[Message]) -> list[Message]:
    return [instance for instance in found if instance["State"]["Name"] in POWER]


def instance_ids(ec2: Any, wanted: Message, settings: Settings) -> list[str]:
    """The leader sends the id of a machine that it has seen in a list."""
    if wanted.get("id", "").startswith("aws://"):
        return [wanted["id"].rpartition("/")[2]]
    for pause in PAUSES_FOR_NEW_INSTANCE:
        time.sleep(pause)
        if found := instances(ec2, settings, wanted["name"]):
            return [instance["InstanceId"] for instance in existing(found) or found]
    return []


def error_code(error: ClientError) -> str:
    return str(error.response["Error"]["Code"])


def name_tag(instance: Message) -> str:
    return next((tag["Value"] for tag in instance["Tags"] if tag["Key"] == "Name"), "")


def list_machines(ec2: Any, settings: Settings) -> list[Message]:
    """An instance whose name is not valid for a node is listed under its id. So are all but the oldest of those with one name."""
    seen: Counter[str] = Counter()
    machines = []
    for instance in sorted(existing(instances(ec2, settings)), key=lambda instance: instance["LaunchTime"]):
        name = name_tag(instance)
        seen[name] += 1
        is_usable = NODE_NAME.fullmatch(name) and len(name) <= 253 and seen[name] == 1
        machines.append(machine(instance, name if is_usable else instance["InstanceId"], settings["region"]))
    return machines


def machine(instance: Message, name: str, region: str) -> Message:
    zone = instance["Placement"]["AvailabilityZone"]
    return {
        "name": name,
        # The form that the driver for EBS expects.
        "id": f"aws:///{zone}/{instance['InstanceId']}",
        "zone": zone,
        "region": region,
        "addresses": [{"type": kind, "address": instance[field]} for field, kind in ADDRESSES.items() if instance.get(field)],
        "power": POWER[instance["State"]["Name"]],
    }


def user_data(request: Message, settings: Settings) -> str:
    """The image has Trireme's package, or the setting `prepare` installs it."""
    wanted, join = request["machine"], request.get("join")
    if not join:
        sys.exit("a new machine can only join a cluster that `trireme init` has made")
    words = ["trireme", "join", join["master"], "--role", "node", "--name", wanted["name"], "--zone", wanted["zone"]]
    words += ["--set", "cloud-provider=external"]
    if pods := wanted["capacity"].get("pods"):
        words += ["--set", f"max-pods={pods}"]
    lines = ["#!/bin/sh -e", settings.get("prepare", ""), f"export TRIREME_TOKEN={shlex.quote(join['token'])}", shlex.join(words)]
    return "\n".join(lines) + "\n"


def add(ec2: Any, request: Message, settings: Settings) -> None:
    try:
        ids = [instance["InstanceId"] for instance in existing(instances(ec2, settings, request["machine"]["name"]))]
    except (BotoCoreError, ClientError):
        # A zone may be disrupted. The client token still prevents a second instance.
        ids = []
    for instance_id in ids or launch(ec2, request, settings):
        allow_pod_traffic(ec2, instance_id)


def allow_pod_traffic(ec2: Any, instance_id: str) -> None:
    """Nodes of one subnet route the packets of pods directly, which EC2's source/destination check would drop."""
    for pause in PAUSES_FOR_NEW_INSTANCE:
        time.sleep(pause)
        try:
            ec2.modify_instance_attribute(InstanceId=instance_id, SourceDestCheck={"Value": False})
            return
        except ClientError as error:
            if error_code(error) != "InvalidInstanceID.NotFound" or pause == PAUSES_FOR_NEW_INSTANCE[-1]:
                raise


def launch(ec2: Any, request: Message, settings: Settings) -> list[str]:
    name, zone = request["machine"]["name"], request["machine"]["zone"]
    tags = [{"Key": CLUSTER_TAG, "Value": settings["cluster"]}, {"Key": "Name", "Value": name}]
    options: Message = {"Placement": {"AvailabilityZone": zone}}
    if subnet := settings.get(f"subnet.{zone}"):
        options["SubnetId"] = subnet
    if groups := settings.get("securityGroups"):
        options["SecurityGroupIds"] = [group.strip() for group in groups.split(",")]
    if profile := settings.get("instanceProfile"):
        options["IamInstanceProfile"] = {"Name": profile}
    try:
        launched = ec2.run_instances(
            ImageId=settings["image"],
            InstanceType=settings["instanceType"],
            MinCount=1,
            MaxCount=1,
            # A new instance may not be listed yet. EC2 starts only one for each token.
            ClientToken=hashlib.sha256(f"{settings['cluster']}/{name}".encode()).hexdigest(),
            UserData=user_data(request, settings),
            # Keeps pods from reading the user data, which has the token.
            MetadataOptions={"HttpTokens": "required", "HttpPutResponseHopLimit": 1},
            TagSpecifications=[{"ResourceType": "instance", "Tags": tags}],
            **options,
        )
    except ClientError as error:
        # An earlier call has started it, with another join token.
        if error_code(error) != "IdempotentParameterMismatch":
            raise
        return instance_ids(ec2, request["machine"], settings)
    return [instance["InstanceId"] for instance in launched["Instances"]]


def power_off(ec2: Any, ids: list[str]) -> str:
    options: Message = {"Force": True}
    # Without it, EC2 first waits for a clean shutdown. Older versions of boto3 do not know it.
    if "SkipOsShutdown" in ec2.meta.service_model.operation_model("StopInstances").input_shape.members:
        options["SkipOsShutdown"] = True
    states = []
    try:
        states = [change["CurrentState"]["Name"] for change in ec2.stop_instances(InstanceIds=ids, **options)["StoppingInstances"]]
    except ClientError as error:
        # The instance is still starting, or is terminated.
        if error_code(error) != "IncorrectInstanceState":
            raise
    # This fails if the instance's own zone is disrupted. A later StopInstances then shows when it has stopped.
    with contextlib.suppress(BotoCoreError, ClientError):
        reservations = ec2.describe_instances(InstanceIds=ids)["Reservations"]
        states = [instance["State"]["Name"] for reservation in reservations for instance in reservation["Instances"]]
    return "off" if states and all(state in ("stopped", "terminated") for state in states) else "on"


def remove(ec2: Any, ids: list[str]) -> None:
    try:
        if ids:
            ec2.terminate_instances(InstanceIds=ids)
    except ClientError as error:
        # EC2 forgets an instance an hour after its end.
        if error_code(error) != "InvalidInstanceID.NotFound":
            raise


def answer(operation: str, request: Message) -> Message:
    if operation == "describe":
        return {"operations": OPERATIONS}
    if operation not in OPERATIONS:
        sys.exit(f"this provider does not offer {operation}")
    settings = Settings(request["settings"])
    ec2 = connect(settings, request["secrets"])
    if operation == "list-machines":
        return {"machines": list_machines(ec2, settings)}
    if operation == "add-machine":
        add(ec2, request, settings)
        return {}
    ids = instance_ids(ec2, request["machine"], settings)
    if operation == "remove-machine":
        remove(ec2, ids)
        return {}
    if not ids:
        sys.exit(f"there is no instance {request['machine']['name']}")
    if operation == "power-off":
        return {"power": power_off(ec2, ids)}
    ec2.start_instances(InstanceIds=ids)
    return {}


if __name__ == "__main__":
    try:
        print(json.dumps(answer(sys.argv[1], json.load(sys.stdin))))
    except (BotoCoreError, ClientError) as error:
        print(error, file=sys.stderr)
        is_throttled = isinstance(error, ClientError) and error_code(error) == "RequestLimitExceeded"
        sys.exit(os.EX_TEMPFAIL if is_throttled else 1)
