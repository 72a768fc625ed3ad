"""A Django service that books a ride and charges a card for it, with a receipt for each step.

usage: app.py init | prune | unfinished | finish OPERATION

The variables DATABASE_URL, PROVIDER_URL and API_TOKEN are required. See deploy/docs/how-to/steps.md.
"""

import http.client
import json
import logging
import os
import re
import secrets
import sys
import urllib.error
import urllib.request
from pathlib import Path
from urllib.parse import parse_qsl, unquote, urlsplit

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import InterfaceError, OperationalError, connection, transaction
from django.http import HttpRequest, JsonResponse
from django.http.request import HttpHeaders
from django.urls import path
from django.views.decorators.http import require_POST

# A service that has its own copy of receipts.py does not need this line.
sys.path.append(str(Path(__file__).resolve().parent.parent / "receipts/django"))

import receipts
from receipts import once

AUTHORIZATION = f"Bearer {os.environ['API_TOKEN']}".encode()
PROVIDER_URL = os.environ["PROVIDER_URL"]
PROVIDER_TIMEOUT_SECONDS = float(os.environ.get("PROVIDER_TIMEOUT_SECONDS", 10))
# The shortest time for which the provider promises to remember an idempotency key.
PROVIDER_KEY_SECONDS = float(os.environ.get("PROVIDER_KEY_SECONDS", 24 * 3600))
# The time that a charge may take to reach the provider after the service has checked the age of the operation.
MARGIN_SECONDS = PROVIDER_KEY_SECONDS / 2
MAX_AMOUNT = int(os.environ.get("MAX_AMOUNT", 100_000))

SCHEMA = """
CREATE TABLE IF NOT EXISTS rides (
    id uuid PRIMARY KEY DEFAULT gen_random_uuid(),
    operation text NOT NULL,
    reference text NOT NULL,
    amount integer NOT NULL,
    state text NOT NULL DEFAULT 'pending',
    created_at timestamptz NOT NULL DEFAULT now()
);
-- If another job deletes the receipts of an unfinished operation, its retry fails here instead of charging again.
CREATE UNIQUE INDEX IF NOT EXISTS rides_pending ON rides (operation) WHERE state = 'pending';
CREATE TABLE IF NOT EXISTS payments (ride uuid NOT NULL REFERENCES rides, charge text NOT NULL, status text NOT NULL);
CREATE INDEX IF NOT EXISTS payments_ride ON payments (ride);
CREATE TABLE IF NOT EXISTS outbox (id bigserial PRIMARY KEY, event text NOT NULL, ride uuid NOT NULL REFERENCES rides);
"""

receipts.TABLE = os.environ.get("RECEIPTS_TABLE", receipts.TABLE)
receipts.IDLE_SECONDS = int(os.environ.get("IDLE_TRANSACTION_SECONDS", receipts.IDLE_SECONDS))
url = urlsplit(os.environ["DATABASE_URL"])
settings.configure(
    ALLOWED_HOSTS=["*"],
    DATABASES={"default": {
        "ENGINE": "django.db.backends.postgresql", "NAME": url.path[1:], "HOST": url.hostname, "PORT": url.port,
        "USER": unquote(url.username or ""), "PASSWORD": unquote(url.password or ""),
        "OPTIONS": {"connect_timeout": 5, **dict(parse_qsl(url.query))}}},
    LOGGING_CONFIG=None,
    MIDDLEWARE=["receipts.middleware"],
    ROOT_URLCONF=__name__,
    TIME_ZONE="UTC",
    USE_TZ=True,
)
logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")


class ProviderError(Exception):
    """The provider gave no final result, so the card may or may not have been charged."""


@transaction.non_atomic_requests  # With ATOMIC_REQUESTS, one transaction would otherwise enclose all steps.
@require_POST
def post_ride(request):
    # These errors have no Idempotency-Receipt, so Oncegate does not let them end an operation that has begun.
    if not secrets.compare_digest(request.headers.get("Authorization", "").encode(), AUTHORIZATION):
        return JsonResponse({"error": "invalid token"}, status=401)
    if request.content_type != "application/json":
        return JsonResponse({"error": "the content type must be application/json"}, status=415)
    try:
        fields = json.loads(request.body)
    except ValueError:  # A body that was truncated in transit fails here, and must not become a saved 422.
        return JsonResponse({"error": "the body is not valid JSON"}, status=400)

    # A request without a key also needs an ID, as the provider's key and for the command `finish`.
    if not request.headers.get("Idempotency-Operation"):
        request.headers = HttpHeaders({**request.META, "HTTP_IDEMPOTENCY_OPERATION": secrets.token_hex(16)})
    operation = request.headers["Idempotency-Operation"]
    unfinished = {"error": "the booking is not finished; retry with the same key"}
    try:
        return book(request, lambda: create_ride(operation, fields))
    except (ProviderError, InterfaceError, OperationalError) as error:  # OperationalError includes the lock timeout.
        logging.warning("operation %s was interrupted: %r", operation, error)
        return JsonResponse(unfinished, status=503, headers={"Retry-After": "1"})
    except Exception:
        logging.exception("operation %s failed", operation)
        return JsonResponse(unfinished, status=500)


def book(request, first_step):
    """Calls every step and returns the response. A step that has already committed only returns its saved value."""
    ride = commit_once(request, first_step, step="ride")
    if "error" in ride:
        return JsonResponse(commit_once(request, lambda: ride), status=422)

    result = read_payment(ride) or charge_card(request, ride)
    charge = commit_once(request, lambda: save_payment(ride, result), step="charge")
    if charge["id"] != result["id"]:  # This instance was frozen for longer than the margin.
        logging.critical("ride %s has a second charge, %s; refund it if it succeeded", ride["id"], result["id"])

    booking = commit_once(request, lambda: finish(request, ride, charge))
    return JsonResponse(booking, status=201 if booking["state"] == "booked" else 402)


def commit_once(request, work, step=None):
    """Calls `once` in its own transaction. Raises RuntimeError inside another one, which would delay the commit."""
    with transaction.atomic(durable=True):
        return once(request, work, step=step)


def create_ride(operation, fields):
    """Validates the request and inserts the ride. Returns all the input of the later steps, or {"error": TEXT}.

    Validation is part of this step, so that all attempts reach the same decision even if the rules change.
    """
    fields = fields if isinstance(fields, dict) else {}
    reference, card, amount = fields.get("reference"), fields.get("card"), fields.get("amount")
    if not all(isinstance(text, str) and re.fullmatch(r"[\w-]{1,64}", text, re.ASCII) for text in (reference, card)):
        return {"error": "reference and card must have 1 to 64 letters, digits, hyphens or underscores"}
    if type(amount) is not int or not 1 <= amount <= MAX_AMOUNT:
        return {"error": f"amount must be an integer from 1 to {MAX_AMOUNT}"}
    (ride_id,), = query("INSERT INTO rides (operation, reference, amount) VALUES (%s, %s, %s) RETURNING id::text",
                        operation, reference, amount)
    return {"id": ride_id, "card": card, "amount": amount}


def read_payment(ride):
    """Returns the charge that an earlier attempt has saved, or None."""
    rows = query("SELECT charge, status FROM payments WHERE ride = %s", ride["id"])
    return {"id": rows[0][0], "status": rows[0][1]} if rows else None


def charge_card(request, ride):
    """Returns the provider's charge for a ride, and creates it if necessary. Call it outside any transaction."""
    (age,), = query("SELECT clock_timestamp() - created_at FROM rides WHERE id = %s", ride["id"])
    charge = find_charge(ride) if age.total_seconds() > PROVIDER_KEY_SECONDS - MARGIN_SECONDS else None
    # Sending is safe after an empty lookup. A charge that the lookup missed is recent, so its key is still known.
    return charge or send_charge(request.headers["Idempotency-Operation"] + ":charge", ride)


def save_payment(ride, charge):
    query("INSERT INTO payments (ride, charge, status) VALUES (%s, %s, %s)", ride["id"], charge["id"], charge["status"])
    return charge


def finish(request, ride, charge):
    """Confirms or cancels the ride, queues an event, and returns the body of the response."""
    state = "booked" if charge["status"] == "succeeded" else "declined"
    query("UPDATE rides SET state = %s WHERE id = %s", state, ride["id"])
    query("INSERT INTO outbox (event, ride) VALUES (%s, %s)", f"ride.{state}", ride["id"])
    logging.info("finishing ride %s in attempt %s", ride["id"], request.headers.get("Idempotency-Attempt", "1"))
    return {"ride": ride["id"], "charge": charge["id"], "state": state}


def send_charge(key, ride):
    """Returns the provider's charge, which has succeeded or was declined. Raises ProviderError otherwise."""
    body = json.dumps({"reference": ride["id"], "card": ride["card"], "amount": ride["amount"]}).encode()
    headers = {"Content-Type": "application/json", "Idempotency-Key": key}
    return require_final(call_provider("/charges", (201, 402), body, headers))


def find_charge(ride):
    """Returns the charge of a ride, or None if the provider states that it has none. Raises ProviderError otherwise."""
    charges = call_provider(f"/charges?reference={ride['id']}", (200,))["charges"]
    return None if charges == [] else require_final(charges[0])


def require_final(charge):
    if charge.get("status") not in ("succeeded", "declined"):
        raise ProviderError("the charge has no final status")
    return {"id": charge["id"], "status": charge["status"]}


def call_provider(target, statuses, body=None, headers=None):
    """Returns the JSON body of a response with one of `statuses`, or raises ProviderError.

    Any other status, even a 4xx such as 409 or 429, does not show whether an earlier attempt has charged the card.
    """
    try:
        try:
            response = urllib.request.urlopen(urllib.request.Request(PROVIDER_URL + target, body, headers or {}),
                                              timeout=PROVIDER_TIMEOUT_SECONDS)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            if response.status not in statuses:
                raise ProviderError(f"the provider responded with {response.status}")
            return json.load(response)
    except (OSError, ValueError, http.client.HTTPException) as error:
        raise ProviderError(repr(error)) from error


def query(statement, *values):
    """Runs a statement and returns its rows."""
    with connection.cursor() as cursor:
        cursor.execute(statement, values)
        return cursor.fetchall() if cursor.description else []


def finish_manually(operation):
    """Runs the remaining steps from the saved values, and returns the response. Exits if no step has committed."""
    def view(request):
        return book(request, first_step=lambda: sys.exit(f"there is no receipt {operation}:ride"))

    request = HttpRequest()
    request.META.update(HTTP_IDEMPOTENCY_OPERATION=operation, HTTP_IDEMPOTENCY_ATTEMPT="manual")
    return receipts.middleware(view)(request)


def main():
    match sys.argv[1:]:
        case ["init"]:
            receipts.create_table()
            query(SCHEMA)
        case ["prune"]:
            receipts.delete_old_receipts(days=30)
        case ["unfinished"]:
            for row in query("SELECT operation, created_at, reference FROM rides WHERE state = 'pending' "
                             "ORDER BY created_at"):
                print(*row)
        case ["finish", operation]:
            response = finish_manually(operation)
            print(response.status_code, response.content.decode())
        case _:
            sys.exit("usage: app.py init | prune | unfinished | finish OPERATION")


urlpatterns = [path("rides", post_ride)]
application = get_wsgi_application()

if __name__ == "__main__":
    main()
