"""A seller that appends each order to the file in ORDERS_FILE, as a line of hex."""

import os

from econode.exec.formats import messages
from node.cli import main

if __name__ == "__main__":
    decode = messages.decode

    def record(data, kind):
        if kind is messages.Order:
            with open(os.environ["ORDERS_FILE"], "a") as file:
                print(bytes(data).hex(), file=file)
        return decode(data, kind)

    messages.decode = record
    main()
