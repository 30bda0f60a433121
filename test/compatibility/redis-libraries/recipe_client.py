"""Runs a Python code block of the manual, and then evaluates each input line.

Arguments: the code block, and its variables as a JSON object. Each line is answered with its value, or with "error ...".
"""
import json
import sys

scope = json.loads(sys.argv[2])
exec(sys.argv[1], scope)
for line in sys.stdin:
    try:
        print(eval(line, scope), flush=True)
    except Exception as error:
        print(f"error {error!r}", flush=True)
