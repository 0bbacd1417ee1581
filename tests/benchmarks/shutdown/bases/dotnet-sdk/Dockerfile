FROM releases-base:1
COPY conda /opt/conda
ENV PATH=/opt/conda/lib/dotnet:/bin LD_LIBRARY_PATH=/opt/conda/lib HOME=/tmp
ENV DOTNET_SYSTEM_GLOBALIZATION_INVARIANT=1 DOTNET_CLI_TELEMETRY_OPTOUT=1 DOTNET_NOLOGO=1
ENV DOTNET_CLI_WORKLOAD_UPDATE_NOTIFY_DISABLE=1 DOTNET_GENERATE_ASPNET_CERTIFICATE=0
# Builds are offline.
RUN echo '<configuration><packageSources><clear /></packageSources></configuration>' >/nuget.config
