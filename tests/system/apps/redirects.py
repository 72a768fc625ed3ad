"""A Flask application whose router adds a missing slash, as in /v1/payments, or merges slashes, with status 308."""

import itertools

import flask

app = flask.Flask(__name__)
executions = itertools.count(1)


@app.post("/v1/payments/")
def create_payment():
    return {"execution": next(executions)}, 201


@app.post("/pay/")
@app.post("/pay/<order>/")
def pay_order(order=None):
    if flask.request.headers["Authorization"] == "Bearer expired":
        flask.abort(401)
    return {"execution": next(executions), "order": order}, 201
