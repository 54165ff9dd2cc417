"""Capabilities that go wrong, each in its own way; copied into the homes of nodes."""

import os
import signal


def reverse(data):
    return data[::-1]


def crashes(data):
    os.abort()


def hangs(data):
    while True:
        signal.pause()


def floods(data):
    return bytes(8 << 20)


def eats_memory(data):
    return bytes(len(bytearray(1 << 33)))
