FROM pr-rails:1
WORKDIR /rails
COPY . .
RUN mkdir -p tmp/pids log
EXPOSE 3000
CMD ["puma", "-C", "config/puma.rb"]
