"""A Django application with an order form, sessions and CSRF protection. It knows nothing about duplicates.

Each order inserts a row into the table `orders` of the SQLite file ORDERS_DATABASE. Its response then waits while
another process has locked the file ORDERS_LOCK.
"""

import fcntl
import os

import django.conf
import django.core.wsgi
import django.db
import django.http
import django.middleware.csrf
import django.urls

django.conf.settings.configure(
    ROOT_URLCONF=__name__, SECRET_KEY="test", ALLOWED_HOSTS=["*"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": os.environ["ORDERS_DATABASE"]}},
    SESSION_ENGINE="django.contrib.sessions.backends.signed_cookies",
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware", "django.middleware.csrf.CsrfViewMiddleware"])

# The result opens in a frame, so that a test can still control the page during a submission.
FORM = """<!doctype html><title>Order</title><iframe name="result"></iframe>
<form method="post" action="/orders" enctype="multipart/form-data" target="result">
<input type="hidden" name="csrfmiddlewaretoken" value="%s"><input name="product" value="tea"><button>Order</button>
</form>"""


def form(request):
    return django.http.HttpResponse(FORM % django.middleware.csrf.get_token(request))


def log_in(request):
    request.session["user"] = request.GET["user"]
    return django.http.HttpResponse()


def orders(request):
    with django.db.connection.cursor() as cursor:
        cursor.execute("PRAGMA synchronous = OFF")
        cursor.execute("INSERT INTO orders VALUES (%s, %s)", [request.session["user"], request.POST["product"]])
        number = cursor.lastrowid
    with open(os.environ["ORDERS_LOCK"], "ab") as lock:
        fcntl.flock(lock, fcntl.LOCK_SH)
    return django.http.HttpResponse(f"Order {number}", status=201)


urlpatterns = [django.urls.path("", form), django.urls.path("login", log_in), django.urls.path("orders", orders)]
application = django.core.wsgi.get_wsgi_application()
