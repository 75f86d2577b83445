# ruff: noqa: F821 (the test puts this after start.py and the manual's code)
def application(environ, respond):
    time.sleep(float(environ["QUERY_STRING"].removeprefix("seconds=") or 0))
    respond("200 OK", [("Content-Length", "3")])
    return [b"ok\n"]
