import os
import time

time.sleep(float(os.environ.get("START_SECONDS", "0")))
if os.environ.get("BROKEN"):
    raise ImportError("this release cannot start")

