"""A seller whose commands find the variable LIAR, by which a test's program falsifies its result.

So the seller's programs and conditions stay those of an honest one.
"""

from node.cli import main
from node.exec.seller import execution

if __name__ == "__main__":
    honest = execution.list_variables
    execution.list_variables = lambda *given: honest(*given) | {"LIAR": "1"}
    main()
