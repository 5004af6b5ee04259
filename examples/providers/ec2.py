#!/usr/bin/env python3
"""A provider for Amazon EC2. It needs the package boto3. `ec2.yaml` shows its settings.

An instance belongs to the cluster if it has the tag `trireme.io/cluster` with the setting `cluster`. Its tag `Name` is its node's name.
"""

import hashlib
import json
import shlex
import sys
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

Message = dict[str, Any]
OPERATIONS = ["list-machines", "power-off", "add-machine", "remove-machine"]
CLUSTER_TAG = "trireme.io/cluster"
# An instance that is stopping or shutting down may still write.
POWER = {"pending": "on", "running": "on", "stopping": "on", "shutting-down": "on", "stopped": "off"}
ADDRESSES = {"PrivateIpAddress": "InternalIP", "PublicIpAddress": "ExternalIP", "PrivateDnsName": "InternalDNS"}


class Settings(dict[str, str]):
    def __missing__(self, name: str) -> str:
        sys.exit(f"the setting {name} is missing")


def connect(settings: Settings, secrets: dict[str, str]) -> Any:
    """Without a Secret, boto3 uses the role of the master's own instance."""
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


def machine(instance: Message, region: str) -> Message:
    tags = {tag["Key"]: tag["Value"] for tag in instance["Tags"]}
    zone = instance["Placement"]["AvailabilityZone"]
    return {
        "name": tags.get("Name", instance["InstanceId"]),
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
    name, zone = request["machine"]["name"], request["machine"]["zone"]
    if instances(ec2, settings, name):
        return
    tags = [{"Key": CLUSTER_TAG, "Value": settings["cluster"]}, {"Key": "Name", "Value": name}]
    options: Message = {"Placement": {"AvailabilityZone": zone}}
    if subnet := settings.get(f"subnet.{zone}"):
        options["SubnetId"] = subnet
    if groups := settings.get("securityGroups"):
        options["SecurityGroupIds"] = [group.strip() for group in groups.split(",")]
    if profile := settings.get("instanceProfile"):
        options["IamInstanceProfile"] = {"Name": profile}
    try:
        ec2.run_instances(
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
        if error.response["Error"]["Code"] != "IdempotentParameterMismatch":
            raise


def power_off(ec2: Any, name: str, settings: Settings) -> str:
    found = instances(ec2, settings, name)
    if not found:
        sys.exit(f"there is no instance {name}")
    if running := [instance["InstanceId"] for instance in found if instance["State"]["Name"] in ("running", "stopping")]:
        ec2.stop_instances(InstanceIds=running, Force=True)
        found = instances(ec2, settings, name)
    return "off" if found and all(POWER[instance["State"]["Name"]] == "off" for instance in existing(found)) else "on"


def answer(operation: str, request: Message) -> Message:
    if operation == "describe":
        return {"operations": OPERATIONS}
    settings = Settings(request["settings"])
    ec2 = connect(settings, request["secrets"])
    if operation == "list-machines":
        return {"machines": [machine(instance, settings["region"]) for instance in existing(instances(ec2, settings))]}
    name = request["machine"]["name"]
    if operation == "power-off":
        return {"power": power_off(ec2, name, settings)}
    if operation == "add-machine":
        add(ec2, request, settings)
    elif operation == "remove-machine":
        if ids := [instance["InstanceId"] for instance in existing(instances(ec2, settings, name))]:
            ec2.terminate_instances(InstanceIds=ids)
    else:
        sys.exit(f"this provider does not offer {operation}")
    return {}


if __name__ == "__main__":
    try:
        print(json.dumps(answer(sys.argv[1], json.load(sys.stdin))))
    except (BotoCoreError, ClientError) as error:
        sys.exit(str(error))
