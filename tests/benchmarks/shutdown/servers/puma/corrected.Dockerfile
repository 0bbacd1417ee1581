FROM shutdown-base:ruby
COPY config.ru puma.rb ./
COPY corrected.entrypoint.sh entrypoint.sh
USER app
HEALTHCHECK --interval=1s --start-period=30s CMD ["wget", "-q", "-O", "/dev/null", "http://127.0.0.1:8080/health"]
ENTRYPOINT ["./entrypoint.sh"]
CMD ["puma", "--config", "puma.rb"]
