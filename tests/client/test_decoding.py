"""Several threads may decode responses of one type, also while that type is new to the decoder."""

import subprocess
import sys

# The annotation is evaluated halfway through the decoder's preparation of `Outer`.
TWO_THREADS = """
import threading, msgspec
from econode.client.decoding import decode_json

def decode():
    print(decode_json(b'{"inner": {"number": 7}}', Outer).inner.number)

def let_another_thread_decode():
    if threading.current_thread() is threading.main_thread():
        other = threading.Thread(target=decode)
        other.start()
        other.join()
    return int

class Inner(msgspec.Struct):
    number: "let_another_thread_decode()"

class Outer(msgspec.Struct):
    inner: Inner

decode()
"""


def test_a_second_thread_never_sees_a_half_prepared_type():
    """With msgspec before 0.23, the process ends by a segmentation fault."""
    done = subprocess.run([sys.executable, "-c", TWO_THREADS], capture_output=True, text=True)
    assert (done.returncode, done.stdout) == (0, "7\n7\n"), done.stderr
