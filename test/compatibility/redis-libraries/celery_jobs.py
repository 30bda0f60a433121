"""Celery through Sentinel. Arguments: the manual's code block, its variables as a JSON object, a role and a directory.

The producer sends one task for each number on its input. The worker creates the file "done-NUMBER" for each task.
While the file "hold" exists, the worker stays inside its current task and reports that with the file "held".
"""
import json
import pathlib
import sys
import time

recipe, variables, role, directory = sys.argv[1:]
files = pathlib.Path(directory)

scope = json.loads(variables)
exec(recipe, scope)
app = scope["app"]
app.conf.update(task_acks_late=True)


@app.task(name="record")
def record(number):
    while (files / "hold").exists():
        (files / "held").touch()
        time.sleep(0.01)
    (files / f"done-{number}").touch()


if role == "worker":
    app.worker_main(["worker", "--pool=solo", "--without-mingle", "--without-gossip", "--loglevel=warning"])
else:
    for line in sys.stdin:
        try:
            record.delay(int(line))
            print("OK", flush=True)
        except Exception as error:
            print(f"error {error!r}", flush=True)
