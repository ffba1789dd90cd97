"""Creates and reads SQS queues and SNS topics in an emulator, with boto3.

aws.py ENDPOINT create DESTINATION [raw|notification|none]   a queue, or a topic and its subscription
aws.py ENDPOINT set DESTINATION NAME VALUE   sets an attribute of a queue, or of a topic's subscription
aws.py ENDPOINT read DESTINATION      every message as a line of JSON, decoded as docs/sinks/aws.md describes
aws.py ENDPOINT read-raw DESTINATION  the same, but with the attributes and the body as they arrived
"""

import base64
import json
import sys

import boto3

endpoint, command, destination, *options = sys.argv[1:]
assert endpoint.startswith("http://127.0.0.1:"), endpoint
session = boto3.Session("test", "test", region_name="eu-west-1")
sqs = session.client("sqs", endpoint_url=endpoint)
# A topic's subscription is a queue of the same name.
name = destination.rsplit(":", 1)[-1]
is_fifo = name.endswith(".fifo")


def create(delivery="raw"):
    url = sqs.create_queue(QueueName=name, Attributes={"FifoQueue": "true"} if is_fifo else {})["QueueUrl"]
    if name == destination:
        return
    sns = session.client("sns", endpoint_url=endpoint)
    topic = sns.create_topic(Name=name, Attributes={"FifoTopic": "true"} if is_fifo else {})["TopicArn"]
    assert topic == destination, topic
    if delivery != "none":
        queue = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
        attributes = {"RawMessageDelivery": str(delivery == "raw").lower()}
        sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue, Attributes=attributes)


def set_attribute(key, value):
    if name == destination:
        url = sqs.get_queue_url(QueueName=name)["QueueUrl"]
        sqs.set_queue_attributes(QueueUrl=url, Attributes={key: value})
        return
    sns = session.client("sns", endpoint_url=endpoint)
    arn = sns.list_subscriptions_by_topic(TopicArn=destination)["Subscriptions"][0]["SubscriptionArn"]
    sns.set_subscription_attributes(SubscriptionArn=arn, AttributeName=key, AttributeValue=value)


def decode(headers, body):
    headers |= json.loads(headers.pop("outbox-headers", "{}"))
    encoding = headers.pop("outbox-encoding", None)
    if encoding == "base64":
        return base64.b64decode(body)
    return {None: body, "empty": b"", "tombstone": None}[encoding]


def read():
    url = sqs.get_queue_url(QueueName=name)["QueueUrl"]
    everything = {"MessageAttributeNames": ["All"], "AttributeNames": ["All"]}
    while messages := sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10, **everything).get("Messages"):
        for message in messages:
            headers = {
                key: value["StringValue"] for key, value in message.get("MessageAttributes", {}).items()
            }
            body = message["Body"].encode()
            if command == "read":
                body = decode(headers, body)
            group = message["Attributes"].get("MessageGroupId")
            line = {
                "position": message["MessageId"] if name == destination else "",
                "key": group and group.removeprefix("Order/"),
                "headers": headers,
                "body": None if body is None else base64.b64encode(body).decode(),
            }
            print(json.dumps(line))
        entries = [
            {"Id": str(n), "ReceiptHandle": message["ReceiptHandle"]} for n, message in enumerate(messages)
        ]
        sqs.delete_message_batch(QueueUrl=url, Entries=entries)


{"create": create, "set": set_attribute}.get(command, read)(*options)
