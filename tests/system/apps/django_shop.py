"""A Django shop for browser tests. It expects a proxy that terminates TLS, and knows nothing about idempotency keys.

SHOP_CORS_ORIGIN is the one other origin that may call it. Each executed order appends a line to the file SHOP_LEDGER.
"""

import os
import threading

import django.conf
import django.contrib.messages
import django.core.wsgi
import django.http
import django.middleware.csrf
import django.urls

django.conf.settings.configure(
    ROOT_URLCONF=__name__, SECRET_KEY="test", ALLOWED_HOSTS=["api.shop.test"],
    SECURE_SSL_REDIRECT=True, SECURE_PROXY_SSL_HEADER=("HTTP_X_FORWARDED_PROTO", "https"), USE_X_FORWARDED_HOST=True,
    CORS_ALLOWED_ORIGINS=[os.environ["SHOP_CORS_ORIGIN"]], CORS_ALLOW_CREDENTIALS=True,
    # Before version 4, Django expects a host instead of an origin.
    CSRF_TRUSTED_ORIGINS=[os.environ["SHOP_CORS_ORIGIN"].removeprefix("https://" if django.VERSION < (4,) else "")],
    SESSION_ENGINE="django.contrib.sessions.backends.signed_cookies",
    INSTALLED_APPS=["corsheaders", "django.contrib.messages"],
    MIDDLEWARE=["django.middleware.security.SecurityMiddleware", "corsheaders.middleware.CorsMiddleware",
                "django.contrib.sessions.middleware.SessionMiddleware", "django.middleware.csrf.CsrfViewMiddleware",
                "django.contrib.messages.middleware.MessageMiddleware"])


def home(_request):
    return django.http.HttpResponse("<!doctype html><title>Shop</title>")


def csrf_token(request):
    return django.http.JsonResponse({"token": django.middleware.csrf.get_token(request)})


def log_in(request):
    request.session["user"] = request.GET["user"]
    return django.http.HttpResponse()


def orders(request):
    with open(os.environ["SHOP_LEDGER"], "a", encoding="ascii") as ledger:
        ledger.write("order\n")
    if "message" in request.GET:
        django.contrib.messages.success(request, "Thank you")
        request.session["last_order"] = os.urandom(4).hex()  # The session cookie changes with the session.
    if "stall" in request.GET:
        threading.Event().wait()
    return django.http.JsonResponse({"url": request.build_absolute_uri("/orders/" + os.urandom(4).hex())}, status=201)


urlpatterns = [django.urls.path("", home), django.urls.path("csrf", csrf_token), django.urls.path("orders", orders),
               django.urls.path("login", log_in)]
application = django.core.wsgi.get_wsgi_application()
