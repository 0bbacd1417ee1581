FROM releases-base:1
COPY conda /opt/conda
ENV PATH=/opt/conda/lib/dotnet:/bin DOTNET_SYSTEM_GLOBALIZATION_INVARIANT=1 ASPNETCORE_URLS=http://0.0.0.0:8080
