FROM pr-support-python:3 AS build
WORKDIR /frontend
COPY . .
RUN python build.py

FROM pr-support-nginx:1
COPY nginx.conf /etc/nginx/conf.d/default.conf
COPY --from=build /frontend/dist /usr/share/nginx/html
