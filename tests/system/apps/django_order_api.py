"""A Django order API without idempotency keys or a unique constraint. ORDERS_DATABASE names its SQLite file."""

import json
import os

from django import conf, db, http, urls
from django.core.wsgi import get_wsgi_application
from django.db import models

conf.settings.configure(
    ROOT_URLCONF=__name__, SECRET_KEY="test", ALLOWED_HOSTS=["*"],
    MIDDLEWARE=["django.middleware.http.ConditionalGetMiddleware", "django.middleware.common.CommonMiddleware"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": os.environ["ORDERS_DATABASE"],
                           "OPTIONS": {"timeout": 60}}})
application = get_wsgi_application()


class Order(models.Model):
    order_id = models.TextField(db_index=True)

    class Meta:
        app_label = "shop"


def orders(request):
    if request.method == "POST":
        order = Order.objects.create(**json.loads(request.body))
        return http.JsonResponse({"id": order.id, "order_id": order.order_id}, status=201)
    return http.JsonResponse(list(Order.objects.filter(**request.GET.dict()).values()), safe=False)


urlpatterns = [urls.path("orders", orders)]
with db.connection.schema_editor() as editor:
    editor.create_model(Order)
