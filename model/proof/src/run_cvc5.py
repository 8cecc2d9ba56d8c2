"""Runs an SMT-LIB script from standard input with cvc5, whose Python package contains no program.

The arguments are options, each as NAME=VALUE.
"""

import sys

import cvc5


def main() -> None:
    """Prints the answer to each command."""
    solver = cvc5.Solver(cvc5.TermManager())
    for option in sys.argv[1:]:
        solver.setOption(*option.split("="))
    parser = cvc5.InputParser(solver)
    parser.setStringInput(cvc5.InputLanguage.SMT_LIB_2_6, sys.stdin.read(), "script")
    while not (command := parser.nextCommand()).isNull():
        print(command.invoke(solver, parser.getSymbolManager()), end="", flush=True)


main()
