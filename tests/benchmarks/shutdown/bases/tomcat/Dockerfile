FROM shutdown-base:java-sdk AS build
RUN renice 10 $$ && jlink --strip-java-debug-attributes --no-header-files --no-man-pages --output /opt/java \
    --add-modules java.desktop,java.instrument,java.logging,java.management,java.naming,java.security.jgss

FROM releases-base:1
COPY --from=build /opt/java /opt/java
COPY root/usr/share/java/tomcat10-embed-core.jar root/usr/share/java/tomcat10-annotations-api.jar /opt/tomcat/
ENV PATH=/opt/java/bin:/bin CLASSPATH=/app:/opt/tomcat/*
