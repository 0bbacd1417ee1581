from django.http import JsonResponse
from django.urls import include, path
from oauth2_provider.decorators import protected_resource


@protected_resource(scopes=["read"])
def me(request):
    return JsonResponse({"user": request.resource_owner and request.resource_owner.username})


urlpatterns = [
    path("", lambda request: JsonResponse({"token": "/o/token/", "me": "/api/me"})),
    path("o/", include("oauth2_provider.urls", namespace="oauth2_provider")),
    path("api/me", me),
]
