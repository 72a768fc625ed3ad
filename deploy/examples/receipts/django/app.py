"""A payment service with receipts, on PostgreSQL or SQLite. See ../README.md."""

import json
import os
import sys
from urllib.parse import urlsplit

import django
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connection, models, transaction
from django.http import JsonResponse
from django.urls import path
from django.utils.crypto import constant_time_compare
from django.views.decorators.http import require_POST

import receipts

AUTHORIZATION = f"Bearer {os.environ['API_TOKEN']}"
receipts.TABLE = os.environ.get("RECEIPTS_TABLE", receipts.TABLE)
receipts.IDLE_SECONDS = int(os.environ.get("IDLE_TRANSACTION_SECONDS", receipts.IDLE_SECONDS))
url = urlsplit(os.environ["DATABASE_URL"])
if url.scheme == "sqlite":
    database = {"ENGINE": "django.db.backends.sqlite3", "NAME": url.path, "OPTIONS": {"timeout": 30}}
else:
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": url.path[1:], "HOST": url.hostname,
                "PORT": url.port, "USER": url.username, "PASSWORD": url.password}

settings.configure(
    ALLOWED_HOSTS=["*"],
    DATABASES={"default": {**database, "CONN_MAX_AGE": 60}},
    LOGGING_CONFIG=None,  # Errors go to standard error.
    MIDDLEWARE=["receipts.middleware", f"{__name__}.authenticate"],
    ROOT_URLCONF=__name__,
    USE_TZ=True,
)
django.setup()


class Payment(models.Model):
    reference = models.TextField()
    amount = models.IntegerField()

    class Meta:
        app_label = "payments"
        db_table = "payments"


def authenticate(get_response):
    def middleware(request):
        if not constant_time_compare(request.headers.get("Authorization", ""), AUTHORIZATION):
            return JsonResponse({"error": "invalid token"}, status=401)
        return get_response(request)

    return middleware


def create_payment(reference, amount):
    payment = Payment.objects.create(reference=reference, amount=amount)
    return {"id": payment.id}


@require_POST
def post_payment(request):
    try:
        fields = json.loads(request.body)
        reference, amount = str(fields["reference"]), int(fields["amount"])
    except (KeyError, TypeError, ValueError):
        return JsonResponse({"error": "reference and amount are required"}, status=422)
    with transaction.atomic():
        payment = receipts.once(request, lambda: create_payment(reference, amount))
    return JsonResponse(payment, status=201)


urlpatterns = [path("payments", post_payment)]
application = get_wsgi_application()

if __name__ == "__main__":
    if sys.argv[1:] == ["init"]:
        receipts.create_table()
        if "payments" not in connection.introspection.table_names():
            with connection.schema_editor() as editor:
                editor.create_model(Payment)
    elif sys.argv[1:] == ["prune"]:
        receipts.delete_old_receipts(days=30)
    else:
        sys.exit("usage: app.py init|prune")
