"""A Django site that tells what it knows about a request."""

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import re_path

settings.configure(
    ALLOWED_HOSTS=[".test"],
    ROOT_URLCONF=__name__,
    SECRET_KEY="test",
    SECURE_PROXY_SSL_HEADER=("HTTP_X_FORWARDED_PROTO", "https"),
)


def describe(request):
    user = request.headers.get("X-Auth-Request-User", "")
    uploaded = sum(file.size for file in request.FILES.values())
    return HttpResponse(f"user={user} client={request.headers['X-Real-IP']} scheme={request.scheme} uploaded={uploaded}")


urlpatterns = [re_path("", describe)]
application = get_wsgi_application()
