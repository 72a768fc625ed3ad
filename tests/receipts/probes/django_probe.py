"""Adds POST /probe to the Django example. conformance_test.py describes the request."""

import contextlib
import json
import pathlib

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import DatabaseError, connection
from django.http import Http404, HttpResponse, HttpResponseRedirect, StreamingHttpResponse
from django.urls import path
from django.utils.deprecation import MiddlewareMixin

from app import Payment, urlpatterns
from harness.waiting import wait_until


class RedirectOnError(MiddlewareMixin):
    def process_exception(self, request, exception):
        return HttpResponseRedirect("/error") if str(exception) == "redirect" else None


def probe(request):
    plan = json.loads(request.body)
    payment = Payment.objects.create(reference=plan["reference"], amount=1)
    for statement in plan["sql"]:
        with contextlib.suppress(DatabaseError), connection.cursor() as cursor:
            cursor.execute(statement)
    if plan["gate"]:
        gate = pathlib.Path(plan["gate"])
        gate.touch()
        wait_until(lambda: not gate.exists(), "the test opens the gate")
    if plan["error"]:
        raise Http404 if plan["error"] == "not-found" else RuntimeError(plan["error"])
    if plan["stream"]:
        return StreamingHttpResponse([b"first part", b"second part"])
    response = HttpResponse(bytes.fromhex(plan["body"]), "application/octet-stream", plan["status"])
    response["Location"] = f"/payments/{payment.id}"
    response.set_cookie("first", "a b", max_age=60, httponly=True, samesite="Lax")
    response.set_cookie("second", "2")
    return response


urlpatterns.append(path("probe", probe))
settings.MIDDLEWARE.insert(0, "django_probe.RedirectOnError")
application = get_wsgi_application()
