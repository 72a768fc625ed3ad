"""The endpoints of node/routers.mjs as WSGI applications. Each handler returns its name in X-Handler."""

import django.conf
import django.core.wsgi
import django.http
import django.urls
import django.views
import flask

ENDPOINTS = (
    ("POST", "v1/pay", "pay"), ("POST", "v1/orders/<item>/refunds", "refund"), ("GET", "v1/keys", "keys"),
    ("DELETE", "v1/accounts/<item>", "close"), ("POST", "hooks/in", "hook"), ("POST", "internal/transfer", "transfer"),
    ("GET", "admin/open", "other"), ("GET", "admin/<path:rest>", "admin"))


def django_view(method, name):
    def handle(_view, _request, **_parameters):
        return django.http.HttpResponse(headers={"X-Handler": name})

    return type(name, (django.views.View,), {method.lower(): handle}).as_view()


django.conf.settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], SECRET_KEY="test")
urlpatterns = [django.urls.path(path, django_view(method, name)) for method, path, name in ENDPOINTS]
# Unlike path(), a regular expression that ends in `$` also accepts a final line feed.
urlpatterns.append(django.urls.re_path(r"^(?:v1)/pay/?$", django_view("POST", "pay")))
django_app = django.core.wsgi.get_wsgi_application()


def add_flask_view(method, path, name):
    flask_app.add_url_rule("/" + path, name, lambda **_parameters: ("", {"X-Handler": name}), methods=[method],
                           strict_slashes=False)


flask_app = flask.Flask(__name__)
for endpoint in ENDPOINTS:
    add_flask_view(*endpoint)
