import json
import sys

for line in sys.stdin:
    request = json.loads(line)
    stack, f = request["state"], request["f"]
    top = stack[-1] if stack else None
    if f == "push":
        states = [[*stack, request["value"]]]
    elif request.get("unknown") or request["result"] == top:
        states = [stack[:-1] if f == "pop" else stack]
    else:
        states = []
    print(json.dumps(states), flush=True)
