"""Executes a request once for each Idempotency-Operation header that Oncegate sends."""

from django.db import IntegrityError, transaction
from django.http import HttpResponse

from .models import Receipt


class ReceiptMiddleware:
    """Commits a view's writes to the default database together with its response. List it last in MIDDLEWARE."""

    def __init__(self, get_response):
        self.get_response = get_response

    def __call__(self, request):
        operation = request.headers.get("Idempotency-Operation")
        if not operation:
            return self.get_response(request)
        with transaction.atomic(durable=True):
            try:
                with transaction.atomic():
                    Receipt.objects.create(id=operation)  # This waits for an overlapping attempt.
            except IntegrityError:
                return load_response(operation)
            request.view_failed = False
            response = self.get_response(request)
            if response.status_code >= 400 or request.view_failed:
                transaction.set_rollback(True)
                response["Idempotency-Receipt"] = "rolled-back"
            else:
                response["Idempotency-Receipt"] = "committed"
                save_response(operation, response)
        return response

    def process_exception(self, request, exception):
        request.view_failed = True  # Other middleware can turn the exception into a redirect.


def save_response(operation, response):
    if response.streaming:
        raise RuntimeError("a receipt cannot hold a streamed response")
    cookies = [(name, cookie.value, dict(cookie)) for name, cookie in response.cookies.items()]
    updated = Receipt.objects.filter(id=operation, status=None).update(
        status=response.status_code, headers=list(response.items()), cookies=cookies, body=response.content)
    if not updated:
        raise RuntimeError("the transaction ended before the receipt was saved")


def load_response(operation):
    receipt = Receipt.objects.get(id=operation, status__isnull=False)
    response = HttpResponse(bytes(receipt.body), status=receipt.status, headers=dict(receipt.headers))
    for name, value, attributes in receipt.cookies:
        response.cookies[name] = value
        response.cookies[name].update(attributes)
    return response
