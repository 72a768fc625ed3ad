"""Adds the probe endpoint to the Django example. tests/receipts/README.md describes it.

`/atomic` is the same endpoint with ATOMIC_REQUESTS. PROBE_REST_FRAMEWORK adds a ModelViewSet with the mixin.
"""

import contextlib
import decimal
import json
import logging
import os
import threading

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import DatabaseError, connection, transaction
from django.http import JsonResponse, StreamingHttpResponse
from django.urls import path
from django.utils.deprecation import MiddlewareMixin

from app import Payment, post_payment, urlpatterns
from tests.harness.waiting import let_time_pass, wait_until
from receipts import OnceMixin, once

settings.SECRET_KEY = "probe"
settings.DATABASES["default"]["ATOMIC_REQUESTS"] = True
settings.MIDDLEWARE.append("django_probe.ErrorMiddleware")
transaction.non_atomic_requests(post_payment)
mutex = threading.Lock()


class Refusal(Exception):
    """Has the status of the response as its argument."""


class ErrorMiddleware(MiddlewareMixin):
    def process_exception(self, request, error):
        logging.error("%r", error)
        status = error.args[0] if isinstance(error, Refusal) else getattr(request, "error_status", 500)
        return JsonResponse({"value": "error"}, status=status)


def query(text):
    with connection.cursor() as cursor:
        cursor.execute(text)
        row = cursor.description and cursor.fetchone()
    return str(row[0]) if row else None


def perform(request, action):
    def inner():
        return perform_all(request, action["actions"])

    match action["do"]:
        case "sql":
            query(action["text"])
        case "query":
            return query(action["text"])
        case "require":
            if query(action["text"]) is None:
                raise Refusal(402)
        case "value":
            return action["value"]
        case "throw":
            raise Refusal(action["status"])
        case "sleep":
            let_time_pass(action["milliseconds"] / 1000, "concurrent handlers read the same balance")
        case "gate":
            with open(f"{action['file']}.reached", "a") as file:
                file.write(".")
            wait_until(lambda: os.path.exists(action["file"]), "the test opens the gate", 600)
        case "transaction":
            with transaction.atomic():
                if action["serializable"] and connection.vendor == "postgresql":
                    query("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE")
                return inner()
        case "rollback":
            transaction.set_rollback(True)
        case "once":
            return once(request, inner, step=action["step"])
        case "catch":
            with contextlib.suppress(Exception):
                return inner()
        case "retry":
            while True:
                try:
                    return inner()
                except DatabaseError as error:
                    cause = error.__cause__  # psycopg 3 and 2 have different names for the code.
                    if (getattr(cause, "sqlstate", None) or getattr(cause, "pgcode", None)) not in ("40001", "40P01"):
                        raise
        case "mutex":
            with mutex:
                return inner()
        # Only the tests of this stack use the remaining actions.
        case "other-connection":
            with contextlib.closing(connection.copy()) as other:
                other.cursor().execute(action["text"])
        case "decimal":
            return decimal.Decimal("1.10")
        case "on-commit":
            transaction.on_commit(inner)
        case "durable":
            with transaction.atomic(durable=True):
                return inner()
        case "failed-save":
            Payment.objects.create(reference=None, amount=1)
        case unknown:
            raise ValueError(f"unknown action {unknown}")
    return None


def perform_all(request, actions):
    value = None
    for action in actions:
        value = perform(request, action)
    return value


def probe(request):
    plan = json.loads(request.body)
    request.error_status = plan["error_status"]
    value = perform_all(request, plan["actions"])
    if plan["stream"]:
        response = StreamingHttpResponse(['{"value":', json.dumps(value), "}"], status=plan["status"])
    else:
        response = JsonResponse({"value": value}, status=plan["status"])
    response["Location"] = "/payments/1"
    response.set_cookie("first", "1")
    return response


@transaction.non_atomic_requests
def probe_without_transaction(request):
    return probe(request)


urlpatterns += [path("probe", probe_without_transaction), path("atomic", probe)]

if "PROBE_REST_FRAMEWORK" in os.environ:
    settings.DATABASES["default"]["ATOMIC_REQUESTS"] = os.environ["PROBE_REST_FRAMEWORK"] == "atomic"
    settings.REST_FRAMEWORK = {"UNAUTHENTICATED_USER": None, "DEFAULT_AUTHENTICATION_CLASSES": []}
    from rest_framework import decorators, permissions, routers, serializers, validators, viewsets
    from rest_framework.response import Response

    class PaymentSerializer(serializers.ModelSerializer):
        reference = serializers.CharField(validators=[validators.UniqueValidator(Payment.objects.all())])

        class Meta:
            model, fields = Payment, "__all__"

    class IsLoggedIn(permissions.BasePermission):
        def has_permission(self, request, view):
            return "Probe-Logged-Out" not in request.headers

    class Payments(viewsets.ModelViewSet):
        queryset, serializer_class, permission_classes = Payment.objects.all(), PaymentSerializer, (IsLoggedIn,)

    class PaymentsWithMixin(OnceMixin, Payments):
        once_actions = (*OnceMixin.once_actions, "probe")

        @decorators.action(detail=False, methods=["post"])
        def custom(self, request):
            return self.probe(request)

        @decorators.action(detail=False, methods=["post"])
        def probe(self, request):
            value = perform_all(request, request.data["actions"])
            return Response({"value": value}, request.data["status"], headers={"Location": "/payments/1"})

    class PaymentsThatValidateFirst(Payments):
        def perform_create(self, serializer):
            with transaction.atomic():
                once(self.request, lambda: serializer.save().id)

    router = routers.SimpleRouter(trailing_slash=False)
    router.register("mixin", PaymentsWithMixin, "mixin")
    router.register("validate-first", PaymentsThatValidateFirst, "validate-first")
    urlpatterns += router.urls

application = get_wsgi_application()
