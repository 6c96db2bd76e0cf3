"""Writes to a broker and reads from it with kcat."""
from harness import run


def kcat(at, *words, **named):
    return run(["kcat", "-b", at, "-X", "broker.address.family=v4", *words], **named)


def write(at, name, count, *words):
    text = "".join(f"record {number}\n" for number in range(count))
    kcat(at, "-P", "-t", name, "-p", "0", "-X", "acks=-1", *words, text_in=text)


def read(at, name):
    return kcat(at, "-C", "-t", name, "-p", "0", "-e", "-q", "-o", "beginning").splitlines()
