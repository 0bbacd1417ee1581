FROM shutdown-base:ruby
COPY config.ru unicorn.rb ./
USER app
STOPSIGNAL SIGQUIT
CMD ["unicorn", "--env", "production", "--config-file", "unicorn.rb"]
