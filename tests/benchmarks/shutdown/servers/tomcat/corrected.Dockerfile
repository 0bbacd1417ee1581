FROM shutdown-base:java-sdk AS build
COPY --from=shutdown-base:tomcat /opt/tomcat /opt/tomcat
COPY Routes.java .
COPY corrected.Main.java Main.java
RUN javac -cp '/opt/tomcat/*' -d /classes *.java

FROM shutdown-base:tomcat
COPY --from=build /classes .
USER app
HEALTHCHECK --interval=1s --start-period=30s CMD ["wget", "-q", "-O", "/dev/null", "http://127.0.0.1:8080/health"]
CMD ["java", "-Xmx128m", "Main"]
