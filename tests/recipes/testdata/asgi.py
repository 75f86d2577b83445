# ruff: noqa: F821 (the test puts this after start.py and the manual's code)

@app.api_route("/web", methods=["GET", "POST"])
def web(seconds: float = 0):
    time.sleep(seconds)
    return "ok"
