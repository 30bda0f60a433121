"""Takes, extends and releases redis-py's lock through two nodes. Arguments: their ports."""
import sys

import redis

first, second = (redis.Redis(host="127.0.0.1", port=int(port)) for port in sys.argv[1:3])
mine, theirs = first.lock("py-lock", timeout=60), second.lock("py-lock", timeout=60)

assert mine.acquire(blocking=False)
assert not theirs.acquire(blocking=False)
assert mine.extend(600) and second.ttl("py-lock") > 600
assert mine.reacquire() and second.ttl("py-lock") <= 60
mine.release()
with theirs:
    assert theirs.owned() and not mine.owned()
assert first.exists("py-lock") == 0
print("released")
