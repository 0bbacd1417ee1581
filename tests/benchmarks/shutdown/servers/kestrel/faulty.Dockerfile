FROM shutdown-base:dotnet-sdk AS build
COPY app.csproj .
COPY Program.cs .
RUN dotnet publish --disable-build-servers --output /published

FROM shutdown-base:dotnet
COPY --from=build /published .
USER app
CMD ["dotnet", "app.dll"]
