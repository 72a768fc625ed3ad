"""A Flask application whose router redirects /v1/payments and /v1//payments/ to /v1/payments/ with status 308."""

import itertools

import flask

app = flask.Flask(__name__)
executions = itertools.count(1)


@app.post("/v1/payments/")
def create_payment():
    return {"execution": next(executions)}, 201
