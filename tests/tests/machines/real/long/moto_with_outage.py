"""Runs moto's server. While the file `outage` exists, DescribeInstances fails unless it names instances.

AWS documents that behaviour for the time in which a zone is disrupted.
"""

from pathlib import Path

from moto.ec2.exceptions import EC2ClientError
from moto.ec2.responses.instances import InstanceResponse
from moto.server import main

describe_instances = InstanceResponse.describe_instances


def describe_unless_disrupted(response):
    if Path("outage").exists() and "InstanceId.1" not in response.data:
        raise EC2ClientError("Unavailable", "An Availability Zone is disrupted")
    return describe_instances(response)


InstanceResponse.describe_instances = describe_unless_disrupted
main()
