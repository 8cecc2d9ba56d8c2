"""A stack, as a model for `lincheck check --model-program "python3 stack.py"`."""

import json
import sys

for line in sys.stdin:
    request = json.loads(line)
    stack = request["state"] or []
    if request["f"] == "push":
        states = [[*stack, request["value"]]]
    elif request["f"] == "pop":
        top = stack[-1] if stack else None
        states = [stack[:-1]] if request.get("unknown") or request["result"] == top else []
    else:
        sys.exit(f"a stack has no operation {request['f']}")
    print(json.dumps(states), flush=True)
