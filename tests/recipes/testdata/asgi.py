

@app.api_route("/web", methods=["GET", "POST"])
def web(seconds: float = 0):
    time.sleep(seconds)
    return "ok"
